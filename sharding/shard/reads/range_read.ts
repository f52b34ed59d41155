/**
 * Builds the descriptor of a read that runs once on each shard of a key range.
 *
 * @module
 */
import type { KeyRange, SnapshotHolder } from "../api/database.ts";
import { treeRange } from "../model/key_codec.ts";
import type { WalkOptions } from "../model/range_walk.ts";
import { waitForDisk } from "./cold_reads.ts";
import type { ReadContext, ShardCall, ShardRead } from "./dispatcher.ts";
import { withRemoteTimeout } from "./remote_timeout.ts";

/** A key range at a closed version. */
export interface RangeAt {
  readonly range: KeyRange;
  readonly at: number;
}

/** Runs a request for one key on its shard. */
export type KeyRead<Request, Result> = (key: string, request: Request) => Promise<Result>;

/** The parts of a range read that differ between operations. */
export interface RangeReadSpec<Request, Result> {
  /** The name of the peer call. It never changes. */
  readonly name: string;
  /** Reads one shard, or all merged. Access filtering relies on it to stay within `request.range`. */
  read(request: Request, context: ReadContext): Result | Promise<Result>;
  /** Returns the request for one of several parts, to divide a size limit among them. */
  split?(request: Request, partCount: number): Request;
  /** Merges the results of disjoint sets of keys: shards, or permitted ranges. There may be none. */
  merge(parts: readonly Result[], request: Request): Result;
  /** Set if the result has values. Reads those that the shards have deferred; see `deferred_values.ts`. */
  complete?(merged: Result, request: Request, readKey: KeyRead<Request, Result>): Promise<Result>;
  /** Set for a page in the order of keys. Returns it with its continuation if later keys have no room in it. */
  ended?(page: Result, request: Request): Result | undefined;
}

/** The descriptor of a range read. */
export type RangeRead<Request, Result> =
  & RangeReadSpec<Request, Result>
  & ShardRead<Request, Result>;

/** The owner of the snapshot that a long read pins. */
export const readHolder: SnapshotHolder = { kind: "read", owner: "node" };

/** Completes a range read with its peer call. */
export function rangeRead<Request extends RangeAt, Result>(
  spec: RangeReadSpec<Request, Result>,
): RangeRead<Request, Result> {
  const call: ShardCall<Request, Result> = {
    name: spec.name,
    returnsValues: spec.complete !== undefined,
    answer: (request, { shard, deadlineMs, onStep }) =>
      shard.reads.atVersion(
        { at: request.at, deadlineMs, onStep },
        (_, context) => spec.read(request, context),
      ),
  };
  return {
    ...spec,
    call,
    async gather(request, placed, { clock, deadlineMs, onStep }) {
      const shards = placed.shardsOf(request.range);
      const part = spec.split?.(request, shards.length) ?? request;
      const payload = spec.complete && shards.length > 1 ? { ...part, mayDefer: true } : part;
      const parts = await withRemoteTimeout(
        Promise.all(shards.map((shard) => shard.ask(call, payload, { deadlineMs, onStep }))),
        { clock, deadlineMs },
      );
      const merged = spec.merge(parts, request);
      if (spec.complete === undefined) return merged;
      const readKey: KeyRead<Request, Result> = (key, one) =>
        placed.shardOf(key).ask(
          call,
          { ...one, range: { start: key, end: `${key}\0` } },
          { deadlineMs, onStep },
        );
      return await withRemoteTimeout(spec.complete(merged, request, readKey), {
        clock,
        deadlineMs,
      });
    },
  };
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
