/**
 * Resolves the host names of peers, so that slow or failed DNS neither delays log syncs nor keeps peers apart.
 *
 * Invariants:
 *
 *  1. At most one lookup runs for each name, and 12 in all.
 *  2. A lookup outlives a dial that times out, and its result serves the next dial.
 *  3. The last addresses of a name are used until a lookup returns others. The handshake detects a wrong node.
 *
 * `--allow-net` may cover a name but not its addresses. The runtime must then look it up for each connection.
 * Those lookups take turns, and their timeout grows with the duration of the last one.
 *
 * @module
 */
import type { Socket } from "node:net";
import { type Lookup, LookupSlots, mayConnect, systemLookup } from "../../storage/env/mod.ts";

/** Replacements for the host's resolver and permissions, for tests. */
export interface PeerResolverOptions {
  readonly lookup?: Lookup;
  readonly mayConnect?: typeof mayConnect;
}

/** A host name and a port. */
export interface Endpoint {
  readonly hostname: string;
  readonly port: number;
}

interface Name {
  addresses: readonly string[];
  /** Why the last lookup failed. */
  failure?: string;
  /** Duration of the last lookup, or 0 if it failed. */
  lookupMs: number;
  /** The shared lookup, waiting or running. It never rejects. */
  refresh?: { readonly done: Promise<void>; readonly startMs: number };
}

/** How long after its start a lookup is awaited although earlier addresses are known. */
const refreshMsMax = 200;
const nameCountMax = 1_024;

/** Looks up and remembers the addresses of peers. */
export class PeerResolver {
  readonly #lookup: Lookup;
  readonly #mayConnect: typeof mayConnect;
  readonly #slots = new LookupSlots({
    total: { good: 12, unknown: 10, failed: 6 },
    perGoodName: 1,
  });
  readonly #names = new Map<string, Name>();

  constructor(options: PeerResolverOptions = {}) {
    this.#lookup = options.lookup ?? systemLookup;
    this.#mayConnect = options.mayConnect ?? mayConnect;
  }

  /**
   * Returns the addresses to dial. Without any, the process may connect only through {@linkcode connectByName}.
   *
   * @throws if the name has never been resolved, and this lookup fails or takes too long.
   */
  async addressesOf(target: Endpoint, timeoutMs: number): Promise<readonly string[]> {
    const name = this.#nameOf(target.hostname);
    if (this.#needsName(target)) return [];
    const { done, startMs } = name.refresh ??= {
      done: this.#refresh(name, target),
      startMs: performance.now(),
    };
    const isKnown = name.addresses.length > 0;
    await waitAtMost(done, isKnown ? startMs + refreshMsMax - performance.now() : timeoutMs);
    if (name.addresses.length === 0) throw lookupError(target, name);
    return name.addresses.filter((address) => this.#mayConnect(address, target.port));
  }

  /**
   * Calls `connect` when no other lookup of the name is running, and returns its socket once the name is resolved.
   *
   * @throws if the lookup fails or takes too long.
   */
  async connectByName<S extends Socket>(
    target: Endpoint,
    { timeoutMs, connect }: { readonly timeoutMs: number; connect(): S },
  ): Promise<S> {
    const name = this.#nameOf(target.hostname);
    const limitMs = timeoutMs + 2 * name.lookupMs;
    const late = new AbortController();
    const timer = setTimeout(() => late.abort(lookupError(target, name)), limitMs);
    const slot = await this.#slots.acquire(target.hostname, late.signal)
      .finally(() => clearTimeout(timer));
    const startMs = performance.now();
    let socket: S;
    try {
      socket = connect();
    } catch (error) {
      slot.release();
      throw error;
    }
    return await new Promise((resolve, reject) => {
      let state: "waiting" | "late" | "done" = "waiting";
      const timer = setTimeout(() => {
        state = "late";
        reject(lookupError(target, name));
      }, timeoutMs + 2 * name.lookupMs);
      const finish = (error: Error | null, address?: string): void => {
        if (state === "done") return;
        clearTimeout(timer);
        record(name, error ?? (address === undefined ? name.addresses : [address]), startMs);
        slot.release(error ? "failed" : "good");
        // Not earlier: a destroyed socket does not report the end of its lookup.
        if (error || state === "late") socket.destroy();
        state = "done";
        if (error) reject(lookupError(target, name));
        else resolve(socket);
      };
      socket.once("lookup", finish).on("error", finish).once("connect", () => finish(null));
    });
  }

  /** Returns the longest time that {@linkcode connectByName} adds to a timeout. */
  allowanceMs(target: Endpoint): number {
    const name = this.#names.get(target.hostname);
    return name !== undefined && this.#needsName(target) ? 4 * name.lookupMs : 0;
  }

  /** Returns a remark for the error of a dial that may have used outdated addresses. */
  whyStale(target: Endpoint): string | undefined {
    const name = this.#names.get(target.hostname);
    if (name === undefined || (name.failure ?? name.refresh) === undefined) return undefined;
    return `${lookupError(target, name).message}, so its last known address was used`;
  }

  #needsName({ hostname, port }: Endpoint): boolean {
    const { addresses } = this.#nameOf(hostname);
    return addresses.length === 0
      ? !this.#mayConnect(hostname)
      : !addresses.some((address) => this.#mayConnect(address, port));
  }

  async #refresh(name: Name, { hostname, port }: Endpoint): Promise<void> {
    const slot = await this.#slots.acquire(hostname);
    const startMs = performance.now();
    record(name, await this.#lookup(hostname, port).catch((error: Error) => error), startMs);
    name.refresh = undefined;
    slot.release(name.failure === undefined ? "good" : "failed");
  }

  #nameOf(hostname: string): Name {
    const name = this.#names.get(hostname) ?? { addresses: [], lookupMs: 0 };
    this.#names.delete(hostname);
    this.#names.set(hostname, name);
    const [oldest] = this.#names.keys();
    if (this.#names.size > nameCountMax) this.#names.delete(oldest);
    return name;
  }
}

/** The resolver of this thread. Each thread has its own pool for blocking calls. */
export const peerResolver: PeerResolver = new PeerResolver();

function record(name: Name, result: readonly string[] | Error, startMs: number): void {
  const hasFailed = result instanceof Error;
  name.failure = hasFailed ? result.message : undefined;
  name.lookupMs = hasFailed ? 0 : performance.now() - startMs;
  if (!hasFailed) name.addresses = result;
}

function lookupError({ hostname }: Endpoint, { failure }: Name): Error {
  const found = failure === undefined ? "has not finished" : `failed (${failure})`;
  return new Error(`the DNS lookup of ${hostname} ${found}`);
}

async function waitAtMost(done: Promise<void>, durationMs: number): Promise<void> {
  if (durationMs <= 0) return;
  let timer: ReturnType<typeof setTimeout> | undefined;
  await Promise.race([done, new Promise((resolve) => timer = setTimeout(resolve, durationMs))]);
  clearTimeout(timer);
}
