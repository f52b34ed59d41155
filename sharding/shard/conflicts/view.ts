/**
 * The view of a linked key: what readers see of its writes, and which of them have lost. It depends on the set of
 * writes and on the time, never on their order or on a policy. So clusters that hold the same show the same.
 *
 * | writes           | shown                                                                        |
 * | ---------------- | ---------------------------------------------------------------------------- |
 * | values, deletes  | the **top**: that of the highest rank, then of the greater identity          |
 * | amounts          | the number on top, plus all that it has not noted, in the order of identities |
 * | `max`, `min`     | of those at the top, each with what it has not noted, the largest or smallest |
 * | documents | if one is on top: all that have not lost before, field by field (`merge.ts`) |
 *
 * Deletes beside a delete on top, and sets of the value on top, are not listed. So their notes count as its own.
 * Equal values do conflict if one of them is derived (`Write.isDerived`).
 *
 * Only counts of one type go together: that of the value on top, or else that of the last amount.
 *
 * A sum is decimal if one of its writes is exact. An amount that would take it beyond the limits of decimals has lost.
 *
 * From peer protocol 20 on (`LinkSettings.mergeRules`), the expiry merges separately (`lifetime.ts`), and equal
 * deletes or documents conflict if one of them is derived.
 *
 * A value that has expired counts as a delete of the same name and rank: it uncovers no older loser.
 *
 * @module
 */
import { Buffer } from "node:buffer";
import {
  valueBodyStart,
  valueContentType,
  valueExpiry,
  valueWriter,
  withExpiry,
  writerNames,
} from "../model/value.ts";
import {
  accumulate,
  type Count,
  countEnvelope,
  countOf,
  extremeOf,
  isSameType,
  negated,
  plus,
  plusExactly,
} from "./count.ts";
import {
  changeOf,
  isDelete,
  isRenewedBy,
  isTouchBeneath,
  lifetimeOf,
  type MergedExpiry,
  mergedExpiryOf,
  outlivesExpiry,
} from "./lifetime.ts";
import { type Merge, mergeOf } from "./merge.ts";
import { isLostRenewal } from "./renewal.ts";
import type { LinkSettings, MergeRules } from "./settings.ts";
import { byRank, expiryOfWrite, hadLost, nameText, type Note, type Write } from "./write.ts";

export { byRank, expiryOfWrite };

/** The sight of a key's writes at a time. Each is in `shown` or `lost`, except amounts that `ending` has noted in whole. */
export interface View {
  /** The value; undefined if there is none. */
  readonly envelope: Uint8Array | undefined;
  /** Undefined if there are only amounts. */
  readonly top: Write | undefined;
  /** The top, if it has a value. */
  readonly base: Write | undefined;
  /** The writes whose notes count: the top, and the sets or deletes that leave the same. */
  readonly ending: readonly Write[];
  /** They are in the value, equal to it, or over. */
  readonly shown: readonly Write[];
  /** They stay until somebody decides, or they are too old. */
  readonly lost: readonly Write[];
  /** Set if the top is a document, and not alone. Then a lost write may have fields in the value, and be the top. */
  readonly merge?: Merge;
  /** Set if a value is on top, and not alone. */
  readonly expiry?: MergedExpiry;
  /** Those of `lost` that have lost only their expiry. */
  readonly outlived?: readonly Write[];
  /** The amounts of `shown` that are over. */
  readonly expired?: readonly Write[];
}

/** The settings that a view depends on. `name` is that of this cluster, whose own writes do not name it. */
export type ViewRules = MergeRules & Partial<Pick<LinkSettings, "name">>;

const none: readonly Write[] = [];

/** Tells whether a write has expired: here, or in a cluster that has passed it on without its value. */
export function isOver(write: Write, now: number): boolean {
  const expiry = expiryOfWrite(write);
  return expiry <= now || (write.kind === "none" && expiry !== Infinity);
}

/** Returns the view of some writes. */
export function viewOf(writes: readonly Write[], now: number, rules: ViewRules): View {
  if (writes.length === 1 && !writes[0].isAmount) {
    const [top] = writes;
    const base = top.kind === "none" || isOver(top, now) ? undefined : top;
    return { envelope: base?.envelope, top, base, ending: writes, shown: writes, lost: none };
  }
  const standing = writes.filter(({ isAmount }) => !isAmount).sort(byRank);
  const top = standing.at(0);
  const { mergeRules } = rules;
  const expiry = mergeRules && mergedExpiryOf(standing);
  const hasEnded = (write: Write) =>
    write.kind !== "none" && expiry?.moved.includes(write) ? expiry.at <= now : isOver(write, now);
  const lasting = (envelope: Uint8Array) =>
    top && expiry?.moved.includes(top) ? withExpiry(envelope, expiry.at) : envelope;
  const base = top === undefined || top.kind === "none" || hasEnded(top) ? undefined : top;
  const value = base && { ...base, envelope: lasting(base.envelope) };
  const isExtreme = value?.kind === "max" || value?.kind === "min";
  const end = standing.findIndex((one, place) =>
    place > 0 &&
    !(isExtreme && one.kind === value.kind && !hasEnded(one) && !hadLost(one, standing) &&
      isSameType(one.envelope, value.envelope))
  );
  const run = end < 0 ? standing : standing.slice(0, end);
  const merge = value && mergeOf(standing, hasEnded);
  const whole = value && merge ? { ...value, envelope: lasting(merge.envelope) } : value;
  const shown: Write[] = [];
  const lost: Write[] = [];
  const outlived: Write[] = [];
  for (const [place, write] of standing.entries()) {
    const isRoot = nameText(write) === top?.root;
    const isBeneath = expiry !== undefined && isTouchBeneath(write, standing[0]) &&
      !hadLost(write, standing);
    if (mergeRules && standing.slice(0, place).some((one) => isDuplicate(write, one, rules))) {
      shown.push(write);
      continue;
    }
    const isRepeated = mergeRules !== undefined && !isBeneath &&
      (isRepeatedDelete(write, standing[0]) || isRepeatedDocument(write, merge?.parts ?? none));
    const isShown = !isRepeated && (
      merge?.parts.includes(write)
        ? !merge.beaten.has(write)
        : run.includes(write) || hasEnded(write) || isRedundant(write, whole) || isRoot || isBeneath
    );
    const isOutlived = isShown && !isRoot && expiry?.beaten.includes(write) &&
      (!hasEnded(write) || !isOver(write, now) || (value !== undefined && isRevocation(write)));
    if (isOutlived) outlived.push(write);
    (isShown && !isOutlived ? shown : lost).push(write);
  }
  const equals = standing.filter((write) => leavesSame(write, whole, hasEnded(write)));
  const ending = top === undefined ? none : [top, ...equals];
  const amounts = writes.filter(({ isAmount }) => isAmount)
    .sort((left, right) => left.identity - right.identity || left.version - right.version);
  const running: Write[] = [];
  const expired: Write[] = [];
  for (const amount of amounts) {
    const isAlone = run.length <= 1 || !isSameType(amount.envelope, run[0].envelope);
    const isRenewed = mergeRules !== undefined && base !== undefined && isRenewedBy(amount, base) &&
      isSameType(amount.envelope, base.envelope);
    if (isOver(amount, now) && !isRenewed) expired.push(amount);
    else if (isOutdone(amount, amounts)) {
      const isCounted = mergeRules &&
        amounts.some((one) => isResent(amount, one) && !isOutdone(one, amounts));
      (isCounted ? shown : lost).push(amount);
    } else if (!isAlone || !isSpent(amount, ending)) running.push(amount);
  }
  const lead = value ?? running.toSorted(byRank)[0];
  const counted: Write[] = [];
  const isExact = [...run, ...equals, ...running].some((one) => one.isExact);
  // One total for each write of the run.
  let totals = (run.length === 0 ? [undefined] : run).map((write) => {
    const start = value && write ? countOf(write.envelope) ?? 0 : 0;
    return isExact ? start : plus(start, 0);
  });
  const add = isExact ? plusExactly : plus;
  for (const amount of running) {
    const next = isSameType(amount.envelope, lead.envelope) && totals.map((total, place) => {
      const rest = add(...termsOf(amount, top ? [run[place], ...equals] : none));
      return rest === undefined ? undefined : add(total, rest);
    });
    if (next && next.every((total) => total !== undefined)) {
      totals = next;
      counted.push(amount);
    } else lost.push(amount);
  }
  const isPlain = counted.length === 0 && run.length <= 1;
  const envelope = isPlain ? whole?.envelope : sumOf({ totals, value, counted });
  // These are judged last, because the expiry of the key may be that of an amount.
  const renewals = mergeRules === undefined
    ? none
    : shown.filter((write) =>
      write !== top && isLostRenewal(write, {
        expiry: envelope && expiryOfWrite({ envelope }),
        isOver: isOver(write, now),
      })
    );
  return {
    envelope,
    top,
    base,
    ending,
    shown: [...shown.filter((write) => !renewals.includes(write)), ...expired, ...counted],
    lost: [...lost, ...renewals],
    merge,
    expiry,
    outlived: [...outlived, ...renewals],
    expired,
  };
}

/** Returns the latest note of an amount among some writes and its floor. */
export function noteOf(amount: Write, ending: readonly Write[]): Note | undefined {
  const notes = [...ending.map(({ noted }) => noted?.get(amount.birth ?? "")), amount.floor]
    .filter((note) => note !== undefined);
  // After a setback, one may be of a later state that was outdone.
  return notes.find(({ version }) => version === amount.version) ??
    notes.sort((left, right) => right.version - left.version).at(0);
}

/** Returns the part of an amount that none of some writes has met. */
export function restOf(amount: Write, ending: readonly Write[]): Count {
  return accumulate(...termsOf(amount, ending), amount.isExact);
}

/** Returns the two counts whose sum is the rest of an amount. */
function termsOf(amount: Write, ending: readonly Write[]): [Count, Count] {
  return [countOf(amount.envelope) ?? 0, negated(noteOf(amount, ending)?.amount ?? 0)];
}

/** Tells whether a cluster that was set back has gone on from an older state of an amount. */
export function isOutdone(amount: Write, writes: readonly Write[]): boolean {
  return amount.isAmount &&
    writes.some((one) => one.birth === amount.birth && byRank(one, amount) < 0);
}

/** Tells whether two amounts are one, which its cluster has sent again under a new identity after a rollback. */
export function isResent(amount: Write, other: Write): boolean {
  return amount.isAmount && amount.birth === other.birth && amount.version === other.version &&
    amount.identity !== other.identity && isSameValue(amount.envelope, other.envelope);
}

/** Tells whether an amount was met as it is. Later additions give a key a value, also if they come to 0. */
function isSpent(amount: Write, ending: readonly Write[]): boolean {
  return noteOf(amount, ending)?.version === amount.version;
}

function sumOf(
  { totals, value, counted }: {
    readonly totals: readonly Count[];
    readonly value: Write | undefined;
    readonly counted: readonly Write[];
  },
): Uint8Array {
  const [{ envelope: last }] = [...value ? [value] : [], ...counted].sort(byRank);
  const expiry = Math.max(...(value ? [value] : counted).map(expiryOfWrite));
  const total = totals.reduce((best, one) =>
    extremeOf(value?.kind === "min" ? "min" : "max", best, one)
  );
  return countEnvelope(total, {
    contentType: valueContentType(last, 0, last.length),
    expiry: expiry === Infinity ? undefined : expiry,
    writer: valueWriter(last, 0, last.length),
  });
}

/** Tells whether a write has nothing that the top lacks. @param value The top, if it has a value. */
function isSame(write: Write, value: Write | undefined): boolean {
  // It sets nothing. Its root and its amounts speak for themselves.
  if (write.kind === "sum") return true;
  if (value === undefined) return write.kind === "none";
  return write.kind !== "none" && isSameValue(write.envelope, value.envelope);
}

/** As {@linkcode isSame}, but two updates with one result remain two updates. */
function isRedundant(write: Write, value: Write | undefined): boolean {
  const isDerived = value !== undefined && (write.isDerived || value.isDerived);
  return isSame(write, value) && (!isDerived || write.kind === "sum");
}

/** Returns whether two writes are one, which its cluster has sent again under a new identity after a rollback. */
function isDuplicate(write: Write, other: Write, { name }: ViewRules): boolean {
  const clusterOf = ({ envelope }: Write) =>
    writerNames(valueWriter(envelope, 0, envelope.length)).cluster ?? name;
  return write.version === other.version && write.rank === other.rank &&
    isSameValue(write.envelope, other.envelope) && clusterOf(write) === clusterOf(other);
}

/** Returns whether a write has shortened a TTL. If that has lost, it stays listed for as long as the key lives. */
function isRevocation(write: Write): boolean {
  return outlivesExpiry(write) && changeOf(write).kind === "shortened";
}

/** Returns whether a delete lies beneath another one, and one of them is derived. */
function isRepeatedDelete(write: Write, top: Write): boolean {
  return write !== top && (write.isDerived === true || top.isDerived === true) &&
    isDelete(write) && isDelete(top);
}

/** Returns whether a part of a merge equals a higher one, and one of them is an update. Their fields may not collide. */
function isRepeatedDocument(write: Write, parts: readonly Write[]): boolean {
  return parts.slice(0, Math.max(0, parts.indexOf(write))).some((one) =>
    (lifetimeOf(write)?.isUpdate || lifetimeOf(one)?.isUpdate) && !isTouchBeneath(write, one) &&
    isSameBody(write.envelope, one.envelope)
  );
}

/** Tells whether a write has set the value on top, or has left none as the top has. */
function leavesSame(write: Write, value: Write | undefined, hasEnded: boolean): boolean {
  if (value === undefined) return write.kind === "none" || hasEnded;
  // A `max`, a `min` or a `sum` has the additions in its number. It does not end them.
  return (write.kind === "value" || write.kind === "fields") && isSame(write, value);
}

/** Tells whether two envelopes differ in their writers at most. */
export function isSameValue(left: Uint8Array, right: Uint8Array): boolean {
  return valueExpiry(left, 0, left.length) === valueExpiry(right, 0, right.length) &&
    isSameBody(left, right);
}

function isSameBody(left: Uint8Array, right: Uint8Array): boolean {
  const bodyOf = (bytes: Uint8Array) => bytes.subarray(valueBodyStart(bytes, 0, bytes.length));
  return Buffer.compare(bodyOf(left), bodyOf(right)) === 0 &&
    valueContentType(left, 0, left.length) === valueContentType(right, 0, right.length);
}
