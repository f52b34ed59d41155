/**
 * The leases of the in-memory database.
 *
 * @module
 */
import { parseDuration } from "../core/time.ts";
import { inOrder } from "../core/wire.ts";
import { byTime, type Change } from "./memory_state.ts";
import { SortedMap } from "./sorted_map.ts";

type Fields = Readonly<Record<string, unknown>>;

/** What leases need of the database. */
export interface LeaseStore {
  /** Deletes keys in one commit. */
  remove(keys: readonly string[]): void;
  refusal(status: number, code: string, detail: string): Error;
}

interface LiveLease {
  readonly id: string;
  readonly ttlMs: number;
  readonly grantedAt: string;
  readonly keys: Set<string>;
  endsAt: number;
}

/** The server's limits. */
const ttlMsMin = 1_000;
const ttlMsMax = 86_400_000;

/** The live leases. An attached value has the field `lease`. */
export class MemoryLeases {
  readonly #store: LeaseStore;
  readonly #leases = new Map<string, LiveLease>();
  #byEnd = new SortedMap<LiveLease>();

  constructor(store: LeaseStore) {
    this.#store = store;
  }

  /** Infinity if there is no lease. */
  get nextExpiryMs(): number {
    return this.#byEnd.at(0)?.[1].endsAt ?? Infinity;
  }

  /** Follows the keys that a commit attaches and detaches. */
  noteCommit(changes: readonly Change[]): void {
    for (const [key, after, before] of changes) {
      if (before?.lease) this.#leases.get(before.lease)?.keys.delete(key);
      if (typeof after !== "string" && after.lease) this.#leases.get(after.lease)?.keys.add(key);
    }
  }

  /** Answers a request such as `PUT /v1/leases/ID`. @returns Undefined for any other route. */
  answer(route: string, body: string): Fields | undefined {
    if (route === "POST /v1/leases") return this.#grant(JSON.parse(body).ttl);
    const [, method, id] = /^(PUT|GET|DELETE) \/v1\/leases\/(.+)/.exec(route) ?? [];
    if (!id) return undefined;
    const lease = this.#find(id);
    const { ttlMs, grantedAt, endsAt } = lease;
    if (method === "GET") {
      const keys = this.#keysOf(lease);
      return { id, ttlMs, token: "", grantedAt, remainingMs: endsAt - Date.now(), keys };
    }
    if (method === "PUT") this.#renew(lease);
    else this.#end(lease);
    return method === "PUT" ? { id, ttlMs } : { id, revoked: true };
  }

  /** @throws {AnkyloError} if the lease does not exist. */
  require(id: string): void {
    this.#find(id);
  }

  isLive(id: string): boolean {
    return this.#leases.has(id);
  }

  /** Ends the leases whose time is over. */
  expire(): void {
    while (this.nextExpiryMs <= Date.now()) this.#end(this.#byEnd.values(0, 1)[0]);
  }

  #grant(ttl: unknown): Fields {
    const ttlMs = parseDuration(String(ttl));
    if (!(ttlMs >= ttlMsMin && ttlMs <= ttlMsMax)) {
      throw this.#store.refusal(400, "invalid_request", "Cannot read ttl: use 1s to 1d");
    }
    const id = crypto.randomUUID().replaceAll("-", "").slice(0, 24);
    const grantedAt = new Date().toISOString();
    const lease = { id, ttlMs, grantedAt, keys: new Set<string>(), endsAt: 0 };
    this.#leases.set(id, lease);
    this.#renew(lease);
    return { id, ttlMs };
  }

  #renew(lease: LiveLease): void {
    const others = this.#byEnd.without(byTime(lease.endsAt, lease.id));
    lease.endsAt = Date.now() + lease.ttlMs;
    this.#byEnd = others.with(byTime(lease.endsAt, lease.id), lease);
  }

  #find(id: string): LiveLease {
    const lease = this.#leases.get(id);
    if (lease) return lease;
    throw this.#store.refusal(404, "lease_not_found", "The lease does not exist or has ended");
  }

  #keysOf(lease: LiveLease): string[] {
    return [...lease.keys].sort(inOrder);
  }

  #end(lease: LiveLease): void {
    this.#leases.delete(lease.id);
    this.#byEnd = this.#byEnd.without(byTime(lease.endsAt, lease.id));
    this.#store.remove(this.#keysOf(lease));
  }
}
