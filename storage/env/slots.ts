/**
 * Count limits that tenants share: requests, streams, watches, cursor pins and leases.
 *
 * Any tenant may fill the limit, so an idle one costs the others nothing. A slot cannot be taken back, so a tenant that
 * arrives later uses a reserve of half the limit, in which it may hold as much as is still free. Beside one tenant
 * at the limit, the second thus gets a quarter of the limit, and the third an eighth. While the reserve is in use, the
 * largest tenant cannot replace the slots that it frees, so busy tenants converge to equal shares.
 *
 * Memory cannot exceed its limit, and does not use this rule.
 *
 * @module
 */
import { type OtherThreads, Shares } from "./shares.ts";

/** The state of a limit, as one tenant sees it. */
export interface SlotUse {
  readonly limit: number;
  /** Slots of all tenants. */
  readonly usedCount: number;
  readonly ownCount: number;
}

/** Returns the most slots that all tenants together can hold. */
export function limitWithReserve(limit: number): number {
  return Math.ceil(1.5 * limit);
}

/** Tells whether the reserve has room for a tenant's slots, as if it took them one by one. */
export function fitsReserve({ limit, usedCount, ownCount }: SlotUse, count = 1): boolean {
  const freeBeforeLast = limitWithReserve(limit) - usedCount - (count - 1);
  return ownCount + count <= freeBeforeLast;
}

/** One count limit. */
export class Slots extends Shares {
  readonly #limit: number;
  readonly #isShared: () => boolean;

  /** @param isShared Tells whether there are several tenants. Otherwise there is no reserve. */
  constructor(limit: number, isShared: () => boolean, others?: OtherThreads) {
    super(limit, isShared, others);
    this.#limit = limit;
    this.#isShared = isShared;
  }

  override hasRoom(tenant: string, count = 1): boolean {
    const limit = this.#limit;
    const usedCount = this.used;
    if (usedCount + count <= limit) return true;
    return this.#isShared() &&
      fitsReserve({ limit, usedCount, ownCount: this.usedBy(tenant) }, count);
  }
}
