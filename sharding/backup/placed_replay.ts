/**
 * The replay worker's access to placed shards, which a former primary keeps as a standby. A placed
 * shard has replicas on only some nodes, so the worker's node may have none.
 *
 * Imports go to the leaders like any command. Each read goes to a replica, which first applies all that its leader
 * has committed.
 *
 * @module
 */
import type { Clock } from "../../storage/env/mod.ts";
import type { HolderKind } from "../router/holder_calls.ts";
import type { PlacedShard } from "../router/placed_shard.ts";
import type { PlacedShards } from "../router/placed_shards.ts";
import type { Catalog } from "../../storage/mod.ts";
import { receivedCatalog, sentCatalog } from "../shard/model/sent_indexes.ts";
import { resharding } from "../shard/model/failures.ts";
import type { Replica } from "../shard/replica/replica.ts";
import { applyCommitted, shardCallMsMax, type StandbyShard } from "./following_shard.ts";
import {
  type BatchRequest,
  type EntryBatch,
  type EntryRequest,
  readBatch,
  readEntry,
  type ReplayedData,
} from "./replayed_data.ts";

type ReplicaState = Pick<Replica, "appliedIndex" | "following" | "abandoned" | "horizons">;

/** Each entry of a batch may cost the worker a round trip, during which replay waits. */
const batchKeyCount = 512;
const shardKeyCountMin = 16;

const stateKind = linearizableCall("replay_state", (_: null, { shard }): ReplicaState => {
  const { appliedIndex, following, abandoned, horizons } = shard.replica;
  return withCatalog({ appliedIndex, following, abandoned, horizons }, sentCatalog);
});
const entryKind = linearizableCall(
  "replay_entry",
  (request: EntryRequest, { shard }) => readEntry(shard.replica, request),
);
const batchKind = linearizableCall(
  "replay_batch",
  (request: BatchRequest & { readonly countMax: number }, { shard, clock }) =>
    readBatch(shard.replica.store, request, { clock, countMax: request.countMax }),
);

/** Makes and serves the worker's calls to replicas. */
export class PlacedReplay implements ReplayedData {
  readonly #placed: PlacedShards;
  readonly #clock: Clock;
  readonly #views = new WeakMap<PlacedShard, StandbyShard>();

  constructor(placed: PlacedShards, clock: Clock) {
    this.#placed = placed;
    this.#clock = clock;
    for (const kind of [stateKind, entryKind, batchKind]) {
      placed.holders.serve<never, unknown>(kind);
    }
  }

  /** All shards, in order. */
  get shards(): readonly StandbyShard[] {
    return this.#placed.shards.map((shard) => this.#views.get(shard) ?? this.#addView(shard));
  }

  get(request: EntryRequest): ReturnType<ReplayedData["get"]> {
    return this.#callReplica(this.#placed.reads.shardOf(request.key), entryKind, request);
  }

  async batch(request: BatchRequest): Promise<EntryBatch> {
    const { shards } = this.#placed;
    const countMax = Math.max(shardKeyCountMin, Math.ceil(batchKeyCount / shards.length));
    const parts = await Promise.all(
      shards.map((shard) => this.#callReplica(shard, batchKind, { ...request, countMax })),
    );
    // The merged batch is complete only up to the earliest key at which a shard has stopped.
    const nextKey = parts.flatMap((part) => part.nextKey ?? []).sort().at(0);
    const entries = parts.flatMap((part) => part.entries)
      .filter(({ key }) => nextKey === undefined || key < nextKey)
      .sort((left, right) => left.key < right.key ? -1 : 1);
    return { entries, nextKey };
  }

  #callReplica<Request, Response>(
    shard: PlacedShard,
    kind: HolderKind<Request, Response>,
    request: Request,
  ): Promise<Response> {
    const options = { deadlineMs: this.#clock.monotonicMs() + shardCallMsMax };
    return this.#placed.reads.retry(options, () => shard.ask(kind, request, options));
  }

  /** Creates a view with the local replica's state, or with the state that `catchUp` has fetched if that is newer. */
  #addView(shard: PlacedShard): StandbyShard {
    const { holds } = this.#placed;
    const { abandoned, horizons } = shard;
    let fetched: ReplicaState = { appliedIndex: 0, following: undefined, abandoned, horizons };
    // This is called only on the first shard, which is local unless it has just moved.
    const assignVersionsAbove = (): never => {
      throw resharding();
    };
    const view: StandbyShard = {
      group: shard,
      leader: shard,
      get replica() {
        const local = shard.readable?.replica;
        return local !== undefined && local.appliedIndex >= fetched.appliedIndex
          ? local
          : { ...fetched, versionNow: holds.versionNow, assignVersionsAbove };
      },
      async catchUp(options) {
        const state = await shard.ask(stateKind, null, options);
        if (state.appliedIndex >= fetched.appliedIndex) {
          fetched = withCatalog(state, receivedCatalog);
        }
      },
    };
    this.#views.set(shard, view);
    return view;
  }
}

function withCatalog(state: ReplicaState, convert: (catalog: Catalog) => Catalog): ReplicaState {
  const { horizons, horizons: { catalog } } = state;
  return catalog ? { ...state, horizons: { ...horizons, catalog: convert(catalog) } } : state;
}

/** Defines a call to a replica, which applies all committed imports before it reads. */
function linearizableCall<Request, Response>(
  name: string,
  read: HolderKind<Request, Response>["answer"],
): HolderKind<Request, Response> {
  return {
    name,
    async answer(request, context) {
      const { shard, deadlineMs } = context;
      await applyCommitted(shard, { deadlineMs });
      if (!shard.replica.isServing) throw resharding();
      return await read(request, context);
    },
  };
}
