/**
 * The leases of the in-memory database.
 *
 * @module
 */
import { parseDuration } from "../core/time.ts";
import { inOrder } from "../core/wire.ts";

type Fields = Readonly<Record<string, unknown>>;

/** A stored value. */
interface Attachable {
  readonly versionstamp: string;
  readonly lease?: string;
}

/** What leases need of the database. */
export interface LeaseStore {
  readonly values: ReadonlyMap<string, Attachable>;
  /** Deletes keys in one commit. */
  remove(keys: readonly string[]): void;
  refusal(status: number, code: string, detail: string): Error;
}

interface LiveLease {
  readonly id: string;
  readonly ttlMs: number;
  readonly grantedAt: string;
  endsAt: number;
}

/** The server's limits. */
const ttlMsMin = 1_000;
const ttlMsMax = 86_400_000;

/** The live leases. An attached value has the field `lease`. */
export class MemoryLeases {
  readonly #store: LeaseStore;
  readonly #leases = new Map<string, LiveLease>();

  constructor(store: LeaseStore) {
    this.#store = store;
  }

  /** The times at which the leases expire. */
  get ends(): number[] {
    return [...this.#leases.values()].map(({ endsAt }) => endsAt);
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
    if (method === "PUT") lease.endsAt = Date.now() + ttlMs;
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
    for (const lease of this.#leases.values()) if (lease.endsAt <= Date.now()) this.#end(lease);
  }

  #grant(ttl: unknown): Fields {
    const ttlMs = parseDuration(String(ttl));
    if (!(ttlMs >= ttlMsMin && ttlMs <= ttlMsMax)) {
      throw this.#store.refusal(400, "invalid_request", "Cannot read ttl: use 1s to 1d");
    }
    const id = crypto.randomUUID().replaceAll("-", "").slice(0, 24);
    const grantedAt = new Date().toISOString();
    this.#leases.set(id, { id, ttlMs, grantedAt, endsAt: Date.now() + ttlMs });
    return { id, ttlMs };
  }

  #find(id: string): LiveLease {
    const lease = this.#leases.get(id);
    if (lease) return lease;
    throw this.#store.refusal(404, "lease_not_found", "The lease does not exist or has ended");
  }

  #keysOf(lease: LiveLease): string[] {
    return [...this.#store.values].filter(([, value]) => value.lease === lease.id)
      .map(([key]) => key).sort(inOrder);
  }

  #end(lease: LiveLease): void {
    this.#leases.delete(lease.id);
    this.#store.remove(this.#keysOf(lease));
  }
}
