/**
 * The placed executor of `shard/reads/dispatcher.ts`: finds the shards of a read and retries it. If a
 * replica fails or the shards change, the read starts again at the same version.
 *
 * @module
 */
import type { Clock } from "../../storage/env/mod.ts";
import { readWithoutBlocking } from "../../storage/mod.ts";
import type { GetResult, KeyRange } from "../shard/api/database.ts";
import { spanOf, type StoredSpan } from "../shard/maintenance/claim_check.ts";
import { reachHere } from "../shard/reads/calls.ts";
import { dispatch, type PlacedExecutor, type ReadLimits } from "../shard/reads/dispatcher.ts";
import { createQueryCall } from "../shard/reads/query.ts";
import { readCalls } from "../shard/reads/registry.ts";
import type { GroupCalls } from "../shard/rpc/group_calls.ts";
import type { HolderKind } from "./holder_calls.ts";
import type { PlacedShard } from "./placed_shard.ts";
import type { RoutedShard } from "./routed_shard.ts";

/** Dependencies of {@linkcode PlacedReads}. */
export interface PlacedReadsConfig {
  readonly calls: Pick<GroupCalls, "retry">;
  readonly clock: Clock;
  isPlaced(): boolean;
  /** Returns the shards that serve on this node, in order. */
  locals(): readonly RoutedShard[];
  shardOf(key: string): PlacedShard;
  /** Returns the shards that may have keys of a range. */
  shardsOf(range: KeyRange): readonly PlacedShard[];
}

/** Sends a call to one shard, on this node or another. */
export type AskShard = <Payload, Response>(
  call: HolderKind<Payload, Response>,
  payload: Payload,
) => Promise<Response>;

const spanKind: HolderKind<{ readonly treeKey: string; readonly at: number }, StoredSpan> = {
  name: "span",
  async answer({ treeKey, at }, { shard, deadlineMs }) {
    await reachHere(shard, at, { deadlineMs });
    return await readWithoutBlocking(() => spanOf(shard.replica, treeKey));
  },
};

/** A {@linkcode PlacedExecutor} over the shards of a router. */
export class PlacedReads implements PlacedExecutor {
  readonly queryCall: PlacedExecutor["queryCall"];
  /** The peer calls that this node must serve. */
  readonly calls: readonly HolderKind<never, unknown>[];
  readonly #config: PlacedReadsConfig;

  constructor(config: PlacedReadsConfig) {
    this.#config = config;
    this.queryCall = createQueryCall(config.clock);
    this.calls = [...readCalls, spanKind, this.queryCall];
  }

  get isPlaced(): boolean {
    return this.#config.isPlaced();
  }

  shardOf(key: string): PlacedShard {
    return this.#config.shardOf(key);
  }

  shardsOf(range: KeyRange): readonly PlacedShard[] {
    return this.#config.shardsOf(range);
  }

  getNow(key: string): GetResult | undefined {
    return this.shardOf(key).local?.reads.getNow(key);
  }

  retry<Result>({ deadlineMs }: ReadLimits, attempt: () => Promise<Result>): Promise<Result> {
    return this.#config.calls.retry(attempt, { deadlineMs, effect: "read" });
  }

  /** Dispatches a read of state that the merged trees do not expose, so it calls local shards one by one too. */
  eachShard<Result>(
    range: KeyRange,
    { deadlineMs }: ReadLimits,
    merge: (shards: readonly AskShard[]) => Promise<Result>,
  ): Promise<Result> {
    const { clock, locals } = this.#config;
    const local = (shard: RoutedShard): AskShard => async (call, payload) =>
      await call.answer(payload, { shard, clock, deadlineMs });
    const remote = (shard: PlacedShard): AskShard => (call, payload) =>
      shard.ask(call, payload, { deadlineMs });
    const read = {
      hasOwnRetries: true,
      read: () => merge(locals().map(local)),
      gather: () => merge(this.shardsOf(range).map(remote)),
    };
    const context = { placed: this, deadlineMs };
    return this.retry(context, async () => await dispatch(read, range, context));
  }

  /** Returns the span of a key or a claim, through `at` at least. */
  span(
    treeKey: string,
    { at, deadlineMs }: ReadLimits & { readonly at: number },
  ): Promise<StoredSpan> {
    const ask = () => this.shardOf(treeKey.slice(1)).ask(spanKind, { treeKey, at }, { deadlineMs });
    return this.retry({ deadlineMs }, ask);
  }
}
