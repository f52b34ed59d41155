/**
 * Entry point for commands that only send requests, which then need not load the whole client. It is not a public export.
 *
 * @module
 */
export { Connection } from "./connection.ts";
export { AnkyloError, type Problem } from "./errors.ts";
export { Liveness, SilenceError } from "./liveness.ts";
