/**
 * The interface through which a split or merge delays writes on the leader of a shard.
 *
 * @module
 */
import type { Footprint } from "../commands/footprint.ts";
import type { AppliedResult } from "../model/command_result.ts";

/** A command that writes keys. */
export interface ThrottledWrite {
  readonly touched: Pick<Footprint, "writes">;
  /** Set for a part of a cross-shard transaction. */
  readonly isStep?: boolean;
  /** Identifies the write for its successor. */
  readonly own?: object;
  /** The write that it must not overtake. */
  readonly before?: object;
}

/** Decides when writes are proposed. */
export interface WriteThrottle {
  /** Calls `propose` now or later. @throws {ShardError} `overloaded` (rejected), if it was not called. */
  run(
    write: ThrottledWrite,
    deadlineMs: number,
    propose: () => Promise<AppliedResult>,
  ): Promise<AppliedResult>;
}
