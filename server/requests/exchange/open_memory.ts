/**
 * The memory of what stays open: watches, waiting requests, streams, cursor pins and etcd connections.
 *
 * Most of it belongs to the runtime, and depends on the protocol and on TLS. So the pools `open` and `stream_chunks`
 * have no fixed size: they may use what the process has left, by its resident size. If the node later needs that memory
 * for data or requests, it ends some watches and waits, whose clients reconnect.
 *
 * @module
 */
import { type Clock, Reservation } from "../../../storage/env/mod.ts";
import type { MemoryGuard } from "../admission/memory_guard.ts";
import { RequestError } from "../../formats/errors.ts";
import type { MemoryPools } from "./memory_pools.ts";
import type { Timeouts } from "./timeouts.ts";

/** Resident bytes, measured over HTTP/1.1. A request pays for its connection, and for each of its watches. */
export const openSizes = {
  /** The runtime allocates a queue of 32 KiB for every streamed response. */
  stream: 52 * 1_024,
  wait: 28 * 1_024,
  watch: 4 * 1_024,
  cursor: 4 * 1_024,
  etcdConnection: 32 * 1_024,
} as const;

/** Stands for the tenant of an etcd connection, which is unknown. */
export const connectionOwner = "etcd connections";

/** A tenant with less than this part of the pool is admitted beyond its capacity, and is displaced last. */
const minorRatio = 1 / 16;
/** The allocator keeps freed memory for about this long, and reuses it without growing. */
const reuseMs = 120_000;

/** What the accounting needs of its thread. */
export interface OpenMemoryParts {
  readonly clock: Pick<Clock, "monotonicMs">;
  readonly guard: MemoryGuard;
  readonly pools: Pick<MemoryPools, "open" | "stream_chunks">;
  readonly timeouts: Pick<Timeouts, "displace">;
}

/** Returns the error for a request that is refused or displaced. */
export function openMemoryShortage(kind: "streams" | "watches"): RequestError {
  const message = `Cannot serve the request: the node's memory limit allows no more ${kind}`;
  return new RequestError("overloaded", message);
}

/** One thread's access to the pool `open`, which all threads share. */
export class OpenMemory {
  readonly #parts: OpenMemoryParts;
  #peakBytes = 0;
  #peakAtMs = -Infinity;

  constructor(parts: OpenMemoryParts) {
    this.#parts = parts;
  }

  /** Tells whether a tenant may open more. @param isScarce Set if a low count limit also applies. */
  hasRoom(tenant: string, sizeBytes: number, isScarce = false): boolean {
    const { clock, guard, pools: { open, stream_chunks: chunks } } = this.#parts;
    const totalBytes = open.usedBytes + sizeBytes;
    if (totalBytes <= open.capacityBytes) return true;
    const { poolBytesMax, resident } = guard.plan;
    const nowMs = clock.monotonicMs();
    const projectedBytes = guard.projectedBytes(nowMs, open.usedBytes + chunks.usedBytes);
    const isPreferred = isScarce || this.#isMinor(tenant);
    if (totalBytes <= poolBytesMax.open && projectedBytes + sizeBytes <= resident.stop) return true;
    if (isPreferred && projectedBytes + sizeBytes <= resident.displace) return true;
    // Clients that reconnect take the memory that they have just freed.
    return nowMs - this.#peakAtMs < reuseMs && totalBytes <= this.#peakBytes &&
      guard.residentBytes(nowMs) < resident.displace;
  }

  /** Counts memory until the returned function is called. */
  charge(tenant: string, sizeBytes: number): () => void {
    const { clock, pools: { open } } = this.#parts;
    const reservation = new Reservation(open, tenant);
    reservation.resize(sizeBytes);
    return () => {
      const nowMs = clock.monotonicMs();
      if (open.usedBytes >= this.#peakBytes || nowMs - this.#peakAtMs >= reuseMs) {
        this.#peakBytes = open.usedBytes;
        this.#peakAtMs = nowMs;
      }
      reservation.resize(0);
    };
  }

  /** Ends some of this thread's watches and waits if the process is about to stop serving. Called every second. */
  relieve(): void {
    const { clock, guard, pools: { open }, timeouts } = this.#parts;
    const { poolBytesMax, resident } = guard.plan;
    const borrowedBytes = open.usedBytes - poolBytesMax.open;
    if (borrowedBytes <= 0) return;
    const residentBytes = guard.residentBytes(clock.monotonicMs());
    if (residentBytes < resident.displace) return;
    // Once no request can start, there is no time to find out how much is enough.
    const excessBytes = residentBytes < resident.stop ? residentBytes - resident.open : Infinity;
    const ratio = Math.min(borrowedBytes, excessBytes) / open.usedBytes;
    timeouts.displace(ratio, (tenant) => open.reserved.usedBy(tenant));
    this.#peakAtMs = -Infinity;
  }

  #isMinor(tenant: string): boolean {
    const { reserved } = this.#parts.pools.open;
    return reserved.usedBy(tenant) < minorRatio * reserved.used;
  }
}
