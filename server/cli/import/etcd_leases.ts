/**
 * Reads etcd's leases. Each is copied to the cluster, or else becomes the expiry time of its keys.
 *
 * A keep-alive causes no watch event, so `--follow` polls each lease. It releases the copy of one that
 * has ended, and rewrites the keys with an expiry time of one that was extended. Either way, keys
 * expire even if the import is killed.
 *
 * @module
 */
import { batchesOf } from "../../../storage/env/mod.ts";
import { CliError } from "../support/cli_error.ts";
import type { EtcdGateway, EtcdPage, EtcdPair } from "./etcd_gateway.ts";
import type { ImportEntry, SourceContext } from "./source.ts";

interface LeaseState {
  /** 0 if the lease has ended. */
  readonly expiresAtMs: number;
  readonly ttlSeconds: number;
}

/** A lease with keys that have an expiry time. */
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
/** The interval at which `--follow` looks for new leases without keys, and for ended ones. */
const reviewMs = 5_000;

export class EtcdLeases {
  readonly #gateway: EtcdGateway;
  readonly #context: SourceContext;
  readonly #tracked = new Map<string, TrackedLease>();
  /** The granted TTLs of the leases that were offered to the cluster, in seconds. */
  readonly #offered = new Map<string, number>();
  #mayList = true;
  #reviewAtMs = 0;

  constructor(gateway: EtcdGateway, context: SourceContext) {
    this.#gateway = gateway;
    this.#context = context;
  }

  /** Converts pairs, in order. `expiresAtMs` is 0 if the lease has ended. */
  async entriesOf(pairs: readonly EtcdPair[]): Promise<ImportEntry[]> {
    const leases = await this.#copy(pairs.flatMap(({ lease }) => lease ?? []));
    return pairs.map((pair) => {
      const { lease: etcdId = "" } = pair;
      const found = leases.get(etcdId);
      if (found === undefined) return entryOf(pair, undefined);
      const { id, expiresAtMs } = found;
      const onConverted = () => {
        if (this.#context.follow && expiresAtMs > 0) this.track(pair, expiresAtMs);
      };
      if (id === undefined) {
        onConverted();
        return entryOf(pair, expiresAtMs);
      }
      this.#tracked.get(etcdId)?.keys.delete(pair.key);
      return { ...entryOf(pair, undefined), lease: { id, etcdId, expiresAtMs, onConverted } };
    });
  }

  /**
   * Copies the new leases, with or without keys, and releases those that have ended. With `--prefix`,
   * only a key shows that a lease is wanted. Does nothing if it ran a moment ago.
   */
  async review(): Promise<void> {
    const { leases } = this.#context;
    if (leases === undefined || Date.now() < this.#reviewAtMs) return;
    const listed = new Set(await this.list());
    await this.#copy([...listed].filter((id) => !this.#offered.has(id)));
    const unlisted = [...this.#offered.keys()].filter((id) => !listed.has(id));
    for (const ids of batchesOf(unlisted, requestCountMax)) {
      await Promise.all(ids.map(async (id) => {
        if ((await this.#stateOf(id)).expiresAtMs > 0) return;
        this.#offered.delete(id);
        leases.release(id);
      }));
    }
    this.#reviewAtMs = Date.now() + reviewMs;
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
    for (const group of batchesOf(due, requestCountMax)) {
      const polled = await Promise.all(
        group.map(async ([id, lease]) => ({ id, lease, ...await this.#stateOf(id) })),
      );
      const extended = polled.filter(({ lease, expiresAtMs }) =>
        expiresAtMs > lease.expiresAtMs + resolutionMs
      );
      const keys = extended.flatMap((poll) =>
        [...poll.lease.keys].map((key) => ({ ...poll, key }))
      );
      for (const reads of batchesOf(keys, requestCountMax)) {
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

  /** Returns the granted TTL of a lease, or undefined if it has ended. */
  async ttlSecondsOf(id: string): Promise<number | undefined> {
    const { expiresAtMs, ttlSeconds } = await this.#stateOf(id);
    return expiresAtMs > 0 ? ttlSeconds : undefined;
  }

  /** Returns the leases that are wanted even without keys. */
  async list(): Promise<string[]> {
    if (!this.#mayList || this.#context.prefix) return [];
    try {
      const { leases = [] } = await this.#gateway.call<{ leases?: { ID: string }[] }>(
        "lease/leases",
        {},
      );
      return leases.map(({ ID }) => ID);
    } catch (error) {
      if (!(error instanceof CliError) || error.code !== "source_denied") throw error;
      this.#mayList = false;
      this.#context.log(
        "etcd does not let this user list leases, so those without keys are not copied",
      );
      return [];
    }
  }

  /** Returns the expiry of each lease, and its ID in the cluster if it has a copy. */
  async #copy(
    etcdIds: readonly string[],
  ): Promise<Map<string, { id?: string; expiresAtMs: number }>> {
    const { leases, follow } = this.#context;
    const found = new Map<string, { id?: string; expiresAtMs: number }>();
    for (const group of batchesOf([...new Set(etcdIds)], requestCountMax)) {
      await Promise.all(group.map(async (etcdId) => {
        const state = await this.#stateOf(etcdId);
        const { expiresAtMs } = state;
        // A snapshot has all keys of a lease or none, even if the lease ends between two pages.
        const ttlSeconds = expiresAtMs > 0
          ? state.ttlSeconds
          : follow
          ? undefined
          : this.#offered.get(etcdId);
        if (leases === undefined || ttlSeconds === undefined) {
          found.set(etcdId, { expiresAtMs });
          return;
        }
        this.#offered.set(etcdId, ttlSeconds);
        found.set(etcdId, { id: await leases.hold(etcdId, ttlSeconds), expiresAtMs });
      }));
    }
    return found;
  }

  async #stateOf(id: string): Promise<LeaseState> {
    const lease = await this.#gateway.call<{ TTL?: string; grantedTTL?: string }>(
      "lease/timetolive",
      { ID: id },
    );
    const ttlSeconds = Number(lease.grantedTTL ?? 0);
    // During an election, etcd reports a practically infinite remaining time.
    const seconds = Math.min(Number(lease.TTL ?? 0), ttlSeconds);
    const graceMs = this.#context.follow ? followGraceMs : resolutionMs;
    return { expiresAtMs: seconds < 0 ? 0 : Date.now() + 1_000 * seconds + graceMs, ttlSeconds };
  }
}

function nextCheckMs(expiresAtMs: number): number {
  return Date.now() + (expiresAtMs - followGraceMs - Date.now()) / 3;
}

function entryOf({ key, value = "" }: EtcdPair, expiresAtMs: number | undefined): ImportEntry {
  return { key: Uint8Array.fromBase64(key), value: Uint8Array.fromBase64(value), expiresAtMs };
}
