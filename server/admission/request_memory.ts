/**
 * Divides the memory that large requests need while they are parsed, replicated and applied.
 *
 * `memory_guard.ts` reacts to memory that is already in use, and that affects every client. One body can
 * grow faster than that. So a large request reserves an estimate first, and is refused if that does not fit.
 *
 * @module
 */
import { RequestError } from "../wire/errors.ts";
import { batchSizeBytesMax } from "../wire/limits.ts";
import { type Heap, ownHeap } from "./garbage_bound.ts";
import { memoryPlan } from "./memory_plan.ts";

const mebibyte = 1_048_576;
/** Smaller requests reserve nothing: admission control bounds their number. */
const unreservedBytesMax = 16 * mebibyte;
/** Admission control sees only the size of a body, so a request with more parsed elements reserves in any case. */
const unreservedHeapBytesMax = 2 * mebibyte;
/** Bodies that need no scan take at most this many times their size, if 16 are parsed at once. */
const unscannedExpansion = 16 * 128;
const unscannedBytesMin = 32_768;
/** Resident size, as a part of the limit, that a large request may be expected to reach. */
const residentRatioMax = 0.88;
/** V8 may enlarge its young generation during a large request. */
const heapGrowthBytes = 16 * mebibyte;
/** Within this time, `memory_trim.ts` has returned all that it can. */
const shortageMsMax = 90_000;
/** No token has this name. */
const connectionsTenant = "(connections)";

/** Peak memory for each byte of a body. */
export const bodyExpansions = {
  /** Its values are decoded, encoded into commands, logged and stored. */
  stored: 8,
  /** It is forwarded, or consumed in bounded parts. */
  passed: 2,
} as const;

/** A supply that all threads share, by tenant. */
export interface MemorySupply {
  readonly used: number;
  usedBy(tenant: string): number;
  hasRoom(tenant: string, amount: number): boolean;
  take(tenant: string, amount: number): void;
  give(tenant: string, amount: number): void;
}

/** A request that reserves memory. */
export interface MemoryUser {
  readonly caller: { readonly tenant: string };
  /** Set by {@linkcode RequestMemory} alone. */
  workingSizeBytes: number;
}

/** The memory for the large requests of a node. */
export class RequestMemory {
  /** Memory for all of them together. */
  readonly budgetBytes: number;
  /** Size of the largest body that may be parsed without an estimate of its elements. */
  readonly unscannedBytesMax: number;
  readonly #limitBytes: number;
  readonly #supply: MemorySupply;
  readonly #heap: Heap;
  /** Memory that has become garbage since the last collection. */
  #releasedBytes = 0;
  /** The current series of refusals by `checkResident`, and the lowest resident size during it. */
  readonly #shortage = { sinceMs: 0, lastMs: -Infinity, lowestBytes: 0 };

  constructor(
    memoryLimitBytes: number,
    supplyOf: (sizeBytes: number) => MemorySupply,
    heap: Heap = ownHeap,
  ) {
    this.#limitBytes = memoryLimitBytes;
    this.#heap = heap;
    this.budgetBytes = memoryPlan(memoryLimitBytes).requestBytes;
    this.unscannedBytesMax = Math.max(unscannedBytesMin, this.budgetBytes / unscannedExpansion);
    this.#supply = supplyOf(this.budgetBytes);
  }

  /** Returns the size of the largest body that fits while no other large request runs. */
  bodySizeBytesMax(expansion: number): number {
    return Math.floor(this.budgetBytes / expansion);
  }

  /**
   * Raises the reservation of a request. `release` must follow.
   *
   * @param bodyBytes Memory for the body so far, and for its copies.
   * @param heapBytes Memory for its parsed elements.
   * @throws {RequestError} `request_too_large` if it can never fit, `overloaded` if it does not fit now.
   */
  reserve(user: MemoryUser, bodyBytes: number, heapBytes = 0): void {
    if (bodyBytes <= unreservedBytesMax && heapBytes <= unreservedHeapBytesMax) return;
    const totalBytes = bodyBytes + heapBytes;
    if (totalBytes > this.budgetBytes) {
      throw new RequestError(
        "request_too_large",
        "Cannot accept the body: its elements do not fit within this node's memory limit; " +
          "split the request, or raise the limit",
      );
    }
    if (!this.tryReserve(user, totalBytes)) throw overloaded();
  }

  /** Raises a reservation of any size. If that does not fit now, ends it and returns false. */
  tryReserve(user: MemoryUser, totalBytes: number): boolean {
    const addedBytes = totalBytes - user.workingSizeBytes;
    if (addedBytes <= 0) return true;
    const supply = this.#supply;
    const { tenant } = user.caller;
    // A tenant's share is half of what is free. Its only request may take more, or retrying would never help.
    const fits = supply.usedBy(tenant) === user.workingSizeBytes
      ? supply.used + addedBytes <= this.budgetBytes
      : supply.hasRoom(tenant, addedBytes);
    if (!fits) {
      // At once: bodies that arrive side by side would otherwise all be refused in the same turn.
      this.release(user);
      return false;
    }
    supply.take(tenant, addedBytes);
    user.workingSizeBytes = totalBytes;
    return true;
  }

  /**
   * Checks a reservation against the resident size, before the body is parsed. The budget assumes a typical process.
   *
   * @throws {RequestError} `overloaded`; `request_too_large` once retrying has proved useless.
   */
  checkResident({ workingSizeBytes }: MemoryUser, nowMs: number): void {
    if (workingSizeBytes <= unreservedBytesMax) return;
    const { rss } = this.#heap.usage();
    const boundBytes = residentBytesMax(this.#limitBytes, workingSizeBytes);
    const shortage = this.#shortage;
    shortage.lowestBytes = Math.min(shortage.lowestBytes, rss);
    if (rss <= boundBytes) return;
    if (this.#supply.used - this.#supply.usedBy(connectionsTenant) > workingSizeBytes) {
      throw overloaded();
    }
    if (shortage.lowestBytes <= boundBytes || nowMs - shortage.lastMs >= shortageMsMax) {
      shortage.sinceMs = nowMs;
      shortage.lowestBytes = rss;
    }
    shortage.lastMs = nowMs;
    if (nowMs - shortage.sinceMs < shortageMsMax) {
      throw new RequestError(
        "overloaded",
        "The node is too near its memory limit for a body of that size; retry later, or split the request",
      );
    }
    // The memory is in use for good. Clients retry `overloaded` without limit, but split a body that is too large.
    throw new RequestError(
      "request_too_large",
      "Cannot accept the body: this node stays too near its memory limit for one of that size; " +
        "split the request, or raise the limit",
    );
  }

  /** Counts a change in the memory of connections, which requests then cannot reserve. */
  countConnections(addedBytes: number): void {
    if (addedBytes > 0) return this.#supply.take(connectionsTenant, addedBytes);
    this.#supply.give(connectionsTenant, -addedBytes);
    this.collectAfter(-addedBytes * bodyExpansions.passed);
  }

  /** Ends the reservation of a request, if it has one. */
  release(user: MemoryUser): void {
    if (user.workingSizeBytes === 0) return;
    this.#supply.give(user.caller.tenant, user.workingSizeBytes);
    this.collectAfter(user.workingSizeBytes);
    user.workingSizeBytes = 0;
  }

  /** Counts memory that has become garbage, and starts a collection once there is enough. */
  collectAfter(releasedBytes: number): void {
    this.#releasedBytes += releasedBytes;
    if (this.#releasedBytes < this.budgetBytes / 4) return;
    this.#releasedBytes = 0;
    // The next request counts on this memory, which V8 might not free until much later.
    if (this.#heap.usage().rss >= this.#limitBytes / 2) this.#heap.startCollection();
  }
}

/** Returns the resident size up to which a node accepts its largest body. */
export function acceptingBytesMax(limitBytes: number): number {
  const { stored } = bodyExpansions;
  const bodyBytes = Math.min(batchSizeBytesMax, memoryPlan(limitBytes).requestBytes / stored);
  return residentBytesMax(limitBytes, stored * bodyBytes) - bodyBytes;
}

function residentBytesMax(limitBytes: number, workingSizeBytes: number): number {
  // The body is resident already, and some freed memory is reused.
  return residentRatioMax * limitBytes - workingSizeBytes / 2 - heapGrowthBytes;
}

function overloaded(): RequestError {
  return new RequestError("overloaded", "Too many large requests are in flight; retry later");
}
