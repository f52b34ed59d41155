/**
 * A command on its way to a shard's log, as the router, the leader and forwarding see it.
 *
 * @module
 */
import { type ByteWriter, type Clock, writePooled } from "../../../storage/env/mod.ts";
import type { RewriteKind } from "../../../storage/mod.ts";
import type { Footprint, ProbedReplica } from "../commands/footprint.ts";
import type { AppliedResult } from "../model/command_result.ts";
import type { KeyRange } from "../model/key_codec.ts";
import type { Turn } from "./key_queue.ts";

/** What the leader needs to append a command to its log. */
export interface Proposal {
  /** Appends the bytes of the command. May be called more than once. */
  encode(out: ByteWriter): void;
  /** The keys that the command reads and writes. */
  readonly touched: Footprint;
  /** Set if the command frees space, so that a full disk accepts it. */
  readonly freesRoom?: boolean;
  /** Set if it rewrites stored data. A full disk accepts a bounded amount of that. */
  readonly rewriteKind?: RewriteKind;
  /** Set for a _step_: one shard's part of a larger operation, such as the prepare of a cross-shard transaction. */
  readonly isStep?: boolean;
  /** Set if it returns `blocked` instead of waiting for a locked key. */
  readonly isImpatient?: boolean;
  /** Set if it releases locks. It then overtakes the commands that are queued for the log. */
  readonly isUrgent?: boolean;
  /** Its position among the writes of a batch to the same key. */
  readonly turn?: Turn<Offer>;
}

/** A proposal, with what is needed to route, check and retry it. */
export interface Offer extends Proposal {
  /** Reads what applying the command will read, to find corruption early. Returns a promise only if it must wait. */
  probe(replica: ProbedReplica, clock: Clock): void | Promise<void>;
  /** For a command that reads at a given version: waits until the shard has reached it. */
  readonly reach?: () => number | Promise<number>;
  /** Set if the command leaves an idempotency record, so that repeating it is safe. */
  readonly isRemembered: boolean;
  /** For a part of a range deletion: the whole range, which selects the shard. */
  readonly within?: KeyRange;
  /** Returns true once the coordinator of a step no longer waits for it. It is then not retried. */
  readonly isAbandoned?: () => boolean;
  /** Called after each attempt whose outcome is unknown. */
  readonly onDoubt?: () => void;
  /** Set if another node has forwarded the command to this one. */
  readonly isForwarded?: boolean;
}

/** The result of a command that had no effect because of a lock, a write fence, a split or a merge. */
export const blocked: AppliedResult = { outcome: "blocked" };

/** Returns the encoded command. */
export function bytesOf(proposal: Proposal): Uint8Array {
  const bytes = writePooled(proposal.encode);
  // A copy frees the unused capacity of a pool that has grown, but takes too long for a large command.
  return bytes.length > 2_048 && bytes.length < 1_048_576 ? bytes.slice() : bytes;
}

/** Returns whether a command writes one key, and depends on nothing else. */
export function isSingleKeyWrite(touched: Footprint): boolean {
  const { reads, writes, range, checkedRanges, past } = touched;
  return writes.length === 1 && reads.every((key) => key === writes[0]) &&
    (range ?? checkedRanges ?? past) === undefined;
}
