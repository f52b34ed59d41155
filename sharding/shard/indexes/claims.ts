/**
 * Claims keep the values of a unique index (`unique_values.ts`) apart. Each value has one, which names its **owner**: the key that has
 * taken it last. It counts only while that key holds the value. So deletes, expiry and drops leave it alone.
 *
 * ```
 * tree key: "h" | name: byte 255, then 22 characters of the SHA-256 of the index's version and the value
 * value:    the owner as a claimant (`claim_plan.ts`). A stamp is that of the claim's own version
 * ```
 *
 * To shards and locks the name is a key like any other. A commit that gives a key a new value also writes the claim,
 * and locks the owner for reading. It finds them by trying: a shard that meets something else than the plan says
 * writes nothing, and answers `unclaimed`. A shard without others does all of that within the command.
 *
 * A commit that would leave two keys with one value is refused. While the index is being built, the commit first makes the build
 * fail, and then succeeds. A key with too many combinations of values has the same effect as a duplicate.
 *
 * Invariants:
 *
 *  1. Unless the build has failed, a key that it has passed owns the claims of all its values.
 *  2. A key that it has not passed takes them with each write, changed or not: the build may read between the end of
 *     the old value and the settling of the new one.
 *  3. An index becomes whole, or fails, by a declaration. So all keys of a commit are in the same state.
 *
 * `tests/models/unique/` has a model of this. On disk: never change the names.
 *
 * @module
 */
import { Buffer } from "node:buffer";
import { createHash } from "node:crypto";
import {
  coverageMark,
  finishSteps,
  isSteps,
  latin1Decode,
  latin1Prepend,
  mapInSteps,
  StepMeter,
  type Steps,
  writePooled,
} from "../../../storage/env/mod.ts";
import {
  type Catalog,
  claimSpace,
  coversKey,
  type DeclaredIndex,
  EntryKind,
} from "../../../storage/mod.ts";
import type { CommandResult } from "../model/command_result.ts";
import { endOfBuild, isAtEnd, isBeingBuilt, isBuiltFor } from "../model/declarations.ts";
import { treeKeyOf } from "../model/key_codec.ts";
import type { Document } from "../documents/fields.ts";
import type { ReadStore, ReplicaStore, StoreValue } from "../model/replica_store.ts";
import { type Claimant, claimantOf, type ClaimNote, keyOfClaimant } from "../model/claim_plan.ts";
import { documentIn, fieldsOf } from "./entries.ts";
import { type BuiltValue, builtValueOf, keepBuiltValue, needsClaim } from "./built_values.ts";
import {
  combinationCountMax,
  findCombination,
  oversizedText,
  soleText,
  uniqueTexts,
} from "./unique_values.ts";
import { lockCountMax } from "../model/lock_limit.ts";

/** A shard as a commit finds it. */
export interface ClaimState {
  readonly store: Pick<ReadStore, "get">;
  readonly catalog: Catalog;
  readonly version: number;
}

/** Corrections of the plan; or a refusal; or the new owners of claims by name, empty for one that goes. */
export type ClaimVerdict =
  | { readonly outcome: "unclaimed"; readonly notes: readonly ClaimNote[] }
  | Extract<CommandResult, { readonly outcome: "not_unique" | "invalid" }>
  | { readonly outcome: "claimed"; readonly owners: ReadonlyMap<string, Claimant> };

/** The indexes of the claims that a key needs, by name. */
type Claims = ReadonlyMap<string, DeclaredIndex>;

/** The same, by the texts from which the names are hashed. Comparing those is much faster than hashing them. */
type Held = ReadonlyMap<string, DeclaredIndex>;

const nothingHeld: Held = new Map();

/** Most claims of one command of a build. A single key may have many more. */
export const stepClaimCountMax = 1_024;

/** The last value with more than that in each store. Many commands of a sweep may ask for its claims. */
const lastLarge = new WeakMap<ClaimState["store"], {
  readonly indexes: readonly DeclaredIndex[];
  readonly key: string;
  readonly envelope: Uint8Array;
  readonly claims: Claims;
}>();

const oversizedNames = new WeakMap<DeclaredIndex, string>();

/** Tells whether a key takes claims in an index. */
function isClaiming(index: DeclaredIndex, key: string): boolean {
  return index.isUnique && index.clash === undefined && coversKey(index, treeKeyOf(key));
}

/** Tells whether one of some keys takes claims. */
export function mayClaim({ indexes }: Catalog, keys: readonly string[]): boolean {
  return indexes.some((index) => index.isUnique && keys.some((key) => isClaiming(index, key)));
}

/** Returns the claims that a key needs with a value: one for each value or combination in each index. */
export function claimsOf(
  indexes: readonly DeclaredIndex[],
  key: string,
  envelope: Uint8Array | undefined,
): Claims {
  return finishSteps(named(heldOf(indexes, key, envelope)));
}

/** The same for a value that is parsed. */
export function claimsIn(
  indexes: readonly DeclaredIndex[],
  key: string,
  document: Document | undefined,
): Claims {
  return finishSteps(claimsInSteps(indexes, key, document));
}

/** The same with pauses. */
export function claimsInSteps(
  indexes: readonly DeclaredIndex[],
  key: string,
  document: Document | undefined,
): Steps<Claims> {
  return named(heldIn(indexes, key, document));
}

/** Returns the claims of a stored value in an index that is being built. Only the first call of a step computes them. */
export function* readForBuild(
  index: DeclaredIndex,
  key: string,
  envelope: Uint8Array,
): Steps<BuiltValue> {
  const known = builtValueOf(index, key, envelope);
  if (known !== undefined) return known;
  const document = documentIn(envelope);
  const sole = soleText(index, key, document);
  if (sole !== undefined) {
    const claims = [claimTreeKey(nameOf(sole))];
    return keepBuiltValue(index, { key, envelope, document, claims, claimSet: undefined });
  }
  const meter = new StepMeter();
  const claimSet = new Set<string>();
  for (const text of yield* uniqueTexts(index, key, document)) {
    claimSet.add(claimTreeKey(nameOf(text)));
    if (meter.isDue()) yield;
  }
  return keepBuiltValue(index, { key, envelope, document, claims: [...claimSet], claimSet });
}

/**
 * Tells whether a step of a build may take the claims of a value. It may not if they are too many, or if one belongs to
 * another key or stands for too many combinations: only the command `claim` judges that.
 */
export function hasFreeClaims(
  { index, key, claims }: BuiltValue,
  { store, version }: Omit<ClaimState, "catalog">,
): boolean {
  if (claims.length > stepClaimCountMax) return false;
  for (const treeKey of claims) {
    const found = store.get(treeKey, version);
    const isTaken = found !== undefined && ownerIn(found) !== key;
    if (isTaken || isOversized(index, claimNameOf(treeKey))) return false;
  }
  return true;
}

/** Gives the claims of a value to its key. */
export function writeClaims(
  { key, claims }: BuiltValue,
  { store, version }: { readonly store: ReplicaStore; readonly version: number },
): void {
  const owner = writePooled((out) => out.latin1(claimantOf(key)));
  for (const treeKey of claims) {
    store.write(treeKey, version, EntryKind.value, owner, 0, owner.length);
  }
}

function* heldOf(
  indexes: readonly DeclaredIndex[],
  key: string,
  envelope?: Uint8Array,
): Steps<Held> {
  if (envelope === undefined || !indexes.some((index) => isClaiming(index, key))) {
    return nothingHeld;
  }
  yield;
  return yield* heldIn(indexes, key, documentIn(envelope));
}

function* heldIn(indexes: readonly DeclaredIndex[], key: string, document?: Document): Steps<Held> {
  const meter = new StepMeter();
  const held = new Map<string, DeclaredIndex>();
  for (const index of indexes.filter((one) => isClaiming(one, key))) {
    for (const text of yield* uniqueTexts(index, key, document)) {
      held.set(text, index);
      if (meter.isDue()) yield;
    }
  }
  return held;
}

function* named(held: Steps<Held>): Steps<Claims> {
  const claims = new Map<string, DeclaredIndex>();
  const meter = new StepMeter();
  for (const [text, index] of yield* held) {
    claims.set(nameOf(text), index);
    if (meter.isDue()) yield;
  }
  return claims;
}

/** Tells the name of a claim from the user keys among which it is locked. */
export function isClaimName(key: string): boolean {
  return /^\xff[\w-]{22}$/.test(key);
}

/** Returns the tree key of a claim, as a flat string: the memtable compares it often. */
export function claimTreeKey(name: string): string {
  return latin1Prepend(claimSpace, name, 0);
}

/** Returns the name in the tree key of a claim. */
export function claimNameOf(treeKey: string): string {
  return treeKey.slice(claimSpace.length);
}

function nameOf(text: string): string {
  return `\xff${createHash("sha256").update(text).digest("base64url").slice(0, 22)}`;
}

/** Returns the key that a stored claim names. */
export function ownerIn({ bytes, version }: StoreValue): string {
  return keyOfClaimant(latin1Decode(bytes, 0, bytes.length), version);
}

/** Judges the writes of one command in one shard. It changes nothing. */
export class ClaimJudge {
  readonly #writes: ReadonlyMap<string, Uint8Array | undefined>;
  readonly #state: ClaimState;
  readonly #meter = new StepMeter();
  readonly #after = new Map<string, Claims>();
  /** The notes of a key follow each other, and comparing a large value for each would be slow. */
  #lastBuilt: BuiltValue | undefined;
  /** The keys with too many combinations of values, among those that are written. */
  readonly #oversized: (readonly [DeclaredIndex, Claimant])[] = [];
  /** The claims that the writes have to take. They end after the first that is too much for a commit. */
  readonly needs: ClaimNote[] = [];

  private constructor(writes: ReadonlyMap<string, Uint8Array | undefined>, state: ClaimState) {
    this.#writes = writes;
    this.#state = state;
  }

  /** Returns a judge that knows the claims that the writes need. */
  static *of(
    writes: ReadonlyMap<string, Uint8Array | undefined>,
    state: ClaimState,
  ): Steps<ClaimJudge> {
    const judge = new ClaimJudge(writes, state);
    yield* judge.#findNeeds();
    return judge;
  }

  *#findNeeds(): Steps {
    const state = this.#state;
    const { indexes } = state.catalog;
    for (const [key, envelope] of this.#writes) {
      const after = yield* heldOf(indexes, key, envelope);
      const before = after.size === 0
        ? nothingHeld
        : yield* heldOf(indexes, key, this.#before(key));
      for (const [text, index] of after) {
        if (this.#meter.isDue()) yield;
        if (before.has(text) && isBuiltFor(index, key)) continue;
        const claimant = claimantOf(key, state.version);
        if (text === oversizedText(index)) this.#oversized.push([index, claimant]);
        if (this.needs.push({ role: "taker", name: nameOf(text), claimant }) > lockCountMax) return;
      }
    }
  }

  /** The refusal of writes that need too many claims. Only a write to a claim's own name is reported before it. */
  get excess(): Extract<CommandResult, { readonly outcome: "invalid" }> | undefined {
    const need = this.needs.at(lockCountMax);
    if (need === undefined) return undefined;
    const reason = `a commit takes up to ${lockCountMax} new values of unique indexes`;
    return { outcome: "invalid", key: need.claimant.slice(1), reason };
  }

  /** Returns the verdict on the checks of this shard. */
  *judge(checks: readonly ClaimNote[]): Steps<ClaimVerdict> {
    const { store, version } = this.#state;
    const listed = new Set<string>();
    yield* mapInSteps(checks, (one) => one.role === "taker" && listed.add(one.name + one.claimant));
    const notes: ClaimNote[] = [];
    const needed = new Set<string>();
    for (const need of this.needs) {
      const text = need.name + need.claimant;
      if (!listed.has(text)) notes.push(need);
      needed.add(text);
      if (this.#meter.isDue()) yield;
    }
    const owners = new Map<string, Claimant>();
    const oversized = [...this.#oversized];
    let clash: { index: DeclaredIndex; name: string; claimants: [Claimant, Claimant] } | undefined;
    for (const { role, name, claimant, taker = "" } of checks) {
      if (this.#meter.isDue()) yield;
      if (role === "owner") {
        if (this.#writes.has(name)) {
          return {
            outcome: "invalid",
            key: name,
            reason: "Cannot write the name of its own claim",
          };
        }
        const found = store.get(claimTreeKey(name), version);
        const owner = found === undefined ? "" : claimantOf(ownerIn(found));
        if (owner !== claimant) notes.push({ role, name, claimant: owner });
        owners.set(name, taker);
        continue;
      }
      if (role === "taker" && needed.has(name + claimant)) continue;
      const found = role === "taker" ? this.#builtValueOf(claimant) : undefined;
      const built = found && (isSteps(found) ? yield* found : found);
      const index = built && needsClaim(built, claimTreeKey(name))
        ? built.index
        : (yield* this.#claimsAfter(keyOfClaimant(claimant, version))).get(name);
      if (role === "taker" && index !== undefined && isOversized(index, name)) {
        oversized.push([index, claimant]);
      }
      if ((role === "taker") === (index !== undefined)) continue;
      // Only builds and sweeps commit claims without writes.
      coverageMark("race lost: index build claim", this.#writes.size === 0 && role === "taker");
      coverageMark("race lost: claim sweep", role === "rival" && taker === "");
      if (index === undefined || taker === "") notes.push({ role: "leaver", name, claimant });
      // A refusal goes before the end of another index's build.
      else if (clash === undefined || clash.index.wholeVersion === 0) {
        clash = { index, name, claimants: [claimant, taker] };
      }
    }
    if (notes.length > 0) return { outcome: "unclaimed", notes };
    const { excess } = this;
    if (excess !== undefined) return excess;
    const refused = oversized.find(([index]) => index.wholeVersion !== 0);
    if (refused !== undefined) {
      const reason =
        `the arrays of a key may form up to ${combinationCountMax} combinations in a unique index`;
      return { outcome: "invalid", key: refused[1].slice(1), reason };
    }
    // The commit fails one build in each attempt.
    if (oversized.length > 0 && !clash?.index.wholeVersion) {
      return clashOf(oversized[0][0], [oversized[0][1], ""]);
    }
    if (clash !== undefined) {
      const { index, name, claimants } = clash;
      const values = yield* this.#valuesOf(index, keyOfClaimant(claimants[0], version), name);
      return { ...clashOf(index, claimants), ...values !== undefined && { values } };
    }
    return { outcome: "claimed", owners };
  }

  /** Returns the stored value of a claimant in the index that is being built, if the command writes nothing. */
  #builtValueOf(claimant: Claimant): BuiltValue | Steps<BuiltValue> | undefined {
    if (this.#writes.size > 0) return undefined;
    const key = keyOfClaimant(claimant, this.#state.version);
    if (this.#lastBuilt?.key === key) return this.#lastBuilt;
    const index = this.#state.catalog.indexes.find((one) => isBeingBuilt(one) && !isAtEnd(one));
    const envelope = index && isClaiming(index, key) ? this.#before(key) : undefined;
    if (index === undefined || envelope === undefined) return undefined;
    this.#lastBuilt = builtValueOf(index, key, envelope);
    return this.#lastBuilt ?? readForBuild(index, key, envelope);
  }

  /** Returns the combination that a key holds under the name of a claim; undefined in an index of one field. */
  *#valuesOf(index: DeclaredIndex, key: string, name: string): Steps<string | undefined> {
    const envelope = fieldsOf(index).length > 1 ? this.#envelopeAfter(key) : undefined;
    if (envelope === undefined) return undefined;
    const holder = { key, document: documentIn(envelope) };
    return yield* findCombination(index, holder, (text) => nameOf(text) === name);
  }

  #envelopeAfter(key: string): Uint8Array | undefined {
    return this.#writes.has(key) ? this.#writes.get(key) : this.#before(key);
  }

  #before(key: string): Uint8Array | undefined {
    return this.#state.store.get(treeKeyOf(key), this.#state.version)?.bytes;
  }

  *#claimsAfter(key: string): Steps<Claims> {
    const claims = this.#after.get(key) ??
      (yield* this.#claimsOf(key, this.#envelopeAfter(key)));
    this.#after.set(key, claims);
    return claims;
  }

  *#claimsOf(key: string, envelope: Uint8Array | undefined): Steps<Claims> {
    const { store, catalog: { indexes } } = this.#state;
    const last = lastLarge.get(store);
    const isSame = envelope !== undefined && last?.key === key && last.indexes === indexes &&
      Buffer.compare(last.envelope, envelope) === 0;
    if (isSame) return last.claims;
    const claims = yield* named(heldOf(indexes, key, envelope));
    if (envelope !== undefined && claims.size > stepClaimCountMax) {
      lastLarge.set(store, { indexes, key, envelope: new Uint8Array(envelope), claims });
    }
    return claims;
  }
}

/** Returns whether a claim's name stands for too many combinations. */
export function isOversized(index: DeclaredIndex, name: string): boolean {
  return fieldsOf(index).length > 1 &&
    name === oversizedNames.getOrInsertComputed(index, () => nameOf(oversizedText(index)));
}

function clashOf(index: DeclaredIndex, claimants: readonly [Claimant, Claimant]) {
  const clash = [claimants[0].slice(1), claimants[1].slice(1)] as const;
  const refusal = { outcome: "not_unique", key: clash[0], field: index.fields } as const;
  if (index.wholeVersion !== 0) return refusal;
  return { ...refusal, failure: { ...endOfBuild(index), clash } };
}
