/**
 * Decides whether a node's settings let it create a cluster, join one, or restart as a member.
 *
 * @module
 */
import { equalFields, strongerThan, whyWeaker } from "../../config/equal_settings.ts";
import {
  allowsWeaker,
  type JoinFacts,
  listedTokens,
  type NodeSettings,
  reportedSettings,
  type RootTokenState,
} from "../../node/mod.ts";

/** Returns why a node must not become an initial member beside some others. */
export function whyFounderRefused(
  node: NodeSettings,
  others: readonly NodeSettings[],
): string | undefined {
  // Without the flag, a data node would accept writes before the cluster becomes a standby.
  const standby = others.find(({ settings: { follow } }) =>
    follow !== undefined && follow !== node.settings.follow
  );
  if (standby === undefined || node.role !== "data") return whyWeaker(node, others);
  return `${node.name} must be started with the same --follow as ${standby.name}`;
}

/** Returns why a node must not join. */
export function whyNewcomerRefused(
  node: NodeSettings,
  facts: Pick<JoinFacts, "members" | "state" | "hasApiTokens">,
): string | undefined {
  // Once there are API-issued tokens, every member requires a token.
  const fields = equalFields.filter(({ secret }) => secret !== "tokens" || !facts.hasApiTokens);
  return whyWeaker(node, facts.members, fields) ?? whyTokensRefused(node, facts);
}

/**
 * Returns why a member must not start with its present settings. It may lack a protection that it has never had, so
 * that members can enable one in turn.
 *
 * @param state The meta state in the member's data directory.
 */
export function whyRestartRefused(
  { name, settings }: Omit<NodeSettings, "role">,
  state: RootTokenState,
): string | undefined {
  const reports = reportedSettings(state);
  const before = reports.find((one) => one.name === name);
  if (before === undefined) return undefined;
  const node = { ...before, settings };
  const lowered = equalFields.filter((field) =>
    field.isGuardedAtRestart !== true &&
    (before.settings[field.name] === undefined || strongerThan(node, [before], field).length > 0)
  );
  return whyWeaker(node, reports.filter((one) => one !== before), lowered);
}

/**
 * A token that no member has may have been removed without a retirement. In a cluster without tokens, it would also make
 * all other members respond with 503.
 */
function whyTokensRefused(
  node: NodeSettings,
  { members, state }: Pick<JoinFacts, "members" | "state">,
): string | undefined {
  if (allowsWeaker(node.settings, "accessTokenFile")) return undefined;
  const known = new Set(
    members.flatMap(({ settings }) => listedTokens(state, settings)).map((one) => one.fingerprint),
  );
  const tokens = listedTokens(state, node.settings);
  const valid = tokens.filter(({ retirementId }) => retirementId === undefined);
  const advice = known.size === 0
    ? "start it without root tokens, or first give them to the members"
    : "give it the members' current --access-token-file";
  if (tokens.length > 0 && valid.length === 0) {
    return `${node.name} has only root tokens that were retired: ${advice}`;
  }
  const unknown = valid.find(({ fingerprint }) => !known.has(fingerprint));
  if (unknown === undefined || members.length === 0) return undefined;
  const token = unknown.name === "" ? "an unnamed root token" : `a root token ${unknown.name}`;
  return `${node.name} has ${token} whose secret no member has: ${advice}`;
}
