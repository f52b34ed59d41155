/**
 * Entry point for commands that only send requests, which then need not load the whole client. It is not a public export.
 *
 * @module
 */
export { Connection } from "./connection/connection.ts";
export { AnkyloError, type Problem } from "./core/errors.ts";
export { classifiedLike } from "./core/failures.ts";
export { FaultTolerance } from "./core/fault_tolerance.ts";
export { LineBuffer } from "./core/lines.ts";
export { isLoopback, isPlaintextBeyondLoopback } from "./connection/plaintext.ts";
export { Liveness, SilenceError } from "./connection/liveness.ts";
