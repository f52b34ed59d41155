/**
 * Keeps the DNS lookups of outgoing HTTP requests from exhausting the threads that log syncs need.
 *
 * `fetch` does not reveal whether it is looking a name up, and aborting it leaves the lookup running. So a request
 * holds a slot until it has a response, it has failed by itself, or a probe has returned. A probe is a lookup of the
 * same name that began later. It can overtake lookups that began just before it, which then briefly go uncounted.
 *
 * A response may not suffice for an overlapping request, which is one that starts while another to the same name is
 * active. If no connection is idle, `fetch` starts a lookup, but takes the first connection that becomes free and
 * leaves the lookup running. So overlapping requests have a further limit, and count toward it until a probe returns.
 * While DNS hangs, requests therefore continue over open connections, at worst one at a time for each name.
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
  /** Overlapping requests, active or not, for which no probe has returned. */
  readonly overlaps: Set<LookupSlot>;
  /** Requests that may be using a connection, with or without a slot. */
  activeCount: number;
  endedCount: number;
  isProbing: boolean;
}

const nameCountMax = 256;
const overlapsPerNameMax = 6;
const overlapsMax = 8;
const probesMax = 5;

/** Admits HTTP requests. Slots, overlaps and probes allow 19 lookups. Peers may use 12 more of the 32 threads. */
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
   * @param send Must also read the response's body, because the connection is busy until then.
   */
  async run<T>(url: string, signal: AbortSignal, send: () => Promise<T>): Promise<T> {
    const { hostname, port, protocol } = new URL(url);
    if (isIpAddress(hostname)) return await send();
    const portNumber = Number(port || (protocol === "https:" ? 443 : 80));
    const acquiring = this.#slots.acquire(
      hostname,
      signal,
      (slot) => this.#admit(slot, this.#hostOf(hostname, portNumber)),
    );
    if (this.#slots.waitingCount > 0) this.#probeAsNeeded();
    const slot = await acquiring;
    const host = this.#hostOf(hostname, portNumber);
    host.slots.add(slot);
    const { endedCount } = host;
    this.#probeSoon();
    try {
      const response = await send();
      // No connection became free meanwhile, so it found an idle one or completed its lookup.
      if (host.endedCount === endedCount) host.overlaps.delete(slot);
      host.activeCount--;
      host.endedCount++;
      this.#release(host, slot, "good");
      return response;
    } catch (error) {
      host.activeCount--;
      host.endedCount++;
      if (signal.aborted && host.slots.has(slot)) {
        host.aborted.add(slot);
        this.#slots.grant();
        this.#probeAsNeeded();
      } else {
        this.#release(host, slot, signal.aborted ? undefined : "failed");
      }
      throw error;
    }
  }

  #hostOf(hostname: string, port: number): Host {
    return this.#hosts.getOrInsertComputed(hostname, () => ({
      hostname,
      port,
      slots: new Set(),
      aborted: new Set(),
      overlaps: new Set(),
      activeCount: 0,
      endedCount: 0,
      isProbing: false,
    }));
  }

  /** Counts a request as active, unless it would exceed a limit on overlaps. */
  #admit(slot: LookupSlot, host: Host): boolean {
    if (host.activeCount > 0) {
      const total = [...this.#hosts.values()].reduce((sum, { overlaps }) => sum + overlaps.size, 0);
      if (host.overlaps.size >= overlapsPerNameMax || total >= overlapsMax) return false;
      host.overlaps.add(slot);
    }
    host.activeCount++;
    return true;
  }

  #release(host: Host, slot: LookupSlot, outcome?: "good" | "failed"): void {
    host.slots.delete(slot);
    host.aborted.delete(slot);
    slot.release(outcome);
    this.#forgetIfIdle(host);
  }

  #forgetIfIdle(host: Host): void {
    const isIdle = host.activeCount === 0 && !mayBeLookingUp(host) && !host.isProbing;
    if (isIdle && this.#hosts.get(host.hostname) === host) this.#hosts.delete(host.hostname);
  }

  /** Lets the requests that were just admitted start first. */
  #probeSoon(): void {
    queueMicrotask(() => this.#probeAsNeeded());
  }

  #probeAsNeeded(): void {
    const hosts = [...this.#hosts.values()];
    let probeCount = hosts.filter(({ isProbing }) => isProbing).length;
    for (const host of hosts) {
      // At half the limit, so that a quick probe returns before a request has to wait.
      const isNeeded = host.overlaps.size >= overlapsPerNameMax / 2 || host.aborted.size > 0 ||
        this.#slots.waitingCount > 0;
      if (!isNeeded || !mayBeLookingUp(host) || host.isProbing || probeCount >= probesMax) continue;
      probeCount++;
      this.#probe(host);
    }
  }

  #probe(host: Host): void {
    const { hostname, port } = host;
    const earlier = [...host.slots];
    const earlierOverlaps = [...host.overlaps];
    const startMs = performance.now();
    const finish = (outcome: "good" | "failed"): void => {
      host.isProbing = false;
      this.#lookupMs.delete(hostname);
      if (outcome === "good") this.#lookupMs.set(hostname, performance.now() - startMs);
      const [oldest] = this.#lookupMs.keys();
      if (this.#lookupMs.size > nameCountMax) this.#lookupMs.delete(oldest);
      for (const slot of earlierOverlaps) host.overlaps.delete(slot);
      // A request that has its response meanwhile knows better: it may have used a proxy or an open connection.
      for (const slot of earlier) if (host.slots.has(slot)) this.#release(host, slot, outcome);
      this.#slots.grant();
      this.#forgetIfIdle(host);
      this.#probeSoon();
    };
    host.isProbing = true;
    // Names take turns if there are too few probes for all.
    this.#hosts.delete(hostname);
    this.#hosts.set(hostname, host);
    this.#lookup(hostname, port).then(() => finish("good"), () => finish("failed"));
  }
}

/** The gate of this thread. Each thread has its own pool for blocking calls. */
export const requestGate: RequestGate = new RequestGate();

function mayBeLookingUp({ slots, overlaps }: Host): boolean {
  return slots.size > 0 || overlaps.size > 0;
}
