/**
 * The plan of a commit for its claims (`claims.ts`). Shards tell **notes** where the plan is wrong, and the plan gives
 * them **checks**. Both have one form:
 *
 * | role     | as a note                            | as a check                                             |
 * | -------- | ------------------------------------ | ------------------------------------------------------ |
 * | `taker`  | the claimant needs the claim         | the claimant has the value after the commit            |
 * | `owner`  | the claim names the claimant         | the claim names the claimant, and is to name the taker |
 * | `rival`  |                                      | the claimant lacks the value after the commit          |
 * | `leaver` | the check of the claimant has failed |                                                        |
 *
 * ```
 * varint count, each: u8 role | name, claimant and taker: varint length, text each
 * ```
 *
 * On disk: never renumber.
 *
 * @module
 */
import { type ByteReader, type ByteWriter, UnknownFormatError } from "../../../storage/env/mod.ts";
import { stampedKey, stampOf } from "./key_codec.ts";

const roles = ["taker", "owner", "rival", "leaver"] as const;

/**
 * A user key in a form that is known before the version of its commit: "k" and the key; or "s" and the key without the
 * stamp that the commit will give it; or empty for no key.
 */
export type Claimant = string;

/** A note or a check. */
export interface ClaimNote {
  readonly role: typeof roles[number];
  /** That of the claim. */
  readonly name: string;
  readonly claimant: Claimant;
  readonly taker?: Claimant;
}

/** Most bytes of the claimants in the checks of one commit over several shards. Each check repeats its keys. */
export const claimantsSizeBytesMax = 16_777_216;

/** Returns the place of the first note or check with which there are more than that; -1 if all fit. */
export function firstTooLarge(notes: readonly ClaimNote[]): number {
  let sizeBytes = 0;
  return notes.findIndex(({ claimant, taker = "" }) =>
    (sizeBytes += claimant.length + taker.length) > claimantsSizeBytesMax
  );
}

/** Returns a key as a claimant. @param version That of the commit that writes it, if one does. */
export function claimantOf(key: string, version?: number): Claimant {
  const stamp = version === undefined ? undefined : stampOf(version);
  return stamp !== undefined && key.endsWith(stamp) ? `s${key.slice(0, -stamp.length)}` : `k${key}`;
}

/** Returns the key of a claimant in the commit of a version. */
export function keyOfClaimant(claimant: Claimant, version: number): string {
  return claimant[0] === "s" ? stampedKey(claimant.slice(1), version) : claimant.slice(1);
}

/** Returns the key that a check locks, in the shard of that key. */
export function lockedKeyOf({ role, name, claimant }: ClaimNote): string {
  return role === "owner" ? name : claimant.slice(1);
}

/** The claims that a commit takes or removes, as far as it knows. */
export class ClaimPlan {
  /** By name. A claim without a taker is removed. */
  readonly #claims = new Map<string, { readonly takers: Set<Claimant>; owner: Claimant }>();

  /** Takes notes. A claim counts as free until one tells its owner. */
  amend(notes: readonly ClaimNote[]): void {
    for (const { role, name, claimant } of notes) {
      const claim = this.#claims.get(name) ?? { takers: new Set(), owner: "" };
      this.#claims.set(name, claim);
      if (role === "taker") claim.takers.add(claimant);
      if (role === "owner") claim.owner = claimant;
    }
    for (const { role, name, claimant } of notes) {
      const takers = role === "leaver" ? this.#claims.get(name)?.takers : undefined;
      takers?.delete(claimant);
      if (takers?.size === 0) this.#claims.delete(name);
    }
  }

  get checks(): ClaimNote[] {
    const checks: ClaimNote[] = [];
    for (const [name, { takers, owner }] of this.#claims) {
      const [taker = ""] = takers;
      checks.push({ role: "owner", name, claimant: owner, taker });
      for (const claimant of takers) checks.push({ role: "taker", name, claimant });
      for (const claimant of new Set([owner, ...takers])) {
        if (claimant !== taker && claimant !== "") {
          checks.push({ role: "rival", name, claimant, taker });
        }
      }
    }
    return checks;
  }
}

/** Appends notes or checks. */
export function encodeClaimNotes(out: ByteWriter, notes: readonly ClaimNote[]): void {
  out.list(notes, (out, { role, name, claimant, taker = "" }) => {
    out.u8(roles.indexOf(role));
    for (const text of [name, claimant, taker]) out.latin1Prefixed(text);
  });
}

/** Reads notes or checks. @throws {MalformedBytesError} */
export function decodeClaimNotes(reader: ByteReader): ClaimNote[] {
  const text = () => reader.latin1Prefixed();
  return reader.list(() => {
    const role = roles.at(reader.u8());
    if (role === undefined) throw new UnknownFormatError("A claim has a role of a later version");
    return { role, name: text(), claimant: text(), taker: text() };
  });
}
