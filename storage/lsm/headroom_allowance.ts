/**
 * Limits the disk headroom that rewrites may use.
 *
 * A rewrite stores again what is already stored: a queue moves an item, or a holder renews a lock. It must run on a
 * full disk, but leaves an old version behind until VACUUM, so rewrites alone could consume all the headroom.
 *
 * | This node                                | Rewrites may use                                                 |
 * | ---------------------------------------- | ---------------------------------------------------------------- |
 * | has more than the floor of the headroom  | the space above the floor                                        |
 * | has less, or cannot extend its log       | a fraction of a log segment, again once that space has come back |
 * | has no shortage, but its peers have      | a quarter of the working space per period                        |
 *
 * Each kind has its own floor and allowance, so that a busy queue does not cost a holder its lock.
 *
 * @module
 */
import type { Clock } from "../env/mod.ts";

/** `move` is a state change of a queue item. `renewal` extends the TTL of a small value. */
export type RewriteKind = "move" | "renewal";

/** A write that may use a part of the headroom. */
export interface Rewrite {
  readonly kind: RewriteKind;
  readonly sizeBytes: number;
}

/** The disk of a node when a rewrite arrives. */
export interface DiskSpace {
  /** Free space less the unflushed data. It may be negative, and is `Infinity` if unknown. */
  readonly availableBytes: number;
  /** The working space that ordinary writes must leave available. */
  readonly workingBytes: number;
  /** The working space is just one copy of the data, and has no part for the log. */
  readonly isCapped: boolean;
  /** This node lacks the headroom for ordinary writes. */
  readonly hasShortage: boolean;
  /** The log is in the second half of its last segment, and cannot create another. */
  readonly isLogShort: boolean;
  /** The space that further appends will soon make the log allocate. */
  readonly logGrowthBytes: number;
}

/** Bytes that one kind of rewrite has used since a time. */
interface Account {
  readonly sinceMs: number;
  readonly availableBytes: number;
  usedBytes: number;
}

/** The floor as a fraction of the working space, and the allowance below it as a fraction of a log segment. */
const limits: Readonly<Record<RewriteKind, { floorFraction: number; segmentFraction: number }>> = {
  move: { floorFraction: 1 / 2, segmentFraction: 1 / 8 },
  renewal: { floorFraction: 1 / 4, segmentFraction: 1 / 16 },
};

/** An estimate of the log framing, change record and index entries of one command. */
const overheadBytes = 256;
/** Admitted bytes count as used for this long, because the free space reflects them only once they are applied. */
const pendingMs = 1_000;
/** The free space of peers is unknown. After the default retention period, VACUUM can reclaim one allowance. */
const peerPeriodMs = 600_000;
const peerFraction = 1 / 4;

/** Accounts for the rewrites of one data thread while ordinary writes are refused. */
export class HeadroomAllowance {
  readonly #clock: Pick<Clock, "monotonicMs">;
  readonly #segmentSizeBytes: number;
  readonly #belowFloor = new Map<RewriteKind, Account>();
  readonly #ofPeers = new Map<RewriteKind, Account>();
  #pendingSinceMs = -Infinity;
  #pendingBytes = 0;

  constructor(clock: Pick<Clock, "monotonicMs">, segmentSizeBytes: number) {
    this.#clock = clock;
    this.#segmentSizeBytes = segmentSizeBytes;
  }

  /** Returns whether a rewrite may run, and if so, counts it. */
  take({ kind, sizeBytes }: Rewrite, space: DiskSpace): boolean {
    const { availableBytes, workingBytes, isLogShort } = space;
    const { floorFraction, segmentFraction } = limits[kind];
    const nowMs = this.#clock.monotonicMs();
    const costBytes = sizeBytes + overheadBytes;
    const fresh: Account = { sinceMs: nowMs, availableBytes, usedBytes: 0 };
    const allowanceBytes = segmentFraction * this.#segmentSizeBytes;
    if (nowMs - this.#pendingSinceMs >= pendingMs) {
      this.#pendingSinceMs = nowMs;
      this.#pendingBytes = 0;
    }

    if (!isLogShort && !space.hasShortage) {
      this.#belowFloor.clear();
      let account = this.#ofPeers.get(kind) ?? fresh;
      if (nowMs - account.sinceMs >= peerPeriodMs) account = fresh;
      this.#ofPeers.set(kind, account);
      return charge(account, costBytes, Math.max(allowanceBytes, peerFraction * workingBytes));
    }

    // Renewals fill a segment no faster than deletes do.
    const growthBytes = kind === "move" ? space.logGrowthBytes : 0;
    const leftBytes = availableBytes - growthBytes - this.#pendingBytes - costBytes;
    // VACUUM may have to copy all live data. An acknowledged move shrinks that by what it uses; a segment does not.
    const floorBytes = growthBytes > 0 && space.isCapped
      ? workingBytes
      : floorFraction * workingBytes;
    if (!isLogShort && leftBytes >= floorBytes) {
      this.#belowFloor.delete(kind);
      this.#pendingBytes += costBytes;
      return true;
    }

    let account = this.#belowFloor.get(kind) ?? fresh;
    // Some of the space never comes back. The reference does not fall, so these losses cannot add up.
    const hasRecovered = !isLogShort && nowMs - account.sinceMs >= pendingMs &&
      availableBytes >= account.availableBytes - allowanceBytes / 4;
    if (hasRecovered && account.usedBytes + costBytes > allowanceBytes) {
      account = { ...fresh, availableBytes: Math.max(availableBytes, account.availableBytes) };
    }
    this.#belowFloor.set(kind, account);
    return charge(account, costBytes, allowanceBytes);
  }
}

function charge(account: Account, costBytes: number, allowanceBytes: number): boolean {
  if (account.usedBytes + costBytes > allowanceBytes) return false;
  account.usedBytes += costBytes;
  return true;
}
