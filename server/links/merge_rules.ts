/**
 * Chooses the merge rules of this site (`LinkSettings.mergeRules`).
 *
 * Expiries merge only while every site in the directory has peer protocol 20, which a site announces together with
 * its acceptance of tagged sessions.
 *
 * @module
 */
import type { MergeRules } from "../../sharding/shard/conflicts/settings.ts";
import type { Head } from "./message.ts";
import { rootsAcceptingTags, type TagsConfig } from "./session_tags.ts";
import type { Definition, States } from "./states.ts";

/** The first cluster version whose nodes all know the rules. */
const mergeRulesVersion = 20;

/** Returns the rules that a site with some links may follow. */
export function mergeRulesOf(
  states: States,
  links: readonly Definition[],
  config: TagsConfig,
): MergeRules["mergeRules"] {
  if (config.mark.version < mergeRulesVersion) return states.links?.mergeRules;
  if (states.links === undefined) return "local";
  const roots = rootsAcceptingTags(states, config);
  const sites = [...states.rows, ...links.map(({ peer }) => peer)];
  return sites.every(({ root }) => roots.includes(root)) ? "shared" : "local";
}

/** In a change: declares other rules, if that is due. */
export async function settleMergeRules(states: States, config: TagsConfig): Promise<void> {
  // Declaring would clear the mark of a restore.
  if (states.settings.isRestored) return;
  const mergeRules = mergeRulesOf(states, states.book.links, config);
  if (mergeRules !== states.settings.mergeRules) await states.declare({ mergeRules });
}

/** Returns whether the sender of a message merges expiries. */
export function mergesExpiries({ from, acceptTags }: Head): boolean {
  return acceptTags?.includes(from.root) === true;
}
