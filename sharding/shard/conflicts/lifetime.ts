/**
 * The expiry of a linked key, as a multi-value register of its own beside the value.
 *
 * A write names the change of the expiry that it has made or inherited. A change is **superseded** if a concurrent
 * write had seen it and names another one. Of the other changes the last one applies, except that a `touch` that
 * extends the key never overrides a later expiry.
 *
 * ```
 * "~" flags | unless they are the write's own: "." identity "." version "." rank of the change
 *           | of a touch: "." identity "." version of its value
 * ```
 *
 * The numbers are in base 36, and the text is the write's `root`. Release 0.6.0 stores and relays it, and ignores it
 * because no write has such a name. On disk: never renumber.
 *
 * @module
 */
import { base36 } from "../model/base36.ts";
import { renewalOf } from "./renewal.ts";
import { byRank, expiryOfWrite, hadLost, knew, type Stamp, type Write } from "./write.ts";

/** Identifies a write that is no amount. */
export type Origin = Pick<Stamp, "identity" | "version">;

/** A change of a key's expiry. */
export interface ExpiryChange extends Stamp {
  /** `extended` is a `touch` that has postponed it, and `shortened` any write that has advanced or introduced it. */
  readonly kind: typeof changeKinds[number];
}

/** What a write states about its expiry. */
export interface Lifetime {
  readonly change: ExpiryChange;
  /** Set if every linked cluster could merge expiries when it was written. */
  readonly isShared: boolean;
  /** Set if its value takes the merged expiry. Its record then retains the value beyond its own expiry. */
  readonly isFlexible: boolean;
  /** Set if it has left a conflict open. Its version vector then covers writes that it has not overwritten. */
  readonly isContested: boolean;
  /** Set if its value was computed from the previous one. `Write.isDerived` also covers older fields. */
  readonly isUpdate: boolean;
  /** Of a `touch`: the write whose value it carries. */
  readonly origin?: Origin;
}

/** The expiry of concurrent writes. */
export interface MergedExpiry {
  /** `Infinity` if the key does not expire. */
  readonly at: number;
  readonly change: ExpiryChange;
  /** The writes whose values last until `at` instead of their own expiry. Release 0.6.0 cannot show these. */
  readonly moved: readonly Write[];
  /** The writes whose change of the expiry has lost. */
  readonly beaten: readonly Write[];
}

const changeKinds = ["set", "extended", "shortened"] as const;
const kindMask = 0x03;
const flagShared = 0x04;
const flagFlexible = 0x08;
const flagContested = 0x10;
const flagUpdate = 0x20;
const mark = "~";
const pattern = /^~[0-9a-z]+((\.[0-9a-z]+){3}((\.[0-9a-z]+){2})?)?$/;

/** The `root` of an amount that has kept or renewed the expiry of its counter. */
export const inheritedLifetime: string = mark + (flagShared | flagFlexible).toString(36);

/** Returns the `root` of a write with a lifetime. It has at most 61 characters. */
export function lifetimeText(lifetime: Lifetime, write: Stamp): string {
  const { change, origin, isShared, isFlexible, isContested, isUpdate } = lifetime;
  const flags = changeKinds.indexOf(change.kind) | (isShared ? flagShared : 0) |
    (isFlexible ? flagFlexible : 0) | (isContested ? flagContested : 0) |
    (isUpdate ? flagUpdate : 0);
  if (origin === undefined && byRank(change, write) === 0) return mark + flags.toString(36);
  const numbers = [flags, change.identity, change.version, change.rank];
  if (origin !== undefined) numbers.push(origin.identity, origin.version);
  return mark + numbers.map(base36).join(".");
}

/** Returns the lifetime of a write; undefined if it needs none, and for any write of release 0.6.0. */
export function lifetimeOf(write: Write): Lifetime | undefined {
  const { root } = write;
  if (root === undefined || !pattern.test(root)) return undefined;
  const [flags, identity = write.identity, version = write.version, rank = write.rank, ...origin] =
    root.slice(mark.length).split(".").map((digits) => parseInt(digits, 36));
  return {
    change: { identity, version, rank, kind: changeKinds.at(flags & kindMask) ?? "set" },
    isShared: (flags & flagShared) !== 0,
    isFlexible: (flags & flagFlexible) !== 0,
    isContested: (flags & flagContested) !== 0,
    isUpdate: (flags & flagUpdate) !== 0,
    origin: origin.length === 0 ? undefined : { identity: origin[0], version: origin[1] },
  };
}

/** Returns the change that gave a write its expiry. One without a lifetime has made it itself. */
export function changeOf(write: Write, lifetime = lifetimeOf(write)): ExpiryChange {
  const { identity, version, rank } = write;
  const kind = renewalOf(write)?.isShortening ? "shortened" : "set";
  return lifetime?.change ?? { identity, version, rank, kind };
}

/** Returns whether a record has to retain the value of a write after its expiry, which may still move. */
export function outlivesExpiry(write: Write): boolean {
  const { root } = write;
  if (!root?.startsWith(mark) || expiryOfWrite(write) === Infinity) return false;
  // This runs for every stored write, so it parses only the flags.
  const flags = parseInt(root.slice(mark.length, mark.length + 2), 36);
  return (flags & flagShared) !== 0 && (flags & flagFlexible) !== 0;
}

/**
 * Merges the expiries of a key's writes. Returns undefined if a delete is on top, or nothing is concurrent.
 *
 * It reads no value and no time, because a cluster may hold an expired write without its value.
 *
 * @param standing All writes but amounts, the top first.
 */
export function mergedExpiryOf(standing: readonly Write[]): MergedExpiry | undefined {
  const [top] = standing;
  if (standing.length < 2 || isDelete(top)) return undefined;
  const all = standing.filter((write) => !isDelete(write) && !hadLost(write, standing))
    .map((write): Side => ({
      write,
      lifetime: lifetimeOf(write),
      change: changeOf(write),
      at: expiryOfWrite(write),
    }));
  const isShared = all.every(({ lifetime }) => lifetime?.isShared);
  const { at, change } = isShared && all[0].lifetime?.isFlexible ? winnerOf(all) : all[0];
  const differing = all.filter((side) => side.at !== at);
  const isPart = ({ write }: Side) =>
    write === top || (write.kind === top.kind && top.kind !== "value");
  const moved = differing.filter((side) => isShared && side.lifetime?.isFlexible && isPart(side));
  const beaten = differing.filter((side) => {
    if (side.lifetime === undefined) return false;
    const isOwn = isSameOrigin(side.change, side.write);
    // Its part of the value would end early, with an expiry that it has not chosen.
    if (side.at < at && !isOwn && isPart(side) && !moved.includes(side)) return true;
    const isCovered = side.at < at && at !== Infinity && side.change.kind !== "shortened";
    return !isCovered &&
      !all.some((other) => !other.lifetime?.isContested && supersedes(other, side));
  });
  return { at, change, moved: moved.map(writeOf), beaten: beaten.map(writeOf) };
}

/** Returns whether release 0.6.0 would show some writes of a key with another expiry. */
export function hasMovedExpiry(writes: readonly Write[]): boolean {
  if (writes.length < 2) return false;
  const standing = writes.filter(({ isAmount }) => !isAmount).sort(byRank);
  const expiry = mergedExpiryOf(standing);
  if (expiry !== undefined && expiry.moved.length > 0) return true;
  return standing.length > 0 && writes.some((write) => isRenewedBy(write, standing[0]));
}

/** Returns whether an amount has inherited an expiry that a renewal of its counter has postponed without seeing it. */
export function isRenewedBy(amount: Write, top: Write): boolean {
  if (!amount.isAmount || !outlivesExpiry(amount)) return false;
  const at = expiryOfWrite(amount);
  return (top.kind === "sum" || lifetimeOf(top)?.origin !== undefined) && top.version < at &&
    at < expiryOfWrite(top) && top.noted?.get(amount.birth ?? "")?.version !== amount.version;
}

/** Returns the write that gave a write its value. */
export function originOf(write: Write, lifetime = lifetimeOf(write)): Origin {
  return lifetime?.origin ?? write;
}

/** Returns whether a write is a `touch` of a value that the top has too, or has overwritten. */
export function isTouchBeneath(write: Write, top: Write): boolean {
  const [origin, above] = [lifetimeOf(write)?.origin, lifetimeOf(top)];
  if (origin === undefined || above === undefined || knew(top, write)) return false;
  return isSameOrigin(origin, originOf(top)) || (!above.isContested && knew(top, origin));
}

/** Returns whether a write is a delete, and not a value that has expired. */
export function isDelete(write: Write): boolean {
  return write.kind === "none" && expiryOfWrite(write) === Infinity;
}

interface Side {
  readonly write: Write;
  readonly lifetime: Lifetime | undefined;
  readonly change: ExpiryChange;
  readonly at: number;
}

function winnerOf(all: readonly Side[]): Side {
  const current = all.filter((side) => !all.some((other) => supersedes(other, side)));
  // Clusters that have merged different writes may each have superseded the other's choice.
  const [last, ...earlier] = (current.length > 0 ? current : all)
    .toSorted((left, right) => byRank(left.change, right.change));
  let winner = last;
  let previous = last;
  for (const side of earlier) {
    if (previous.change.kind !== "extended") break;
    if (side.at > winner.at) winner = side;
    previous = side;
  }
  return winner;
}

function supersedes(one: Side, other: Side): boolean {
  return !isSameOrigin(one.change, other.change) && knew(one.write, other.change);
}

function isSameOrigin(left: Origin, right: Origin): boolean {
  return left.version === right.version && left.identity === right.identity;
}

function writeOf({ write }: Side): Write {
  return write;
}
