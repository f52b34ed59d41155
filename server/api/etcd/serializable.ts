/**
 * Selects the snapshots of `serializable` reads.
 *
 * A node may not have applied a write that it has acknowledged, whereas a member of etcd has. So these reads are
 * linearizable while the leaders answer promptly, and see this node's own state otherwise.
 *
 * @module
 */
import { ignore, withTimeLimit } from "../../../storage/env/mod.ts";
import { ShardError } from "../../node/mod.ts";
import type { TxnRequest } from "./requests.ts";
import { currentRevision, isOneKey, Snapshot, spanOf, type Store } from "./snapshot.ts";

const leaderWaitMsMax = 500;
const cutOffMs = 2_000;

/** Tells whether all operations of a transaction are serializable reads. */
export function isSerializable({ success, failure }: TxnRequest): boolean {
  return success.length + failure.length > 0 &&
    [success, failure].every((branch) => branch.every((one) => one.requestRange?.serializable));
}

/** The serializable reads of one node. */
export class SerializableReads {
  /** Until then, reads leave the request for a revision to a probe in the background. */
  #retryAtMs = -Infinity;
  #probe: Promise<unknown> | undefined;
  readonly #onFatal: (error: unknown) => void;

  constructor(onFatal: (error: unknown) => void) {
    this.#onFatal = onFatal;
  }

  /** Returns the snapshot for a transaction. @throws {ShardError} */
  async snapshot({ compare, success, failure }: TxnRequest, store: Store): Promise<Snapshot> {
    const isCutOff = store.clock.monotonicMs() < this.#retryAtMs;
    const revision = isCutOff ? undefined : await this.#currentRevision(store);
    if (revision !== undefined) return new Snapshot(store, revision);
    this.#probe ??= this.#currentRevision(store).catch(this.#onFatal)
      .finally(() => this.#probe = undefined);
    const { database, deadlineMs } = store;
    const freshness = { kind: "eventual", sessionVersion: store.versionMin } as const;
    const options = { deadlineMs, freshness };
    const only = compare.length + failure.length === 0 && success.length === 1
      ? success[0].requestRange
      : undefined;
    const range = only && spanOf(only);
    if (range === undefined || !isOneKey(range) || only?.revision !== 0n) {
      return new Snapshot(store, await database.fresh({ ...options, range: {} }), { freshness });
    }
    // One shard may be readable at a version that the others have not closed.
    const key = range.start;
    const { value, version } = await database.get(key, options);
    return new Snapshot(store, Math.max(1, version), { known: { key, value } });
  }

  /** Resolves to undefined unless the leaders answer promptly. */
  async #currentRevision({ database, clock }: Store): Promise<number | undefined> {
    const deadlineMs = clock.monotonicMs() + leaderWaitMsMax;
    const ask = async () => await currentRevision({ database, deadlineMs });
    // A request for a revision is shared, and may last until the deadline of another read.
    const revision = await withTimeLimit(ask(), { clock, limitMs: leaderWaitMsMax })
      .catch(ignore(ShardError));
    this.#retryAtMs = revision === undefined ? clock.monotonicMs() + cutOffMs : -Infinity;
    return revision;
  }
}
