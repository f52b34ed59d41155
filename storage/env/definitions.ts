/**
 * The encodings and the clock, for commands that should start without loading the disk and thread adapters.
 *
 * @module
 */
export type { Clock } from "./clock.ts";
export { SystemClock } from "./clock_system.ts";
export { ignoring } from "./errors.ts";
export { jsonStringEnd } from "./json_text.ts";
export * from "./bytes.ts";
export * from "./json.ts";
export * from "./steps.ts";
