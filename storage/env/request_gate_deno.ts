/**
 * Keeps the DNS lookups of outgoing HTTP requests from exhausting the threads that log syncs need.
 *
 * `fetch` does not reveal whether it is looking a name up, and aborting it leaves the lookup running. So a request
 * holds a slot until its lookup has certainly ended: it has a response, it has failed by itself, or a probe has
 * returned. A probe is a lookup of the same name that began later. Probes run only when a request is aborted or has to
 * wait, and requests over open connections continue while DNS is down.
 *
 * @module
 */
import { isIpAddress, type Lookup, systemLookup } from "./lookup_deno.ts";
import { type LookupSlot, LookupSlots } from "./lookup_slots.ts";

interface Host {
  readonly hostname: string;
  readonly port: number;
  /** Requests that may be looking the name up. */
  readonly slots: Set<LookupSlot>;
  /** Those among them that were aborted. */
  readonly aborted: Set<LookupSlot>;
  isProbing: boolean;
}

const nameCountMax = 256;

/** Admits HTTP requests. At most 12 lookups run at once, probes included. */
export class RequestGate {
  readonly #lookup: Lookup;
  readonly #slots = new LookupSlots({ total: { good: 6, unknown: 4, failed: 2 }, perGoodName: 4 });
  readonly #hosts = new Map<string, Host>();
  /** Duration of the latest probe of each name, if it succeeded. */
  readonly #lookupMs = new Map<string, number>();

  constructor(lookup: Lookup = systemLookup) {
    this.#lookup = lookup;
  }

  /** Returns the time to add to a request's timeout, which would otherwise never suffice while DNS is slow. */
  allowanceMs(url: string): number {
    const lookupMs = this.#lookupMs.get(URL.parse(url)?.hostname ?? "") ?? 0;
    // It may wait for another request's lookup before its own.
    return Math.floor(2 * lookupMs);
  }

  /**
   * Calls `send` once a slot is free.
   *
   * @param signal The signal that aborts the request.
   */
  async run<T>(url: string, signal: AbortSignal, send: () => Promise<T>): Promise<T> {
    const { hostname, port, protocol } = new URL(url);
    if (isIpAddress(hostname)) return await send();
    const acquiring = this.#slots.acquire(hostname, signal);
    this.#probeAsNeeded();
    const slot = await acquiring;
    const host = this.#hosts.getOrInsertComputed(hostname, () => ({
      hostname,
      port: Number(port || (protocol === "https:" ? 443 : 80)),
      slots: new Set(),
      aborted: new Set(),
      isProbing: false,
    }));
    host.slots.add(slot);
    this.#probeAsNeeded();
    try {
      const response = await send();
      this.#release(host, slot, "good");
      return response;
    } catch (error) {
      if (signal.aborted && host.slots.has(slot)) {
        host.aborted.add(slot);
        this.#probeAsNeeded();
      } else {
        this.#release(host, slot, signal.aborted ? undefined : "failed");
      }
      throw error;
    }
  }

  #release(host: Host, slot: LookupSlot, outcome?: "good" | "failed"): void {
    host.slots.delete(slot);
    host.aborted.delete(slot);
    slot.release(outcome);
    this.#forgetIfIdle(host);
  }

  #forgetIfIdle(host: Host): void {
    const isIdle = host.slots.size === 0 && !host.isProbing;
    if (isIdle && this.#hosts.get(host.hostname) === host) this.#hosts.delete(host.hostname);
  }

  #probeAsNeeded(): void {
    const hosts = [...this.#hosts.values()];
    let probeCount = hosts.filter(({ isProbing }) => isProbing).length;
    for (const host of hosts) {
      const isNeeded = host.aborted.size > 0 || this.#slots.waitingCount > 0;
      if (!isNeeded || host.isProbing || probeCount >= 6) continue;
      probeCount++;
      this.#probe(host);
    }
  }

  #probe(host: Host): void {
    const { hostname, port } = host;
    const earlier = [...host.slots];
    const startMs = performance.now();
    const finish = (outcome: "good" | "failed"): void => {
      host.isProbing = false;
      this.#lookupMs.delete(hostname);
      if (outcome === "good") this.#lookupMs.set(hostname, performance.now() - startMs);
      const [oldest] = this.#lookupMs.keys();
      if (this.#lookupMs.size > nameCountMax) this.#lookupMs.delete(oldest);
      // A request that has its response meanwhile knows better: it may have used a proxy or an open connection.
      for (const slot of earlier) if (host.slots.has(slot)) this.#release(host, slot, outcome);
      this.#forgetIfIdle(host);
      this.#probeAsNeeded();
    };
    host.isProbing = true;
    this.#lookup(hostname, port).then(() => finish("good"), () => finish("failed"));
  }
}

/** The gate of this thread. Each thread has its own pool for blocking calls. */
export const requestGate: RequestGate = new RequestGate();
