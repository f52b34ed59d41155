/**
 * Converts etcd leases to expiry times.
 *
 * A keep-alive causes no watch event, so `--follow` polls each lease and rewrites the keys of one
 * that was extended. Keys always have a TTL, and therefore expire even if the import is killed.
 *
 * @module
 */
import type { EtcdGateway, EtcdPage, EtcdPair } from "./etcd_gateway.ts";
import type { ImportEntry } from "./source.ts";

interface TrackedLease {
  /** In base64. May include keys that have left the lease since its last renewal. */
  readonly keys: Set<string>;
  /** The earliest expiry that any of the keys was written with. */
  expiresAtMs: number;
  checkAtMs: number;
}

/** Time to notice a last-moment keep-alive. A lease that does expire arrives as deletions. */
const followGraceMs = 5_000;
/** etcd rounds the remaining time down to seconds. */
const resolutionMs = 1_000;
const requestCountMax = 16;

export class EtcdLeases {
  readonly #gateway: EtcdGateway;
  readonly #isFollowing: boolean;
  readonly #tracked = new Map<string, TrackedLease>();

  constructor(gateway: EtcdGateway, isFollowing: boolean) {
    this.#gateway = gateway;
    this.#isFollowing = isFollowing;
  }

  /** Converts pairs, in order. `expiresAtMs` is 0 if the lease has ended. */
  async entriesOf(pairs: readonly EtcdPair[]): Promise<ImportEntry[]> {
    const expiries = new Map<string | undefined, number>();
    for (const ids of groupsOf([...new Set(pairs.flatMap(({ lease }) => lease ?? []))])) {
      await Promise.all(ids.map(async (id) => expiries.set(id, await this.#expiryOf(id))));
    }
    return pairs.map((pair) => {
      const expiresAtMs = expiries.get(pair.lease);
      if (this.#isFollowing && expiresAtMs) this.track(pair, expiresAtMs);
      return entryOf(pair, expiresAtMs);
    });
  }

  /** Keeps a key alive with its lease, if it has one. An expiry of 0 renews it at once. */
  track({ key, lease }: EtcdPair, expiresAtMs: number): void {
    if (lease === undefined) return;
    const tracked = this.#tracked.get(lease) ??
      { keys: new Set(), expiresAtMs, checkAtMs: nextCheckMs(expiresAtMs) };
    tracked.keys.add(key);
    this.#tracked.set(lease, tracked);
  }

  /** Yields the keys of extended leases, except those changed after the watch's `revision`. */
  async *renewals(revision: bigint): AsyncGenerator<ImportEntry[]> {
    const nowMs = Date.now();
    const due = this.#tracked.entries().filter(([, { checkAtMs }]) => checkAtMs <= nowMs).toArray();
    for (const group of groupsOf(due)) {
      const polled = await Promise.all(
        group.map(async ([id, lease]) => ({ id, lease, expiresAtMs: await this.#expiryOf(id) })),
      );
      const extended = polled.filter(({ lease, expiresAtMs }) =>
        expiresAtMs > lease.expiresAtMs + resolutionMs
      );
      const keys = extended.flatMap((poll) =>
        [...poll.lease.keys].map((key) => ({ ...poll, key }))
      );
      for (const reads of groupsOf(keys)) {
        const entries = await Promise.all(reads.map(async ({ id, lease, key, expiresAtMs }) => {
          const pair = (await this.#gateway.call<EtcdPage>("kv/range", { key })).kvs?.[0];
          if (pair?.lease !== id) lease.keys.delete(key);
          else if (BigInt(pair.mod_revision) <= revision) return [entryOf(pair, expiresAtMs)];
          return [];
        }));
        yield entries.flat();
      }
      for (const { lease, expiresAtMs } of extended) lease.expiresAtMs = expiresAtMs;
      for (const { id, lease, expiresAtMs } of polled) {
        lease.checkAtMs = nextCheckMs(expiresAtMs);
        if (expiresAtMs === 0 || lease.keys.size === 0) this.#tracked.delete(id);
      }
    }
  }

  async #expiryOf(id: string): Promise<number> {
    const lease = await this.#gateway.call<{ TTL?: string; grantedTTL?: string }>(
      "lease/timetolive",
      { ID: id },
    );
    // During an election, etcd reports a practically infinite remaining time.
    const seconds = Math.min(Number(lease.TTL ?? 0), Number(lease.grantedTTL ?? 0));
    if (seconds < 0) return 0;
    return Date.now() + 1_000 * seconds + (this.#isFollowing ? followGraceMs : resolutionMs);
  }
}

function nextCheckMs(expiresAtMs: number): number {
  return Date.now() + (expiresAtMs - followGraceMs - Date.now()) / 3;
}

function entryOf({ key, value = "" }: EtcdPair, expiresAtMs: number | undefined): ImportEntry {
  return { key: Uint8Array.fromBase64(key), value: Uint8Array.fromBase64(value), expiresAtMs };
}

function* groupsOf<Item>(items: readonly Item[]): Generator<Item[]> {
  for (let start = 0; start < items.length; start += requestCountMax) {
    yield items.slice(start, start + requestCountMax);
  }
}
