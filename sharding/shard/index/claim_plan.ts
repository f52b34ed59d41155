/**
 * The plan of a commit for its claims (`claims.ts`). Shards tell **notes** where the plan is wrong, and the plan gives
 * them **checks**. Both have one form:
 *
 * | role     | as a note                                  | as a check                                               |
 * | -------- | ------------------------------------------ | -------------------------------------------------------- |
 * | `taker`  | the holder needs the claim                 | the holder has the value after the commit                |
 * | `owner`  | the claim names the holder                 | the claim names the holder, and is to name the taker     |
 * | `rival`  |                                            | the holder lacks the value after the commit              |
 * | `leaver` | the holder does not take or give it up     |                                                          |
 *
 * ```
 * varint count, each: u8 role | name, holder and taker: varint length, text each
 * ```
 *
 * On disk: never renumber.
 *
 * @module
 */
import { type ByteReader, type ByteWriter, UnknownFormatError } from "../../../storage/env/mod.ts";
import { stampedKey, stampOf } from "../key_codec.ts";

const roles = ["taker", "owner", "rival", "leaver"] as const;

/** A key after "k"; or after "s" without its end, if the commit stamps it; or empty for none. */
export type ClaimHolder = string;

/** A note or a check. */
export interface ClaimNote {
  readonly role: typeof roles[number];
  /** That of the claim. */
  readonly name: string;
  readonly holder: ClaimHolder;
  readonly taker?: ClaimHolder;
}

/** Most bytes of the holders in the checks of one commit over several shards. Each check repeats its keys. */
export const holdersSizeBytesMax = 16_777_216;

/** Returns the place of the first note or check with which there are more than that; -1 if all fit. */
export function firstTooLarge(notes: readonly ClaimNote[]): number {
  let sizeBytes = 0;
  return notes.findIndex(({ holder, taker = "" }) =>
    (sizeBytes += holder.length + taker.length) > holdersSizeBytesMax
  );
}

/** Returns a key as a holder. @param version That of the commit that writes it, if one does. */
export function holderOf(key: string, version?: number): ClaimHolder {
  const stamp = version === undefined ? undefined : stampOf(version);
  return stamp !== undefined && key.endsWith(stamp) ? `s${key.slice(0, -stamp.length)}` : `k${key}`;
}

/** Returns the key of a holder in the commit of a version. */
export function keyOfHolder(holder: ClaimHolder, version: number): string {
  return holder[0] === "s" ? stampedKey(holder.slice(1), version) : holder.slice(1);
}

/** Returns the key that a check locks, in the shard of that key. */
export function lockedKeyOf({ role, name, holder }: ClaimNote): string {
  return role === "owner" ? name : holder.slice(1);
}

/** The claims that a commit takes or removes, as far as it knows. */
export class ClaimPlan {
  /** By name. A claim without a taker is removed. */
  readonly #claims = new Map<string, { readonly takers: Set<ClaimHolder>; owner: ClaimHolder }>();

  /** Takes notes. A claim counts as free until one tells its owner. */
  amend(notes: readonly ClaimNote[]): void {
    for (const { role, name, holder } of notes) {
      const claim = this.#claims.get(name) ?? { takers: new Set(), owner: "" };
      this.#claims.set(name, claim);
      if (role === "taker") claim.takers.add(holder);
      if (role === "owner") claim.owner = holder;
    }
    for (const { role, name, holder } of notes) {
      const takers = role === "leaver" ? this.#claims.get(name)?.takers : undefined;
      takers?.delete(holder);
      if (takers?.size === 0) this.#claims.delete(name);
    }
  }

  get checks(): ClaimNote[] {
    const checks: ClaimNote[] = [];
    for (const [name, { takers, owner }] of this.#claims) {
      const [taker = ""] = takers;
      checks.push({ role: "owner", name, holder: owner, taker });
      for (const holder of takers) checks.push({ role: "taker", name, holder });
      for (const holder of new Set([owner, ...takers])) {
        if (holder !== taker && holder !== "") checks.push({ role: "rival", name, holder, taker });
      }
    }
    return checks;
  }
}

/** Appends notes or checks. */
export function encodeClaimNotes(out: ByteWriter, notes: readonly ClaimNote[]): void {
  out.varint(notes.length);
  for (const { role, name, holder, taker = "" } of notes) {
    out.u8(roles.indexOf(role));
    for (const text of [name, holder, taker]) out.latin1Prefixed(text);
  }
}

/** Reads notes or checks. @throws {MalformedBytesError} */
export function decodeClaimNotes(reader: ByteReader): ClaimNote[] {
  const notes: ClaimNote[] = [];
  const text = () => reader.latin1Prefixed();
  for (let count = reader.varint(); count > 0; count--) {
    const role = roles.at(reader.u8());
    if (role === undefined) throw new UnknownFormatError("A claim has a role of a later version");
    notes.push({ role, name: text(), holder: text(), taker: text() });
  }
  return notes;
}
