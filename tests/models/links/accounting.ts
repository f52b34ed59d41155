/**
 * Checks what the rules of peer protocol 20 add: no update and no change of an expiry is lost without a conflict, and a
 * write competes only for what it has changed. Like `oracle.ts`, it knows only what each writer had observed.
 *
 * @module
 */
import { ok } from "node:assert/strict";
import { nameText } from "../../../sharding/shard/conflicts/write.ts";
import type { Deed } from "./oracle.ts";

/** A key at rest, before any of its writes has expired. */
export interface Account {
  readonly text: string | undefined;
  readonly expiry: number | undefined;
  readonly held: readonly string[];
  /** The names of the lost writes. */
  readonly lost: readonly string[];
}

const secondMicros = 1_000_000;

/** Returns whether one deed had observed another. */
export type Knows = (deed: Deed, other: Deed) => boolean;

/** Throws if a deed of a current cluster is neither reflected, nor overwritten, nor listed. */
export function judgeAccount(deeds: readonly Deed[], account: Account, knows: Knows): void {
  const writes = deeds.filter(({ made }) => made.length > 0);
  const isCounter = deeds.some(({ delta }) => delta !== undefined);
  judgeUpdates(writes, account);
  judgeTouches(writes, account, knows);
  for (const deed of writes.filter((one) => one.mergeRules && changesExpiry(one))) {
    // The TTL of an increment that creates its key applies only to that increment.
    if (deed.kind === "add" && deed.expiryBefore === undefined) continue;
    const at = deed.expiry ?? Infinity;
    const isShortening = at < (deed.expiryBefore ?? 0);
    const isCoveredBy = (other = Infinity) =>
      other === at || (isCounter && Math.abs(other - at) <= secondMicros) ||
      (!isShortening && at < other && other < Infinity);
    const isAccounted = (account.text !== undefined && isCoveredBy(account.expiry)) ||
      deeds.some((other) =>
        other === deed || knows(other, deed)
          ? isAmong(other, account.lost) || (other !== deed && replacesExpiry(other))
          : !knows(deed, other) && changesExpiry(other) && isCoveredBy(other.expiry)
      );
    ok(isAccounted, `The expiry ${at} is lost without a conflict`);
  }
  // The renewals of a counter are listed, but do not merge with other changes of the expiry.
  if (isCounter) return;
  if (account.text === undefined || writes.some((one) => one.mergeRules !== "shared")) return;
  const changes = writes.filter(changesExpiry);
  const isCurrent = changes.some((deed) =>
    deed.expiry === account.expiry && !changes.some((other) => other !== deed && knows(other, deed))
  );
  const hasConflicts = account.lost.length > 0 || deeds.some(({ hasLost }) => hasLost);
  const isStated = writes.some((one) => one.kind === "set" && one.expiry === account.expiry);
  const mayBeStated = isStated && account.expiry === undefined;
  ok(isCurrent || hasConflicts || mayBeStated, "A key has an expiry that was replaced");
}

/** Of concurrent writes that leave the shown value, only one is unlisted if one of them is an update. */
function judgeUpdates(writes: readonly Deed[], { text, held, lost }: Account): void {
  const equal = writes.filter((one) =>
    one.mergeRules && one.kind !== "touch" && one.text === text && isAmong(one, held)
  );
  const unlisted = equal.filter((one) => !isAmong(one, lost));
  const [top] = unlisted.toSorted((left, right) => right.made[0].rank - left.made[0].rank);
  const isSilent = unlisted.some((one) => one !== top && (one.isChecked || top.isChecked));
  ok(!isSilent || lost.length > 0, "An update is lost because another has the same result");
}

/** A word that was replaced is shown only if a write other than a `touch` has kept it. */
function judgeTouches(writes: readonly Deed[], { text, lost }: Account, knows: Knows): void {
  // A document that was created independently merges with the touched one, and the replacement is listed.
  const created = writes.filter((one) => one.expiryBefore === undefined && one.text?.[0] === "{");
  if (created.length > 1 && lost.length > 0 && text?.[0] === "{") return;
  const others = writes.filter((one) => one.kind !== "touch" || !one.mergeRules);
  for (const word of text?.match(/w\d+/g) ?? []) {
    const keepers = others.filter((one) => one.text?.includes(`"${word}"`));
    const enders = others.filter(({ ended }) => ended.includes(word));
    const isKept = keepers.some((one) => !enders.some((ender) => knows(ender, one)));
    ok(isKept || writes.some(({ hasLost }) => hasLost), `A touch has brought ${word} back`);
  }
}

function changesExpiry({ text, expiry = Infinity, expiryBefore }: Deed): boolean {
  return text !== undefined && expiry !== expiryBefore;
}

/** A write of release 0.6.0 takes the expiry as its own. */
function replacesExpiry(deed: Deed): boolean {
  const isPlainPut = deed.kind === "set" && deed.expiry === undefined;
  return changesExpiry(deed) || deed.text === undefined || isPlainPut || !deed.mergeRules ||
    deed.isDecision === true;
}

function isAmong({ made }: Deed, names: readonly string[]): boolean {
  return made.some((write) => names.includes(nameText(write)));
}
