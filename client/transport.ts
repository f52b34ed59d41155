/**
 * Entry point for commands that only send requests, which then need not load the whole client. It is not a public export.
 *
 * @module
 */
export { Connection } from "./connection.ts";
export { AnkyloError, type Problem } from "./errors.ts";
export { classifiedLike } from "./failures.ts";
export { FaultTolerance } from "./fault_tolerance.ts";
export { Liveness, SilenceError } from "./liveness.ts";
