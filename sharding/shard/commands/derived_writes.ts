/**
 * Marks the writes that depend on their key's previous value or version, so that linked clusters list two of them as a
 * conflict even if their results are equal.
 *
 * It applies once the settings of links name the rules of peer protocol 20, so older entries replay as they always did.
 *
 * @module
 */
import type { Steps } from "../../../storage/env/mod.ts";
import type { Intent } from "../conflicts/rule.ts";
import type { Check } from "./check.ts";
import type { Commit, Effects } from "./commit.ts";

const replacing: Intent = { kind: "derived", delta: undefined, isReplacing: true };

/** Returns the intents of a command that writes one key. */
export function intentsOfKey(
  key: string,
  isDerived: boolean,
  { links }: Commit,
): Effects["intents"] {
  return isDerived && links?.mergeRules !== undefined ? new Map([[key, replacing]]) : undefined;
}

/** Marks the keys that a transaction has both checked and replaced. Arithmetic and touches still merge. */
export function* markChecked(
  intents: Map<string, Intent | undefined>,
  checks: readonly Check[],
  { links, meter }: Commit,
): Steps {
  if (links?.mergeRules === undefined || checks.length === 0) return;
  const checked = new Set(checks.flatMap((check) => "key" in check ? [check.key] : []));
  const ranges = checks.flatMap((check) => "range" in check ? [check.range] : []);
  for (const [key, intent] of intents) {
    if (intent !== undefined) continue;
    const isChecked = checked.has(key) ||
      ranges.some(({ start = "", end }) => key >= start && (end === undefined || key < end));
    if (isChecked) intents.set(key, replacing);
    if (meter.isDue(ranges.length)) yield;
  }
}
