/**
 * The interface through which a split or merge delays writes on the leader of a shard.
 *
 * @module
 */
import type { Footprint } from "../commands/footprint.ts";

/** A command that writes keys. */
export interface ThrottledWrite {
  readonly touched: Pick<Footprint, "writes">;
  /** Set for a part of a cross-shard transaction. */
  readonly isStep?: boolean;
}

/** The permission to propose a write. */
export interface WritePermit {
  /** Call it once the write is applied or has failed. */
  release(): void;
}

/** Decides when writes are proposed. */
export interface WriteThrottle {
  /** Returns a promise if the write must wait. @throws {ShardError} `overloaded` (rejected). */
  acquire(write: ThrottledWrite, deadlineMs: number): WritePermit | Promise<WritePermit>;
  /** Admits a write without a wait. Later writes wait longer for it. */
  acquireNow(write: ThrottledWrite): WritePermit;
}
