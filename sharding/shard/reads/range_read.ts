/**
 * Builds the descriptor of a read that runs once on each shard of a key range.
 *
 * @module
 */
import type { KeyRange, SnapshotHolder } from "../api/database.ts";
import { treeRange } from "../model/key_codec.ts";
import type { WalkOptions } from "../model/range_walk.ts";
import { refuseOlderHolder } from "./calls.ts";
import { waitForDisk } from "./cold_reads.ts";
import {
  type DatabaseContext,
  dispatch,
  type ReadContext,
  type ShardCall,
  type ShardRead,
} from "./dispatcher.ts";
import { readLocalShards } from "./local_shards.ts";
import { withRemoteTimeout } from "./remote_timeout.ts";

/** A key range at a closed version. */
export interface RangeAt {
  readonly range: KeyRange;
  readonly at: number;
}

/** The parts of a range read that differ between operations. */
export interface RangeReadSpec<Request, Result> {
  /** The name of the peer call. It never changes. */
  readonly name: string;
  /** Set if every release serves the call. A peer that lacks it is then starting, and is retried. */
  readonly isInEveryRelease?: boolean;
  /** Set for a page in key order. `read` then gets all local shards merged, so that it can stop at its limit. */
  readonly isOrdered?: boolean;
  /** Reads one shard. Access filtering relies on it to stay within `request.range`. */
  read(request: Request, context: ReadContext): Result | Promise<Result>;
  /** Returns the request for one of several parts, to divide a size limit among them. */
  split?(request: Request, partCount: number): Request;
  /** Merges the results of disjoint sets of keys: shards, or permitted ranges. There may be none. */
  merge(parts: readonly Result[], request: Request): Result;
}

/** The descriptor of a range read. */
export type RangeRead<Request, Result> =
  & Omit<RangeReadSpec<Request, Result>, "read">
  & ShardRead<Request, Result>;

/** The owner of the snapshot that a long read pins. */
export const readHolder: SnapshotHolder = { kind: "read", owner: "node" };

/** Local shards that are read at once while the disk is slow, so that their waits overlap. */
const slowDiskConcurrency = 8;

/** Completes a range read with its peer call. */
export function rangeRead<Request extends RangeAt, Result>(
  spec: RangeReadSpec<Request, Result>,
): RangeRead<Request, Result> {
  const call: ShardCall<Request, Result> = {
    name: spec.name,
    answer: (request, { shard, deadlineMs, onStep }) =>
      shard.reads.atVersion(
        { at: request.at, deadlineMs, onStep },
        (_, context) => spec.read(request, context),
      ),
  };
  async function readEachShard(request: Request, context: DatabaseContext): Promise<Result> {
    const { placed, replica, clock, deadlineMs, onStep } = context;
    const { range, at: version } = request;
    if (placed === undefined) return await spec.read(request, context);
    const shardCount = placed.localShardsOf(range).length;
    const payload = spec.split?.(request, shardCount) ?? request;
    const concurrency = replica.store.readPolicy?.isSlow === true ? slowDiskConcurrency : 1;
    // Otherwise VACUUM could remove the version from one shard while another is read.
    const pin = replica.hold(readHolder, { version, range, isEarly: true });
    try {
      const parts = await readLocalShards(
        (shard) => call.answer(payload, { shard, clock, deadlineMs, onStep }),
        { range, placed, concurrency, clock, onStep },
      );
      if (parts === undefined) return await dispatch(descriptor, request, context);
      return spec.merge(parts, request);
    } finally {
      pin.release();
    }
  }
  const descriptor: RangeRead<Request, Result> = {
    ...spec,
    call,
    read: spec.isOrdered === true ? spec.read : readEachShard,
    async gather(request, placed, { clock, deadlineMs, onStep }) {
      const shards = placed.shardsOf(request.range);
      const payload = spec.split?.(request, shards.length) ?? request;
      const parts = withRemoteTimeout(
        Promise.all(shards.map((shard) => shard.ask(call, payload, { deadlineMs, onStep }))),
        { clock, deadlineMs },
      );
      return spec.merge(
        await (spec.isInEveryRelease ? parts : parts.catch(refuseOlderHolder)),
        request,
      );
    },
  };
  return descriptor;
}

/** Returns the options for `walkRange` over the keys of a request. */
export function walkOf(
  { range, at: version, reverse }: RangeAt & { readonly reverse?: boolean },
  { replica, clock, deadlineMs, onStep }: ReadContext,
): WalkOptions {
  return {
    store: replica.store,
    clock,
    range: treeRange(range),
    version,
    deadlineMs,
    reverse,
    limitWait: (wait) => waitForDisk(wait, { clock, deadlineMs }),
    onPause: () => onStep?.(0),
    hold: () => replica.hold(readHolder, { version, range }),
  };
}
