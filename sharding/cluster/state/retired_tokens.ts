/**
 * Decides from the members' reports (`member_settings.ts`) which root tokens are retired.
 *
 * A token is retired once a majority of the voters has removed it. So a member that is down delays nothing, and in a
 * cluster with several voters, a mistake on one node retires no token that the others have. A token that a majority
 * once had is also retired when the last member that has it removes it, or leaves.
 *
 * Invariants:
 *
 *  1. A report without a valid token removes none, so a lost or stale file never retires the last token.
 *  2. A report with retired tokens removes a token only if the member's previous report had all of these. Otherwise
 *     an outdated file has returned, and lacks the token by mistake.
 *  3. Only a reinstatement that names the ID of a retirement undoes it.
 *
 * @module
 */
import type { NodeId } from "../../../consensus/mod.ts";
import { votingMembers } from "./machines.ts";
import type { OwnSettings, ReportsState } from "./member_settings.ts";

/** A retirement. It is archived, and inherited by standbys and restored clusters. */
export interface RetiredToken {
  readonly id: string;
  readonly name: string;
  readonly fingerprint: string;
  /** That of the cluster that has retired it. */
  readonly fingerprintKey: string;
  /** The record stays, so that an import does not repeat the retirement. */
  readonly isReinstated?: true;
}

/** A root token in a report. */
export interface ListedToken {
  readonly name: string;
  readonly fingerprint: string;
  /** Set if it is retired. */
  readonly retirementId?: string;
}

interface TrackedToken extends Omit<ListedToken, "retirementId"> {
  readonly listedBy: readonly NodeId[];
  readonly removedBy: readonly NodeId[];
  /** Set once a majority of the voters has had it. */
  readonly isEstablished: boolean;
}

/** The part of the meta state with the root tokens. Known since version 20. */
export interface RootTokenState extends ReportsState {
  readonly trackedTokens?: readonly TrackedToken[];
  /** Oldest first. */
  readonly retiredTokens?: readonly RetiredToken[];
}

/** Adds the retirements of an archived cluster. */
export interface RetirementImport {
  readonly kind: "retired_tokens";
  readonly tokens: readonly RetiredToken[];
}

const retiredCountMax = 1_000;

/** Returns the form of a token in a report. Stored in the meta group. */
export function tokenEntry({ name, fingerprint, retirementId = "" }: ListedToken): string {
  return `${name}:${fingerprint}:${retirementId}`;
}

/** Returns the root tokens of a report, with the retirements that its sender may not have known. */
export function listedTokens(
  { retiredTokens = [] }: Pick<RootTokenState, "retiredTokens">,
  { accessTokenFile: entries }: OwnSettings = {},
): readonly ListedToken[] {
  return (typeof entries === "object" ? entries : []).map((entry) => {
    const [name, fingerprint, reportedId] = entry.split(":");
    const retirement = retiredTokens.find((one) =>
      !one.isReinstated && (one.fingerprint === fingerprint || one.id === reportedId)
    );
    return { name, fingerprint, retirementId: retirement?.id };
  });
}

/**
 * Records the tokens that a member has just reported, and those that it reinstates.
 *
 * @param previous The report that was replaced.
 */
export function withListedTokens<State extends RootTokenState>(
  before: State,
  id: NodeId,
  previous?: OwnSettings,
): State {
  const settings = before.memberSettings?.[id] ?? {};
  const state = withReinstatements(before, settings);
  const { valid = [], retired = [] } = Object.groupBy(
    listedTokens(state, settings),
    ({ retirementId }) => retirementId === undefined ? "valid" : "retired",
  );
  if (valid.length === 0) return state;
  const earlier = new Set(listedTokens(state, previous).map(({ fingerprint }) => fingerprint));
  const mayRemove = (token: TrackedToken): boolean =>
    retired.length === 0 ||
    [token, ...retired].every(({ fingerprint }) => earlier.has(fingerprint));
  const tracked = new Map(state.trackedTokens?.map((token) => [token.fingerprint, token]));
  const listed = new Set(valid.map(({ fingerprint }) => fingerprint));
  const blank = { listedBy: [], removedBy: [], isEstablished: false };
  for (const { name, fingerprint } of valid) {
    tracked.getOrInsert(fingerprint, { name, fingerprint, ...blank });
  }
  const trackedTokens = [...tracked.values()].map((token): TrackedToken => {
    if (!listed.has(token.fingerprint) && !mayRemove(token)) return token;
    const listedBy = token.listedBy.filter((other) => other !== id);
    const removedBy = token.removedBy.filter((other) => other !== id);
    if (listed.has(token.fingerprint)) listedBy.push(id);
    else if ([...token.listedBy, ...token.removedBy].includes(id)) removedBy.push(id);
    const isEstablished = token.isEstablished || isMajority(state, [...listedBy, ...removedBy]);
    return { ...token, listedBy, removedBy, isEstablished };
  });
  return { ...state, trackedTokens };
}

/** Retires the tokens that are due after a report or a change of the members, and returns them. */
export function withRetirements<State extends RootTokenState>(
  state: State,
  atMicros: number,
): { readonly state: State; readonly retired: readonly RetiredToken[] } {
  const { trackedTokens, fingerprintKey, members } = state;
  if (trackedTokens === undefined || fingerprintKey === undefined) return { state, retired: [] };
  const isMember = (id: NodeId): boolean => members.some(({ nodeId }) => nodeId === id);
  const current = trackedTokens.map((token) => (
    { ...token, listedBy: token.listedBy.filter(isMember) }
  ));
  const due = current.filter(({ listedBy, removedBy, isEstablished }) =>
    isMajority(state, removedBy) ||
    (isEstablished && listedBy.length === 0 && removedBy.some(isMember))
  );
  const retired = due.map(({ name, fingerprint }, index) => (
    { id: `${atMicros.toString(36)}-${index + 1}`, name, fingerprint, fingerprintKey }
  ));
  const kept = current.filter((token) => token.listedBy.length > 0 && !due.includes(token));
  const retiredTokens = mergedRetirements(state.retiredTokens, retired);
  return { state: { ...state, trackedTokens: kept, retiredTokens }, retired };
}

/** Adds retirements to a list, which is returned as it is if they change nothing. A reinstatement prevails. */
export function mergedRetirements(
  known: readonly RetiredToken[] | undefined,
  added: readonly RetiredToken[] = [],
): readonly RetiredToken[] | undefined {
  const byId = new Map(known?.map((token) => [token.id, token]));
  const news = new Set<RetiredToken>();
  for (const token of added) {
    const same = byId.get(token.id);
    if (same !== undefined && (same.isReinstated || !token.isReinstated)) continue;
    byId.set(token.id, token);
    news.add(token);
  }
  // IDs begin with the time, so the oldest are dropped.
  const merged = [...byId.values()].sort((left, right) => left.id < right.id ? -1 : 1)
    .slice(-retiredCountMax);
  return merged.some((token) => news.has(token)) ? merged : known;
}

function withReinstatements<State extends RootTokenState>(
  state: State,
  { reinstateToken: ids }: OwnSettings,
): State {
  if (typeof ids !== "object") return state;
  const reinstated = state.retiredTokens?.filter(({ id }) => ids.includes(id))
    .map((token) => ({ ...token, isReinstated: true as const }));
  return { ...state, retiredTokens: mergedRetirements(state.retiredTokens, reinstated) };
}

function isMajority({ members }: ReportsState, ids: readonly NodeId[]): boolean {
  const voters = votingMembers(members);
  return 2 * voters.filter(({ nodeId }) => ids.includes(nodeId)).length > voters.length;
}
