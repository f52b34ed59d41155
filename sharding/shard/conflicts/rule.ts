/**
 * The rule by which linked clusters agree. All functions are pure.
 *
 * A key holds the writes that no other has knowingly replaced: nearly always one. A local write replaces what its
 * cluster shows, and leaves what had lost: who never saw a conflict cannot end it. A **join** of two states keeps a
 * write if both hold it, or if the other side does not know it. So order and repeats do not matter.
 *
 * @module
 */
import { ByteWriter } from "../../../storage/env/mod.ts";
import { encodeHead, expiresAtOf, valueContentType } from "../model/value.ts";
import { accumulate, type Count, countEnvelope, countOf, isSameType } from "./count.ts";
import { isExtendedJson } from "./document.ts";
import {
  changeOf,
  type ExpiryChange,
  inheritedLifetime,
  lifetimeOf,
  lifetimeText,
  originOf,
} from "./lifetime.ts";
import { fieldsOf } from "./merge.ts";
import { renewalOf, withRenewal } from "./renewal.ts";
import {
  byRank,
  expiryOfWrite,
  isOutdone,
  isResent,
  isSameValue,
  noteOf,
  type View,
  viewOf,
  type ViewRules,
} from "./view.ts";
import { covers, isSameName, nameText, type Seen, type Write, type WriteName } from "./write.ts";

/** Most lost writes that a local write leaves. */
export const lostCountMax = 16;

/** The way in which the mutations of a commit have come to a value. */
export interface Intent {
  /** `sum` if they have only added, or changed the expiry; `derived` for any other write that depends on the key. */
  readonly kind: "sum" | "max" | "min" | "derived";
  /** The total of the additions; undefined if there was none. */
  readonly delta: Count | undefined;
  /** Set for a derived write that replaces the whole key as a put does, instead of updating it. */
  readonly isReplacing?: true;
}

/** A write by a client of this cluster. */
export interface LocalWrite extends ViewRules {
  /** The value that it leaves; undefined for a delete. */
  readonly envelope: Uint8Array | undefined;
  readonly intent?: Intent;
  /** Lost writes that it replaces too. */
  readonly decided?: readonly Write[];
  readonly identity: number;
  readonly version: number;
  readonly writer: string;
  /** Makes ranks of versions. */
  readonly correctionMicros: number;
  /** Set under the policy `merge`. */
  readonly isMerging?: boolean;
  /** Set if all linked clusters accept exact writes. */
  readonly isExact?: boolean;
}

/** The state of a key in another cluster. */
export interface Offer {
  /** Its writes that this cluster knows. */
  readonly known: readonly WriteName[];
  /** Its other writes. */
  readonly fresh: readonly Write[];
  /** All that it knows of the key. */
  readonly seen: Seen;
  /** Set if a write has gone there, and no new one says so. */
  readonly isTold: boolean;
}

/** The writes of a key after a change. */
export interface Outcome {
  readonly writes: readonly Write[];
  /** Set if other clusters have to get the state though they know all its writes. */
  readonly isTold?: boolean;
  /** Number of lost writes that had to make room. */
  readonly droppedCount?: number;
}

/** Joins the state of another cluster. Returns undefined if nothing has changed, and nothing is to be told. */
export function joined(
  mine: readonly Write[],
  { known, fresh, seen, isTold }: Offer,
): Outcome | undefined {
  const kept = mine.filter((write) =>
    !covers(seen, write) || has(known, write) || has(fresh, write)
  );
  const added = fresh.filter((write, place) =>
    !has(mine, write) && !has(fresh.slice(0, place), write)
  );
  const writes = [...kept, ...added];
  const hasGone = kept.length < mine.length;
  // The other side holds what is gone here, and would get nothing that says so.
  const isRefused = known.some((name) => !has(kept, name)) &&
    writes.every((write) => covers(seen, write));
  if (!hasGone && !isRefused && added.length === 0) return undefined;
  return { writes, isTold: isRefused || added.length === 0 || (isTold && hasGone) };
}

/** Returns the writes of a key after a local one. */
export function written(before: readonly Write[], local: LocalWrite): Outcome {
  const { envelope, intent, version, decided = [] } = local;
  const view = viewOf(before, version, local);
  const surplus = view.lost.filter((one) => !one.isAmount && !decided.includes(one))
    .sort(byRank).slice(lostCountMax);
  const droppedCount = surplus.length;
  const ended = view.expired ?? [];
  // A running amount is never removed, only noted: its cluster may go on with it.
  let writes = before.filter((one) =>
    one.isAmount
      ? !ended.includes(one) && !isOutdone(one, decided.includes(one) ? before : ended)
      : !surplus.includes(one) && !decided.includes(one)
  );
  if (envelope !== undefined && intent?.delta !== undefined) {
    const own = writes.find((one) => one.isAmount && one.identity === local.identity);
    // One of another type is in no sum here. It ends, and a new one is born.
    const continued = own && isSameType(own.envelope, envelope) ? own : undefined;
    const amount = nextAmount(continued, { ...local, envelope, delta: intent.delta }, view);
    // A delete or an expired value stays beneath: without it an older loser would stand there.
    const isReplaced = (one: Write): boolean =>
      one === own || (local.mergeRules !== undefined && !!continued && isResent(one, continued));
    writes = [...writes.filter((one) => !isReplaced(one)), amount];
    // A new expiry is that of the whole counter, which an amount cannot state.
    const isRenewal = local.mergeRules !== undefined && view.envelope !== undefined &&
      expiryOfWrite({ envelope }) !== expiryOfWrite({ envelope: view.envelope });
    // Its client must read what it was answered. The expiry may be another, or the last digit of a fraction.
    const sum = intent.kind === "sum" && !isRenewal
      ? viewOf(writes, version, local).envelope
      : undefined;
    if (sum !== undefined && isSameValue(sum, envelope)) return { writes, droppedCount };
  }
  const next = nextTop(writes, local, view);
  const left = writes.filter((one) =>
    one.isAmount || !view.shown.includes(one) || (next.root && nameText(one) === next.root)
  );
  const lost = left.filter(({ isAmount }) => !isAmount);
  const top = local.mergeRules === undefined ? next : withLifetime(next, { local, view, lost });
  // Without a past, a `max` that had lost would merge with the next one, and so would an expiry.
  const hasPast = local.isMerging || top !== next ||
    left.some(({ kind }) => kind === "max" || kind === "min");
  if (!hasPast) return { writes: [...left, top], droppedCount };
  const base = { merge: view.merge, top: view.base, lost };
  const fields = local.isMerging && top.kind === "value"
    ? fieldsOf(top, { ...base, isExact: local.isExact })
    : undefined;
  const past = pastOf(before, local.identity);
  const merging: Write = fields
    ? {
      ...top,
      past,
      kind: "fields",
      fields,
      ...exactIf(isExtendedJson(top.envelope)),
      ...derivedIf(fields.stamps.some(({ isDerived }) => isDerived)),
    }
    : { ...top, past };
  return { writes: [...left, merging], droppedCount };
}

/**
 * Returns a new top with its lifetime, or as it is if it needs none. A `touch` gets the rank of the value that it has
 * seen, so it loses to every write that has replaced that value.
 *
 * @param lost The lost writes that stay.
 */
function withLifetime(
  write: Write,
  { local, view, lost }: {
    readonly local: LocalWrite;
    readonly view: View;
    readonly lost: readonly Write[];
  },
): Write {
  if (write.kind === "none") return write;
  const { identity, version, intent, isMerging = false } = local;
  const { base, envelope } = view;
  const [before, at] = [envelope && expiryOfWrite({ envelope }), expiryOfWrite(write)];
  if (write.kind === "sum") {
    const renewal = before !== undefined && at !== before
      ? { isShortening: at < before }
      : base && renewalOf(base);
    return renewal ? withRenewal(write, renewal) : write;
  }
  const isPut = intent === undefined || intent.isReplacing === true;
  const isPlain = isPut && !isMerging && Math.min(at, before ?? at) === Infinity;
  if (isPlain) return write;
  const isTouch = base !== undefined && intent?.kind === "sum" && intent.delta === undefined;
  const former = base && lifetimeOf(base);
  const seen = base && (view.expiry?.change ?? changeOf(base, former));
  const isKept = seen !== undefined && at === before;
  const change: ExpiryChange = isKept ? seen : {
    identity,
    version,
    rank: Math.max(version + local.correctionMicros, (seen?.rank ?? 0) + 1),
    kind: before !== undefined && at < before ? "shortened" : isTouch ? "extended" : "set",
  };
  const isMixed = view.shown.some((one) =>
    one !== base && !one.isAmount && lifetimeOf(one)?.origin === undefined
  );
  const root = lifetimeText({
    change,
    isShared: local.mergeRules === "shared",
    isFlexible: isKept || isTouch || isMerging,
    isContested: lost.length > 0,
    isUpdate: isTouch ? former?.isUpdate === true : intent?.kind === "derived",
    origin: !isTouch ? undefined : isMixed ? write : originOf(base, former),
  }, write);
  if (!isTouch) return { ...write, root };
  const isTied = lost.some(({ rank }) => rank === base.rank);
  return { ...write, root, rank: base.rank + (isTied ? 1 : 0) };
}

/** Returns all that the writes of a key have met, and themselves. Deletes and other values pass it on too. */
function pastOf(writes: readonly Write[], ownIdentity: number): Seen | undefined {
  const met = writes.filter(({ isAmount }) => !isAmount)
    .flatMap(({ identity, version, past }) => [[identity, version] as const, ...past ?? []]);
  const past = new Map(met.sort((left, right) => left[0] - right[0] || left[1] - right[1]));
  past.delete(ownIdentity);
  return past.size === 0 ? undefined : past;
}

function nextAmount(
  own: Write | undefined,
  local: LocalWrite & { readonly envelope: Uint8Array; readonly delta: Count },
  { base, ending, envelope: shown }: View,
): Write {
  const { identity, version, envelope, writer } = local;
  const name = { identity, version, isAmount: true };
  const birth = own?.birth ?? nameText(name);
  const isExact = (local.isExact || own?.isExact) && typeof local.delta !== "bigint";
  const amount = accumulate(own ? countOf(own.envelope) ?? 0 : 0, local.delta, isExact);
  const deletes = base === undefined ? ending : [];
  const rank = Math.max(version + local.correctionMicros, (own?.rank ?? 0) + 1);
  const at = expiryOfWrite({ envelope });
  // Unless it creates the key, its expiry is that of the whole counter, whether it keeps or renews it.
  const isInherited = local.mergeRules === "shared" && at !== Infinity && shown !== undefined;
  return {
    ...name,
    ...exactIf(isExact),
    ...isInherited && { root: inheritedLifetime },
    kind: "add",
    rank,
    birth,
    floor: own && noteOf(own, deletes),
    envelope: countEnvelope(amount, {
      contentType: valueContentType(envelope, 0, envelope.length),
      expiry: expiresAtOf(envelope, 0, envelope.length),
      writer,
    }),
  };
}

/** Returns a write that takes the place of all that is shown. @param held It notes the amounts among them. */
function nextTop(held: readonly Write[], local: LocalWrite, { top, base }: View): Write {
  const { identity, version, envelope, intent } = local;
  const amounts = held.filter(({ isAmount }) => isAmount).sort(byRank).reverse();
  const noted = amounts.length === 0 ? undefined : new Map(
    amounts.map((
      one,
    ) => [one.birth ?? "", { amount: countOf(one.envelope) ?? 0, version: one.version }]),
  );
  // Whoever has seen a value can replace it.
  const above = (top?.rank ?? 0) + 1;
  const rank = Math.max(version + local.correctionMicros, above);
  const isArithmetic = intent !== undefined && intent.kind !== "derived";
  const count = local.isExact && isArithmetic && envelope ? countOf(envelope) : undefined;
  // An older release would round the notes of exact amounts.
  const isExact = (count !== undefined && typeof count !== "bigint") ||
    amounts.some((one) => one.isExact);
  const write = { identity, version, isAmount: false, rank, noted, ...exactIf(isExact) };
  if (envelope === undefined) {
    const derived = derivedIf(local.mergeRules !== undefined && intent?.kind === "derived");
    return { ...write, kind: "none", envelope: deleteBy(local.writer), ...derived };
  }
  if (intent === undefined) return { ...write, kind: "value", envelope };
  if (intent.kind === "derived") return { ...write, kind: "value", envelope, isDerived: true };
  if (intent.kind !== "sum") return { ...write, kind: intent.kind, envelope };
  if (base?.kind === "max" || base?.kind === "min") return { ...write, kind: base.kind, envelope };
  if (noted === undefined || countOf(envelope) === undefined) {
    return { ...write, kind: "value", envelope, ...derivedIf(base?.isDerived) };
  }
  // It sets nothing, so it must not beat what was set elsewhere meanwhile, but should beat an earlier renewal. So
  // its rank goes by a time that runs a thousand times slower.
  const slow = Math.floor(version / 1_024) - Math.floor((top?.version ?? 0) / 1_024);
  const root = base && (base.kind === "sum" ? base.root : nameText(base));
  return { ...write, kind: "sum", rank: above + Math.max(0, slow - 1), root, envelope };
}

/** Returns the envelope of a write of kind `none`. @param expiry That of the value for which it stands. */
export function deleteBy(writer: string, expiry?: number): Uint8Array {
  const out = new ByteWriter(16 + writer.length);
  encodeHead(out, { contentType: "application/octet-stream", writer, expiry });
  return out.view();
}

function exactIf(isExact: boolean | undefined): Pick<Write, "isExact"> | undefined {
  return isExact ? { isExact } : undefined;
}

function derivedIf(isDerived: boolean | undefined): Pick<Write, "isDerived"> | undefined {
  return isDerived ? { isDerived } : undefined;
}

function has(names: readonly WriteName[], name: WriteName): boolean {
  return names.some((one) => isSameName(one, name));
}
