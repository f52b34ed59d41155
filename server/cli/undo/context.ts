/**
 * What an undo needs from its surroundings. The command and the simulator each provide it.
 *
 * @module
 */
import type { Clock } from "../../../storage/env/mod.ts";
import type { ServerCalls } from "../support/server_calls.ts";
import type { Ledger } from "./ledger.ts";

export interface UndoContext {
  readonly client: Pick<ServerCalls, "json" | "lines">;
  readonly clock: Pick<Clock, "monotonicMs" | "sleep">;
  /** Opens the cluster's archive, or returns why there is none to read. */
  openArchive(): Promise<ArchivedHistory | string>;
  warn(text: string): void;
  /** Each phase has its own unit. */
  progress(unit: string, done: number, total?: number): void;
}

/** The cluster's own history in its archive. */
export interface ArchivedHistory {
  /** The last archived version. */
  readonly end: number;
  /** Resolves a time, a versionstamp or a restore point. @throws {CliError} `not_covered` */
  versionOf(text: string): Promise<number>;
  /** Adds the writes up to a version, and the values at the start of the period. */
  copyTo(ledger: Ledger, through: number): Promise<void>;
}
