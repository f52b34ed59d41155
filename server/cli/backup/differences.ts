/**
 * Compares the keys of a prefix at a recovery target with its present keys, for a live restore.
 *
 * @module
 */
import { latin1Bytes } from "../../../storage/env/mod.ts";
import type { JobCopy } from "../../queues/formats/job_copy.ts";
import type { EncodedValue, JobWrites } from "../support/job_copier.ts";
import { isLockEntry } from "../support/lock_entry.ts";
import type { ExactEntry } from "./exact_entries.ts";

/** Ways in which a key now is not what it was. */
export type ChangeKind = "deleted" | "changed" | "new" | "expired";

/** A key that is not what it was. On one line of the file. */
export interface Difference {
  readonly kind: ChangeKind;
  readonly keyBase64: string;
  /** Versionstamps of the value then and now; null for none. */
  readonly then: string | null;
  readonly now: string | null;
  /** The value then; absent if the key had none. */
  readonly value?: { readonly valueBase64: string; readonly contentType: string };
  /** The version at which the value expires, or does again. */
  readonly expiresAt?: number;
  /** Set if the key is left as it is. */
  readonly skipped?: SkipReason;
  /** Set if the value then was a held lock. */
  readonly wasLock?: boolean;
  /** The value now. It is not kept in the file. */
  readonly present?: EncodedValue;
  /** Set for the item of a job until `JobRestore` has decided about it. */
  readonly job?: JobCopy;
  /** Set for the item of a job that is written or deleted. */
  readonly writes?: JobWrites;
}

/**
 * Why a key that differs is left as it is:
 *
 * - `leased`: it was or is attached to a lease. It belongs to the holder, and a restored copy would stay forever.
 * - `locked`: it is a held lock. An earlier expiry would admit a second holder before the present one notices.
 * - `extended`: it has the same value, and only expires later.
 * - `received`: a change that came over a link may include writes from before the target.
 * - `existingJobs`: its queue still has that job, under this key or another.
 * - `runningJobs`: it is a new job, but a worker has it.
 * - `undecidedJobs`: it is a job that may have moved here from a part of its queue that is not compared.
 */
export type SkipReason = typeof skipReasons[number];

export const skipReasons = [
  "leased",
  "locked",
  "extended",
  "received",
  "existingJobs",
  "runningJobs",
  "undecidedJobs",
] as const;

/** A value that was brought back lives a moment longer than it did. */
const lifeMicrosMin = 60_000_000;
/** Above every key, which has one character a byte. */
const behindAll = "\u0100";

/** Yields the differences of two sides that come in the order of their keys. */
export async function* differences(
  then: AsyncIterator<ExactEntry, void>,
  openNow: () => AsyncIterator<ExactEntry, void>,
  { prefix, target, to, renews, onKey }: {
    readonly prefix: string;
    readonly target: string;
    readonly to: number;
    readonly renews: boolean;
    onKey?(): void;
  },
): AsyncGenerator<Difference, void, undefined> {
  const nowVersion = Date.now() * 1_000;
  const next = async <Entry>(side: AsyncIterator<Entry, void>) => {
    const { done, value } = await side.next();
    return done === true ? undefined : value;
  };
  // The archive is read first: a node closes a stream that nobody reads.
  let old = await next(then);
  const now = openNow();
  let current = await next(now);
  for (;;) {
    const oldKey = old === undefined ? behindAll : target + old.key.slice(prefix.length);
    const currentKey = current?.key ?? behindAll;
    const key = oldKey < currentKey ? oldKey : currentKey;
    if (key === behindAll) return;
    onKey?.();
    const isOld = key === oldKey;
    const isCurrent = key === currentKey;
    const found = compared(isOld ? old : undefined, isCurrent ? current : undefined, nowVersion);
    if (found !== undefined) {
      const keyBase64 = latin1Bytes(key).toBase64();
      const { expiresAt } = found;
      const isRenewed = renews && expiresAt !== undefined;
      yield { ...found, keyBase64, expiresAt: isRenewed ? nowVersion + expiresAt - to : expiresAt };
    }
    if (isOld) old = await next(then);
    if (isCurrent) current = await next(now);
  }
}

/** Returns the difference of a key; undefined if it has the same value, for as long as then. */
function compared(
  old: ExactEntry | undefined,
  current: ExactEntry | undefined,
  nowVersion: number,
): Omit<Difference, "keyBase64"> | undefined {
  const isLeased = old?.isLeased || current?.isLeased;
  const isLocked = current !== undefined && isLockEntry(current);
  const skipped = isLeased ? "leased" : isLocked ? "locked" : undefined;
  const now = current?.versionstamp ?? null;
  if (old === undefined) return { kind: "new", then: null, now, skipped, present: current };
  // Equal versions prove nothing: under another prefix it is another key, perhaps of the same commit.
  const { versionstamp: then, valueBase64, contentType, expiresAt } = old;
  const isSame = current?.valueBase64 === valueBase64 && current.contentType === contentType &&
    current.isLeased === old.isLeased &&
    (current.expiresAt ?? Infinity) + lifeMicrosMin >= (expiresAt ?? Infinity);
  if (isSame) {
    const isExtended = (current.expiresAt ?? Infinity) > (expiresAt ?? Infinity) + lifeMicrosMin;
    return isExtended ? { kind: "changed", then, now, skipped: skipped ?? "extended" } : undefined;
  }
  const isExpired = expiresAt !== undefined && expiresAt <= nowVersion;
  const kind = isExpired ? "expired" : current === undefined ? "deleted" : "changed";
  return {
    kind,
    then,
    now,
    value: { valueBase64, contentType },
    expiresAt,
    skipped,
    wasLock: isLockEntry(old),
    present: current,
  };
}
