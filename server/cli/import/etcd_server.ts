/**
 * Imports from a running etcd: a snapshot at one revision and then, with `--follow`, its changes.
 *
 * A position is `REVISION:KEY` within the snapshot, with the next key in hex, and `REVISION` after it.
 *
 * @module
 */
import { setTimeout as delay } from "node:timers/promises";
import { SystemClock, withTimeLimit } from "../../../storage/env/mod.ts";
import { backoffMs } from "../support/backoff.ts";
import { CliError, usageError } from "../support/cli_error.ts";
import {
  EtcdGateway,
  type EtcdPage,
  type EtcdPair,
  type EtcdRange,
  type EtcdWatchResult,
  isTransient,
} from "./etcd_gateway.ts";
import { EtcdLeases } from "./etcd_leases.ts";
import { checkLeases } from "./lease_check.ts";
import type {
  ImportChunk,
  ImportSource,
  LeaseTarget,
  SourceCheck,
  SourceContext,
} from "./source.ts";

const leasePollMs = 1_000;
const restoreCountMax = 3;
const stableMs = 10_000;
/** By default, etcd reports the progress of an idle watch at least every 22 minutes. */
const silenceMsMax = 25 * 60_000;

/** Opens `etcd://` or `etcds://`. */
export async function openEtcdServer(
  url: URL,
  context: SourceContext,
  others: readonly URL[] = [],
): Promise<ImportSource> {
  const source = new EtcdSource(new EtcdGateway([url, ...others], context), context);
  try {
    await source.locate();
    return source;
  } catch (error) {
    source.close();
    throw error;
  }
}

class EtcdSource implements ImportSource {
  readonly format = "etcd";
  readonly unit = "keys";
  readonly rewritesKeys = true;
  total = 0;
  readonly #gateway: EtcdGateway;
  readonly #context: SourceContext;
  readonly #leases: EtcdLeases;
  readonly #range: EtcdRange;
  /** The part of the snapshot that earlier runs have not copied. */
  #remaining: EtcdRange | undefined;
  #revision = 0n;
  /** The number of keys in the whole range at the first revision. */
  #keyCount = 0;
  /** The revision of the last event, which is ahead of `#revision` between two fragments. */
  #eventRevision = 0n;
  /** The leases whose keys the cluster has deleted, until they are written again. */
  readonly #lost = new Set<string>();
  #isFollowing = false;

  constructor(gateway: EtcdGateway, context: SourceContext) {
    this.#gateway = gateway;
    this.#context = context;
    this.#leases = new EtcdLeases(gateway, context);
    this.#range = this.#remaining = rangeOf(context.prefix ?? "");
  }

  /** Chooses the revision, and counts the keys to copy. */
  async locate(): Promise<void> {
    const { resume, prefix = "" } = this.#context;
    const [, revision, nextKey] = /^([1-9]\d{0,18})(?::((?:[0-9a-f]{2})+))?$/.exec(resume ?? "") ??
      [];
    if (resume !== undefined) {
      if (
        revision === undefined ||
        nextKey?.startsWith(new TextEncoder().encode(prefix).toHex()) === false
      ) {
        throw usageError(
          "--resume needs the position printed by an import from etcd with the same --prefix",
        );
      }
      this.#remaining = nextKey === undefined
        ? undefined
        : { ...this.#range, key: Uint8Array.fromHex(nextKey).toBase64() };
    }
    const { header, count = 0 } = await this.#count(this.#range, revision);
    this.#revision = BigInt(revision ?? header.revision);
    this.#keyCount = Number(count);
    if (this.#remaining === undefined) return;
    this.total = resume === undefined
      ? this.#keyCount
      : Number((await this.#count(this.#remaining, revision)).count ?? 0);
  }

  async check(check: SourceCheck): Promise<void> {
    if (this.#context.leases === undefined || check.ignore.includes("leases")) return;
    await checkLeases({
      pages: this.#gateway.pages({ ...this.#range, revision: String(this.#revision) }),
      listedIds: await this.#leases.list(),
      ttlSecondsOf: (etcdId) => this.#leases.ttlSecondsOf(etcdId),
    }, check);
  }

  async *chunks(): AsyncGenerator<ImportChunk> {
    const { leases, resume, follow } = this.#context;
    try {
      await this.#leases.review();
      if (leases !== undefined && resume !== undefined) {
        // Nobody has renewed the leases since the earlier run, so their keys may be gone.
        const copied = { ...this.#range, range_end: this.#remaining?.key ?? this.#range.range_end };
        yield* this.#leasedKeys({ ...copied, revision: String(this.#revision) }, () => true);
      }
      if (this.#remaining !== undefined) yield* this.#snapshot(this.#remaining);
      if (follow) return yield* this.#follow();
      const hasChanged = await this.#hasChanged();
      if (leases !== undefined) yield* this.#handOver(leases);
      if (hasChanged) {
        this.#context.omit(
          "changes",
          `snapshots that are stale, because etcd has changed since revision ${this.#revision} (stop its writers, or use --follow)`,
        );
      }
    } catch (error) {
      if (!this.#context.signal.aborted) throw error;
    }
    if (this.#isFollowing && leases !== undefined) yield* this.#endFollowing(leases);
  }

  close(): void {
    this.#gateway.close();
  }

  #count(range: EtcdRange, revision?: string): Promise<EtcdPage> {
    return this.#gateway.call("kv/range", { ...range, revision, count_only: true });
  }

  async *#snapshot(range: EtcdRange): AsyncGenerator<ImportChunk> {
    const revision = String(this.#revision);
    let progress = 0;
    for await (const { pairs, nextKey } of this.#gateway.pages({ ...range, revision })) {
      const records = await this.#leases.entriesOf(pairs);
      const convertedCount = records.filter(({ expiresAtMs }) => expiresAtMs).length;
      if (convertedCount > 0) this.#context.note("keys whose lease became a TTL", convertedCount);
      progress += pairs.length;
      const position = nextKey === undefined ? revision : `${revision}:${nextKey.toHex()}`;
      yield { records, position, progress };
    }
  }

  /** Reads the keys with a lease again. */
  async *#leasedKeys(
    range: EtcdRange & { readonly revision?: string },
    isWanted: (pair: EtcdPair) => boolean,
  ): AsyncGenerator<ImportChunk> {
    for await (const { pairs } of this.#gateway.pages(range)) {
      const wanted = pairs.filter((pair) => pair.lease !== undefined && isWanted(pair));
      if (wanted.length > 0) yield { records: await this.#leases.entriesOf(wanted) };
    }
  }

  /** Ends a snapshot with every lease at its full TTL and with all its keys. */
  async *#handOver(leases: LeaseTarget): AsyncGenerator<ImportChunk> {
    const range = { ...this.#range, revision: String(this.#revision) };
    for (let restoreCount = 0;; restoreCount++) {
      yield { records: [], flush: true };
      await leases.renewAll();
      const lost = new Set(leases.takeLost());
      if (lost.size === 0) return;
      if (restoreCount === restoreCountMax) {
        throw new CliError(
          "import_failed",
          "Leases keep ending in the cluster before the import can renew them, and their keys " +
            "are missing. Try again, or use --leases-as-ttl",
        );
      }
      yield* this.#leasedKeys(range, ({ lease = "" }) => lost.has(lease));
    }
  }

  /** Ends `--follow` with every lease at its full TTL, or fails if one may lack keys. */
  async *#endFollowing(leases: LeaseTarget): AsyncGenerator<ImportChunk> {
    yield { records: [], flush: true };
    await leases.renewAll();
    if (leases.takeLost().length + this.#lost.size === 0) return;
    throw new CliError(
      "import_failed",
      "A lease ended in the cluster, and the import was stopped before it had restored its keys",
    );
  }

  /** Restores the keys of leases that have ended only in the cluster. The watch brings later changes. */
  async *#restoreLost(): AsyncGenerator<ImportChunk> {
    for (const id of this.#context.leases?.takeLost() ?? []) this.#lost.add(id);
    if (this.#lost.size === 0) return;
    const revision = this.#eventRevision > this.#revision ? this.#eventRevision : this.#revision;
    yield* this.#leasedKeys(
      this.#range,
      ({ lease = "", mod_revision }) => this.#lost.has(lease) && BigInt(mod_revision) <= revision,
    );
    this.#lost.clear();
  }

  /** Returns whether a key in the range was written or deleted after the snapshot. */
  async #hasChanged(): Promise<boolean> {
    const now = await this.#count(this.#range);
    if (BigInt(now.header.revision) === this.#revision) return false;
    if (!this.#context.prefix || Number(now.count ?? 0) !== this.#keyCount) return true;
    for await (const { pairs } of this.#gateway.pages({ ...this.#range, keys_only: true })) {
      if (pairs.some(({ mod_revision }) => BigInt(mod_revision) > this.#revision)) return true;
    }
    return false;
  }

  async *#follow(): AsyncGenerator<ImportChunk> {
    const { resume, signal, leases } = this.#context;
    this.#isFollowing = true;
    yield { records: [], position: String(this.#revision), flush: true };
    if (resume !== undefined && leases === undefined) {
      for await (const { pairs } of this.#gateway.pages({ ...this.#range, keys_only: true })) {
        for (const pair of pairs) this.#leases.track(pair, 0);
      }
    }
    for (let failureCount = 0;;) {
      const [revision, startMs] = [this.#revision, Date.now()];
      try {
        yield* this.#changes();
      } catch (error) {
        if (!isTransient(error)) throw error;
        // A connection that fails at once, without progress, is no recovery.
        if (this.#revision > revision || Date.now() - startMs > stableMs) failureCount = 0;
        this.#context.log(`${error.message}; reconnecting`);
        await delay(backoffMs(++failureCount), undefined, { signal });
      }
    }
  }

  /** Yields changes and lease renewals until one connection fails or goes silent. */
  async *#changes(): AsyncGenerator<ImportChunk> {
    const stop = new AbortController();
    // A watch that starts exactly at a compaction can miss that revision's deletions. Starting one
    // revision early turns this case into an error.
    const results = this.#gateway.watch(this.#range, this.#revision, stop.signal);
    const clock = new SystemClock();
    let next = results.next();
    try {
      for (let heardAtMs = Date.now(), pollAtMs = 0; Date.now() < heardAtMs + silenceMsMax;) {
        const result = await withTimeLimit(next, { clock, limitMs: leasePollMs });
        if (result !== undefined) yield await this.#chunkOf(result.value);
        if (Date.now() >= pollAtMs) {
          for await (const records of this.#leases.renewals(this.#revision)) yield { records };
          await this.#leases.review();
          yield* this.#restoreLost();
          yield { records: [], flush: true };
          pollAtMs = Date.now() + leasePollMs / 2;
        }
        if (result !== undefined) [next, heardAtMs] = [results.next(), Date.now()];
      }
    } finally {
      stop.abort();
    }
  }

  async #chunkOf(
    { header, created, fragment, events = [] }: EtcdWatchResult,
  ): Promise<ImportChunk> {
    if (created) {
      this.#context.log(`Following etcd from revision ${this.#revision}; press Ctrl-C to stop`);
      return { records: [] };
    }
    const fresh = events.filter(({ kv }) => BigInt(kv.mod_revision) > this.#revision);
    const entries = await this.#leases.entriesOf(fresh.map(({ kv }) => kv));
    const records = entries.map((entry, index) =>
      fresh[index].type === "DELETE" || entry.expiresAtMs === 0
        ? { key: entry.key, isDeleted: true as const }
        : entry
    );
    this.#eventRevision = BigInt(fresh.at(-1)?.kv.mod_revision ?? this.#eventRevision);
    // The next fragment may continue the last revision.
    if (fragment) return { records };
    // While a watch catches up, the header is ahead of the events.
    const revision = BigInt(events.at(-1)?.kv.mod_revision ?? header.revision);
    if (revision > this.#revision) this.#revision = revision;
    return { records, position: String(this.#revision) };
  }
}

function rangeOf(prefix: string): EtcdRange {
  // A range from one zero byte to one zero byte means all keys.
  const start = new TextEncoder().encode(prefix || "\0");
  // UTF-8 has no byte 0xff, so the increment cannot overflow.
  const end = prefix === "" ? start : start.with(-1, start[start.length - 1] + 1);
  return { key: start.toBase64(), range_end: end.toBase64() };
}
