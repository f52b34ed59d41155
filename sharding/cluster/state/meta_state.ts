/**
 * The state of the meta group, and its commands as pure functions: the same result on every member.
 *
 * Invariants:
 *
 *  1. A node id is never used twice.
 *  2. Two members never share a name, and two living members never share an address.
 *  3. A node gets a place once: with the nonce of a member that has taken part it is somebody new.
 *  4. Events are numbered without gaps; the last thousand are kept.
 *
 * @module
 */
import { type NodeId, protocolVersionMax } from "../../../consensus/mod.ts";
import { CodedError, UnknownFormatError } from "../../../storage/env/mod.ts";
import { restoredTimelineFromReason } from "../../legacy/event_reasons.ts";
import { type AccessChange, type AccessState, emptyAccess, withAccess } from "./access_state.ts";
import { afterForcedRecovery, type ArchiveChange, withArchive } from "./archive_state.ts";
import {
  type Configuration,
  type ConfigurationImport,
  nothingImported,
  withImport,
} from "./imported_configuration.ts";
import { dailyCountOf } from "./event_limit.ts";
import {
  type LayoutRecord,
  layoutRecordOf,
  recordOfAcceptance,
  recordOfRaise,
  recordOfRemoval,
  replicationFactorOf,
} from "./expected_layout.ts";
import { isThread, membersCalled, votingMembers } from "./machines.ts";
import {
  type AcceptedPoint,
  type AdminOutcome,
  type ClusterEvent,
  type ClusterSettings,
  clusterSettingsDefault,
  type LeaderChoice,
  type Member,
  type MemberIntroduction,
  type SettingsChange,
  withoutEtcdUrl,
} from "./member.ts";
import { type ReportCommand, withoutFormerReports, withReport } from "./member_settings.ts";
import {
  type PlacementChange,
  withHolder,
  withPlacementChange,
  withRecovery,
  withSourcesTogether,
} from "./placement_state.ts";
import {
  type Reconciliation,
  type ReconciliationChange,
  type StaleShard,
  startedReconciliation,
  withReconciliationChange,
} from "./reconciliation_state.ts";
import {
  mergedRetirements,
  type RetirementImport,
  type RootTokenState,
  withListedTokens,
  withRetirements,
} from "./retired_tokens.ts";
import {
  type Recovery,
  shardIdOf,
  type ShardsChange,
  type ShardsState,
  stepOf,
  withShardsChange,
} from "./shards_state.ts";
import { replayOf, roleOf, type RoleState } from "./cluster_role.ts";
import { type RoleCommand, transition } from "./role_transitions.ts";
import type { RetryScope } from "./retry_scope.ts";
import { changeRecordOf, withSettingsChange } from "./settings_change.ts";
import { TokenTable } from "./token_table.ts";

/** The access token with which a link calls its peer (`server/links/link_tokens.ts`). */
export interface LinkToken {
  /** The name of the link. */
  readonly name: string;
  readonly id: number;
  readonly token: string;
}

/** The replicated state, stored and sent as JSON. Plain data, except for the table of tokens. */
export interface MetaState extends RoleState, RootTokenState {
  /** Empty until the cluster is created. */
  readonly clusterId: string;
  /** Its last IDs before forced recoveries. Releases before 0.6.0 add none, so no command may depend on them. */
  readonly formerClusterIds?: readonly string[];
  readonly nextNodeId: NodeId;
  /** In order of `nodeId`. */
  readonly members: readonly Member[];
  /** The last removed ids. A node with such an id is refused. */
  readonly removedIds: readonly NodeId[];
  /** The last removed members. A group may need one until its membership has changed. */
  readonly leaving: readonly Member[];
  readonly settings: ClusterSettings;
  /** The end of the last window of versions: see `oracle.ts`. 0 while there is one shard. */
  readonly windowEnd: number;
  /** Absent until the first token, quota or seal. */
  readonly access?: AccessState;
  /** Gives unnamed root tokens their IDs (`server/requests/access/token_ids.ts`). Absent until a member has had one. */
  readonly namingKey?: string;
  /** Absent until a link has needed the log. */
  readonly links?: readonly LinkPosition[];
  /** Absent until a link has had a token. Secret: it must reach no archive, log or response. */
  readonly linkTokens?: readonly LinkToken[];
  /** Set by a promotion. Read it with `retryScopeOf`. */
  readonly retryScope?: RetryScope;
  /** Replicas that each shard was to have when the cluster was made; absent for one on each node with data. */
  readonly replicaCount?: number;
  /** Read it with `expectedLayoutOf`. Known since version 20. */
  readonly layoutRecord?: LayoutRecord;
  /** Absent while the cluster has the shards with which it was made. */
  readonly shards?: ShardsState;
  /** Absent until the layout of the leaders has first changed without a setting. */
  readonly leaderChoice?: LeaderChoice;
  /** Absent until the first forced recovery of a cluster with several shards. */
  readonly reconciliation?: Reconciliation;
  /** See `recovered_version.ts`. Absent unless the last forced recovery has given one. */
  readonly recoveredVersion?: number;
  /** Set by an offline restore. Earlier releases record only an event, which later ones displace. */
  readonly isRestored?: true;
  /** The source of an offline restore. Read it with `sourceTimeline`. Releases up to 0.6.0 record only an event. */
  readonly restoredTimeline?: string;
  /** Only release 0.6.0 reads it: see `sharding/legacy/feature_records.ts`. */
  readonly features?: readonly string[];
  /** The cluster version (`cluster_version.ts`). Absent until this release has created or started the cluster. */
  readonly finalizedProtocol?: number;
  /**
   * When the cluster may last have got idempotency records of protocol 19: at its raise to version 20, or from another
   * cluster. Absent below version 20.
   */
  readonly legacyRecordsAtMicros?: number;
  readonly nextSequence: number;
  /** Oldest first. */
  readonly events: readonly ClusterEvent[];
}

/** The version that no horizon passes, for the link of a name: see `links/holds.ts`. */
export interface LinkPosition {
  readonly target: string;
  readonly position: number;
  /** Bytes that are known to be written behind it. */
  readonly sizeBytes: number;
}

/** An event without the fields that are added when it is applied. */
export type EventText = Omit<ClusterEvent, "sequence" | "atMicros">;

/** A node that joins or has moved. */
interface Arrival {
  readonly who: MemberIntroduction;
  /**
   * Members that the leader found to be gone from this address. Any other member at the address keeps it.
   * Absent in entries of older versions, which did not check the address.
   */
  readonly goneIds?: readonly NodeId[];
}

interface JoinCommand extends Arrival {
  /** `thread` is the same for a further thread. Known since version 13. */
  readonly kind: "join" | "thread";
  readonly replacedId?: NodeId;
  /** Further threads that have lost their data with the replaced member. */
  readonly lostIds?: readonly NodeId[];
  /** The highest protocol of the node's release. Absent in entries before release 0.5.0. */
  readonly protocol?: number;
}

/** A command in the log of the meta group. */
export type MetaCommand =
  | {
    readonly kind: "create";
    readonly clusterId: string;
    readonly members: readonly Member[];
    readonly replicaCount?: number;
    /** The cluster version, from 20 on. */
    readonly protocol?: number;
  }
  | JoinCommand
  | Arrival & Pick<Member, "nodeId" | "logEnd"> & { readonly kind: "announce" }
  | Arrival & { readonly kind: "expect" }
  | {
    readonly kind: "remove";
    readonly nodeId: NodeId;
    readonly reason: string;
    /** The last removed member when this removal was checked; absent if that does not matter. */
    readonly behindId?: NodeId;
  }
  | { readonly kind: "promote"; readonly nodeId: NodeId; readonly reason: string }
  /** Gives a dead member's place to a learner. */
  | {
    readonly kind: "replace";
    readonly nodeId: NodeId;
    readonly spareId: NodeId;
    readonly reason: string;
  }
  | { readonly kind: "drain"; readonly nodeId: NodeId }
    & Pick<Member, "isDraining" | "isEmptying" | "isRemoving">
  | SettingsChange<Partial<ClusterSettings>> & {
    readonly kind: "set";
    /** Accepts the current layout, with these failure points. Known since version 20. */
    readonly acceptedPoints?: readonly AcceptedPoint[];
  }
  /** Known since version 16. */
  | { readonly kind: "leaders"; readonly choice: LeaderChoice; readonly reason: string }
  | {
    readonly kind: "event";
    readonly event: EventText;
    /** Refuses the event if the last day has this many of its kind. Known since version 20. */
    readonly dailyCountMax?: number;
  }
  /** Lets the leader give versions up to `end`. */
  | { readonly kind: "window"; readonly end: number }
  /** Known since version 5 of the peers' protocol: older programs stop before it. */
  | { readonly kind: "archive"; readonly change: ArchiveChange; readonly event?: EventText }
  | RoleCommand
  /** Known since version 20. */
  | ReportCommand
  | RetirementImport
  /** Known since version 7 of the peers' protocol. */
  | { readonly kind: "shards"; readonly change: ShardsChange }
  /** Known since version 9. */
  | { readonly kind: "place"; readonly change: PlacementChange }
  /** Replaces all positions of links. Known since version 12. */
  | { readonly kind: "links"; readonly positions: readonly LinkPosition[] }
  /** Known since version 20. */
  | {
    readonly kind: "link_tokens";
    readonly added: readonly LinkToken[];
    readonly removed: readonly Omit<LinkToken, "token">[];
  }
  /** Known since version 13. */
  | { readonly kind: "access"; readonly change: AccessChange }
  /** Only release 0.6.0 acts on it: see `sharding/legacy/feature_records.ts`. */
  | { readonly kind: "feature"; readonly feature: string }
  /** Raises the cluster version. Proposed once the releases of `memberIds` support it. */
  | { readonly kind: "finalize"; readonly protocol: number; readonly memberIds: readonly NodeId[] }
  /** Proposed by the worker of a standby before it releases the shards. Known since version 17. */
  | {
    readonly kind: "retry_scope";
    readonly scope: RetryScope;
    /** Set if the archive shows that the primary had no idempotency records of protocol 19. */
    readonly isByPosition?: true;
  }
  /** The first key stays, unless a standby inherits that of its archive. Known since version 17. */
  | { readonly kind: "naming_key"; readonly key: string; readonly isInherited?: true }
  /** Proposed by the worker of a standby. Known since version 14. */
  | {
    readonly kind: "import";
    readonly configuration?: ConfigurationImport;
    readonly pendingLog?: string;
  }
  /** Known since version 14, as is `stale`, with which a forced recovery starts a reconciliation. */
  | { readonly kind: "reconcile"; readonly change: ReconciliationChange }
  /**
   * Removes lost members at once, and begins the recovery of the shards that they stop. This and `inherit` are
   * proposed only after all other members have answered a call that came with them (`shard_recovery.ts`).
   */
  | {
    readonly kind: "give_up";
    readonly nodeIds: readonly NodeId[];
    /** The step of the list of shards that was looked at. */
    readonly after: number;
    readonly groupIds: readonly number[];
    readonly stale?: readonly StaleShard[];
    readonly term: number;
    /** Above the versions of all lost writes. Known since version 15. */
    readonly version?: number;
  }
  | Required<Recovery> & {
    readonly kind: "inherit";
    readonly groupId: number;
    readonly reason: string;
  }
  /** Makes a new cluster with one member, after the majority was lost. */
  | {
    /** `recover` forgets the archives. `recover_archived` keeps them, and is known since version 19. */
    readonly kind: "recover" | "recover_archived";
    readonly stale?: readonly StaleShard[];
    readonly clusterId: string;
    readonly nodeId: NodeId;
    /** Those that serve on that member; absent if it has heard of no split or merge. */
    readonly shards?: ShardsState;
    /** As in `give_up`. */
    readonly version?: number;
  };

const eventCountMax = 1_000;
const removedCountMax = 10_000;
const leavingCountMax = 16;
const formerIdCountMax = 16;
const leavingThreadCountMax = 256;

/** The state before the first entry. */
export const emptyMetaState: MetaState = {
  clusterId: "",
  nextNodeId: 1,
  members: [],
  removedIds: [],
  leaving: [],
  settings: clusterSettingsDefault,
  windowEnd: 0,
  archives: [],
  nextSequence: 1,
  events: [],
};

/** Returns the state of a new cluster with restored data. Its first leader writes the members. */
export function restoredMetaState(
  reason: string,
  { windowEnd, restoredTimeline, atMicros }:
    & Pick<MetaState, "windowEnd" | "restoredTimeline">
    & Pick<ClusterEvent, "atMicros">,
  { settings, quotas, tokens, namingKey, retiredTokens }: Configuration = {
    ...nothingImported,
    tokens: [],
  },
): MetaState {
  const access = {
    ...emptyAccess,
    quotas,
    tokens: TokenTable.of(tokens),
    isClosed: tokens.length > 0,
  };
  const state: MetaState = {
    ...emptyMetaState,
    isRestored: true,
    ...restoredTimeline !== undefined && { restoredTimeline },
    windowEnd,
    settings,
    ...quotas.length + tokens.length > 0 && { access },
    ...namingKey !== undefined && { namingKey },
    ...retiredTokens && { retiredTokens },
  };
  return withEvent(state, text("restored", "", reason), atMicros);
}

/** Tells whether the cluster began with an offline restore. */
export function wasRestored({ isRestored, events }: MetaState): boolean {
  return isRestored === true || events[0]?.kind === "restored";
}

/** Returns the IDs under which the cluster may have archived, oldest first. */
export function clusterIdsOf({ formerClusterIds = [], clusterId }: MetaState): readonly string[] {
  return [...formerClusterIds, clusterId];
}

/** Returns the timeline that the cluster last followed, or from which it was restored, if that is still known. */
export function sourceTimeline(
  { standby, restoredTimeline, events }: MetaState,
): string | undefined {
  if (standby !== undefined) return standby.past;
  return restoredTimeline ?? restoredTimelineFromReason(events);
}

/** The result of a command. */
export interface MetaApplied {
  readonly state: MetaState;
  readonly outcome: AdminOutcome;
}

/** Applies a command. @param atMicros The time in the header of its log entry. */
export function applyMeta(state: MetaState, command: MetaCommand, atMicros: number): MetaApplied {
  try {
    const result = withoutStaleRemoval(
      state,
      withReports(state, applied(state, command, atMicros), atMicros),
    );
    const layoutRecord = layoutRecordAfter(command, { before: state, after: result.state });
    return layoutRecord ? { ...result, state: { ...result.state, layoutRecord } } : result;
  } catch (error) {
    if (!(error instanceof MetaRefusedError)) throw error;
    return { state, outcome: { isDone: false, code: error.code, reason: error.message } };
  }
}

/** Drops the reports of former members, and retires the root tokens that a report or their removal makes due. */
function withReports(before: MetaState, result: MetaApplied, atMicros: number): MetaApplied {
  const current = withoutFormerReports(result.state);
  if (current.memberSettings === before.memberSettings) return result;
  const { state, retired } = withRetirements(current, atMicros);
  const events = retired.map(({ id, name }) =>
    text("settings", "", `the root token ${name || "without a name"} was retired, with ID ${id}`)
  );
  return { ...result, state: events.reduce((all, one) => withEvent(all, one, atMicros), state) };
}

/** Cancels a pending removal once another voter is gone: the cluster may no longer be able to spare the member. */
function withoutStaleRemoval(before: MetaState, result: MetaApplied): MetaApplied {
  const { members } = result.state;
  if (members === before.members || !members.some(({ isRemoving }) => isRemoving)) return result;
  if (votingMembers(members).length >= votingMembers(before.members).length) return result;
  const restored = members.map((member) => {
    const { isRemoving, isEmptying: _, ...kept } = member;
    return isRemoving ? { ...kept, isDraining: false } : member;
  });
  return { ...result, state: { ...result.state, members: restored } };
}

/** Returns the new record of the layout, if a command changes it. */
function layoutRecordAfter(
  command: MetaCommand,
  { before, after }: Readonly<Record<"before" | "after", MetaState>>,
): LayoutRecord | undefined {
  if ((after.finalizedProtocol ?? 0) < 20) return undefined;
  if (command.kind === "finalize") return layoutRecordOf(after);
  if (command.kind === "set" && command.acceptedPoints !== undefined) {
    return recordOfAcceptance(after, command.acceptedPoints);
  }
  if (lastRemovedId(after) !== lastRemovedId(before)) return recordOfRemoval(before, after.members);
  const isRebalance = command.kind === "place" && command.change.step === "move" &&
    command.change.pins === "none";
  const isRaised = isRebalance && replicationFactorOf(after) > replicationFactorOf(before);
  return isRaised ? recordOfRaise(after) : undefined;
}

function applied(state: MetaState, command: MetaCommand, atMicros: number): MetaApplied {
  const { role, runsJobs, replays, successor } = roleOf(state);
  // As a standby, a former primary needs settings of its own. Tokens and quotas were meant for its successor.
  const isReadOnly = replays
    ? role === "standby" && successor !== undefined && command.kind === "access"
    : !runsJobs;
  if (isReadOnly && isRefusedAfterSwitchover(command, state)) {
    const cause = role === "fenced" ? "failover" : "switchover";
    refused("read_only", `The cluster is read-only after a ${cause} to ${successor}`);
  }
  // The former archiver and links of a demoted primary would pin its history for good.
  const isPin = command.kind === "archive" || command.kind === "links";
  if (isPin && replays && state.demotionId !== undefined) {
    refused("standby", "The cluster is a standby");
  }
  switch (command.kind) {
    case "standby":
    case "standby_control":
    case "switchover":
    case "takeover":
    case "fencing":
    case "rejoin":
    case "follow_timeline":
      return changeRole(state, command, atMicros);
    case "create":
      return create(state, command, atMicros);
    case "join":
    case "thread":
      return join(state, command, atMicros);
    case "announce":
      return announce(state, command);
    case "report": {
      const reported = withReport(state, command, atMicros);
      if (reported === undefined) refused("changing", "The report is outdated");
      const previous = state.memberSettings?.[command.nodeId];
      return done(withListedTokens(reported, command.nodeId, previous));
    }
    case "retired_tokens":
      return done({
        ...state,
        retiredTokens: mergedRetirements(state.retiredTokens, command.tokens),
      });
    case "expect":
      return expect(state, command, atMicros);
    case "event": {
      const { event, dailyCountMax = Infinity } = command;
      if (dailyCountOf(state.events, event.kind, atMicros) >= dailyCountMax) {
        refused("too_many_events", `The limit of ${dailyCountMax} such events a day is reached`);
      }
      return done(withProposedEvent(state, event, atMicros));
    }
    case "window":
      return done({ ...state, windowEnd: Math.max(state.windowEnd, command.end) });
    case "archive": {
      const { change, event } = command;
      const archives = withArchive(state.archives, change, atMicros);
      if (archives === undefined) {
        refused("changing", `Another node has changed the archive ${change.target} meanwhile`);
      }
      const changed = { ...state, archives };
      return done(event === undefined ? changed : withProposedEvent(changed, event, atMicros));
    }
    case "retry_scope":
      // The proposal of an earlier worker may arrive after the promotion.
      if (!roleOf(state).replays) return done(state);
      return done({
        ...state,
        retryScope: command.scope,
        // A standby is upgraded before its primary.
        ...!command.isByPosition && withLegacyRecords(state.finalizedProtocol, atMicros),
      });
    case "naming_key": {
      const isKept = state.namingKey !== undefined && !(command.isInherited && replays);
      return done({ ...state, namingKey: isKept ? state.namingKey : command.key });
    }
    case "feature":
      return done({ ...state, features: [...new Set(state.features).add(command.feature)] });
    case "finalize":
      return finalize(state, command, atMicros);
    case "links":
      return done({ ...state, links: command.positions });
    case "link_tokens": {
      const changed = [...command.added, ...command.removed];
      const kept = (state.linkTokens ?? []).filter((token) =>
        !changed.some(({ name, id }) => name === token.name && id === token.id)
      );
      return done({ ...state, linkTokens: [...kept, ...command.added] });
    }
    case "access": {
      const memberIds = state.members.map(({ nodeId }) => nodeId);
      const access = withAccess(
        state.access ?? emptyAccess,
        command.change,
        atMicros,
        memberIds,
        state.finalizedProtocol,
      );
      if ("code" in access) refused(access.code, access.reason);
      return done({ ...state, access });
    }
    case "shards": {
      if (replays) refused("standby", "The cluster is a standby");
      if (state.reconciliation?.phase === "reconciling") {
        refused("changing", "The shards are being reconciled after a forced recovery: try again");
      }
      const changed = withShardsChange(state.shards, command.change);
      if ("code" in changed) refused(changed.code, changed.reason);
      const { kind, reason, details } = changed.event;
      const shards = withSourcesTogether(changed.shards);
      const event = { ...text(kind, "", reason), details };
      return done(withEvent({ ...state, shards }, event, atMicros));
    }
    case "place": {
      // A former primary keeps its placement, and must be able to replace lost replicas.
      if (replays && state.shards?.replicaCount === undefined) {
        refused("standby", "The cluster is a standby");
      }
      const changed = withPlacementChange(state, command.change);
      if ("code" in changed) refused(changed.code, changed.reason);
      const { shards, groupId, reason } = changed;
      const event = { ...text("move", "", reason), groupId };
      return done(withEvent({ ...state, shards }, event, atMicros));
    }
    case "import": {
      const { access = emptyAccess, settings } = state;
      const standby = replayOf(state);
      if (standby === undefined) return done(state);
      const { imported: before = nothingImported, pendingLog = command.pendingLog } = standby;
      const known = { settings, access, imported: before };
      const { imported, ...merged } = command.configuration === undefined
        ? known
        : withImport(known, command.configuration, state.finalizedProtocol);
      return done({
        ...state,
        ...merged,
        standby: { ...standby, imported, ...pendingLog && { pendingLog } },
      });
    }
    case "set": {
      const settings = withSettingsChange(state.settings, command);
      const reason = JSON.stringify({
        ...command.settings,
        ...command.acceptedPoints && { acceptLayout: true },
        ...command.reset && { reset: command.reset },
      });
      // Setting a layout releases the leaders that an operator has placed.
      const isReleased = state.leaderChoice?.cause === "operator" &&
        ("leaderLayout" in command.settings || command.reset?.includes("leaderLayout") === true);
      const released = isReleased && { leaderChoice: { cause: "default" } as const };
      const changed = { ...state, settings, ...released };
      const details = {
        settings: command.settings,
        ...changeRecordOf(state.settings, command),
        ...command.acceptedPoints && { acceptsLayout: true as const },
      };
      return done(withEvent(changed, { ...text("settings", "", reason), details }, atMicros));
    }
    case "leaders": {
      const { choice: leaderChoice, reason } = command;
      return done(withEvent({ ...state, leaderChoice }, text("settings", "", reason), atMicros));
    }
    case "recover":
    case "recover_archived":
      return recover(state, command, atMicros);
    case "give_up":
      return giveUp(state, command, atMicros);
    case "reconcile":
      return reconcile(state, command.change, atMicros);
    case "inherit":
      return inherit(state, command, atMicros);
    case "remove":
    case "promote":
    case "drain":
      return changeMember(state, command, atMicros);
    case "replace":
      return replace(state, command, atMicros);
    default: {
      const { kind } = command as { readonly kind: string };
      throw new UnknownFormatError(`A command has kind ${kind}, which requires a newer release`);
    }
  }
}

/** New shards would have no fence, and the successor would miss a change of the configuration. */
function isRefusedAfterSwitchover(command: MetaCommand, state: MetaState): boolean {
  const isFenced = roleOf(state).role === "fenced";
  // A failover does not wait for a split, which must be able to end.
  if (isFenced && command.kind === "shards") return state.shards?.job === undefined;
  if (command.kind === "access") {
    return ["create", "reissue", "rotate", "limit", "quota"].includes(command.change.step);
  }
  if (command.kind === "archive") return isFenced || state.switchover?.phase === "done";
  return command.kind === "shards" || command.kind === "set" ||
    (command.kind === "standby" && command.change.step === "follow");
}

function finalize(
  state: MetaState,
  { protocol, memberIds }: Extract<MetaCommand, { kind: "finalize" }>,
  atMicros: number,
): MetaApplied {
  if (protocol <= (state.finalizedProtocol ?? 0)) return done(state);
  const joined = state.members.find((one) => !one.isExpected && !memberIds.includes(one.nodeId));
  if (joined !== undefined) refused("changing", `${joined.name} has joined meanwhile: try again`);
  const reason = `the upgrade to peer protocol ${protocol} was finalized`;
  if (protocol > protocolVersionMax) {
    throw new UnknownFormatError(`This release is too old: ${reason}`);
  }
  const finalized = {
    ...state,
    finalizedProtocol: protocol,
    ...withLegacyRecords(protocol, atMicros),
  };
  return done(withEvent(finalized, text("settings", "", reason), atMicros));
}

function withLegacyRecords(protocol: number | undefined, atMicros: number): Partial<MetaState> {
  return protocol === 20 ? { legacyRecordsAtMicros: atMicros } : {};
}

function changeRole(state: MetaState, command: RoleCommand, atMicros: number): MetaApplied {
  const changed = transition(state, command, atMicros);
  if ("code" in changed) refused(changed.code, changed.reason);
  const { set, event } = changed;
  const next = { ...state, ...set };
  return done(event === undefined ? next : withEvent(next, text("standby", "", event), atMicros));
}

/** Returns whether an event tells that an operator moves all leaders to one node. */
export function isLeaderOrder({ kind, groupId }: ClusterEvent): boolean {
  return groupId === 0 && (kind === "transfer" || kind === "failover");
}

export function memberOfName(state: MetaState, name: string): Member | undefined {
  return state.members.find((member) => member.name === name);
}

export function memberOfId(state: Pick<MetaState, "members">, nodeId: NodeId): Member | undefined {
  return state.members.find((member) => member.nodeId === nodeId);
}

/** Returns true if a node may take the place that was given to its folder: it has not taken part yet. */
export function isPlaceOf(member: Member, { nonce }: Pick<Member, "nonce">): boolean {
  return member.nonce === nonce && member.logEnd === undefined;
}

/** Returns the id of the last removed member, or 0. */
export function lastRemovedId({ removedIds }: MetaState): NodeId {
  return removedIds.at(-1) ?? 0;
}

function create(
  state: MetaState,
  { clusterId, members, replicaCount, protocol }: Extract<MetaCommand, { kind: "create" }>,
  atMicros: number,
): MetaApplied {
  // Every leader of a new cluster proposes it. The first one counts.
  if (state.clusterId !== "") return done(state);
  const nextNodeId = 1 + Math.max(0, ...members.map(({ nodeId }) => nodeId));
  const made = {
    ...state,
    clusterId,
    members: [...members],
    nextNodeId,
    ...replicaCount !== undefined && { replicaCount },
    ...protocol !== undefined && { finalizedProtocol: protocol },
    ...state.isRestored && withLegacyRecords(protocol, atMicros),
  };
  const names = members.map(({ name }) => name).join(", ");
  return done(withEvent(made, text("created", "", `with ${names}`), atMicros));
}

function join(
  state: MetaState,
  { who, goneIds, replacedId, lostIds = [], protocol = 0 }: JoinCommand,
  atMicros: number,
): MetaApplied {
  if (protocol < (state.finalizedProtocol ?? 0)) {
    refused("older_version", `The cluster's upgrade was finalized: upgrade ${who.name} first`);
  }
  const first = who.machine === undefined ? undefined : firstThreadOf(state, who);
  const known = memberOfName(state, who.name);
  if (known !== undefined && !known.isExpected) {
    if (isPlaceOf(known, who)) return done(state, known.nodeId);
    if (known.nodeId !== replacedId || known.machine !== who.machine) {
      refused("already_there", `A member named ${who.name} already exists`);
    }
  }
  refuseTaken(state, { who, goneIds });
  const others = state.members.filter((one) => one !== known && !lostIds.includes(one.nodeId));
  const removedIds = known === undefined || known.isExpected
    ? state.removedIds
    : [...state.removedIds, ...lostIds, known.nodeId].slice(-removedCountMax);
  const isExpected = known?.isExpected === true;
  const nodeId = isExpected ? known.nodeId : state.nextNodeId;
  const member: Member = {
    ...who,
    role: isExpected ? known.role : who.role,
    zone: who.zone === "" && isExpected ? known.zone : who.zone,
    nodeId,
    isExpected: false,
    isDraining: first?.isDraining ?? false,
    ...first?.isEmptying && { isEmptying: true },
    ...first?.isRemoving && { isRemoving: true },
  };
  const joined: MetaState = {
    ...state,
    members: sorted([...others, member]),
    removedIds,
    nextNodeId: isExpected ? state.nextNodeId : nodeId + 1,
  };
  const isRejoin = known !== undefined && !isExpected;
  const reason = isRejoin
    ? `as ${member.role}, node ${nodeId}: its data was lost, node ${known.nodeId} is removed`
    : `as ${member.role}, node ${nodeId}`;
  const details = { role: member.role, ...isRejoin && { isRejoin } };
  return done(withEvent(joined, { ...text("join", who.name, reason), details }, atMicros), nodeId);
}

/** Returns the member beside which a further thread joins. */
function firstThreadOf(state: MetaState, { name, role, machine = "" }: MemberIntroduction): Member {
  const first = memberOfName(state, machine);
  if (first === undefined || first.isExpected || isThread(first)) {
    refused("unknown_member", `${name} is a thread of ${machine}, and no such node is a member`);
  }
  if (first.role !== "data" || role !== "data") {
    refused(
      "invalid",
      `${machine} has the role ${first.role}: only data nodes support additional data threads`,
    );
  }
  const known = memberOfName(state, name);
  if (known !== undefined && known.machine !== machine) {
    refused("already_there", `A member named ${name} already exists`);
  }
  return first;
}

function announce(
  state: MetaState,
  { nodeId, who, goneIds, logEnd }: Extract<MetaCommand, { kind: "announce" }>,
): MetaApplied {
  const known = memberOfId(state, nodeId);
  if (known === undefined || known.nonce !== who.nonce) {
    refused("unknown_member", `Node ${nodeId} is not a member`);
  }
  refuseTaken(state, { who: { ...who, name: known.name }, goneIds });
  const { zone, peerAddress, apiUrl, etcdUrl } = who;
  const announced = {
    ...withoutEtcdUrl(known),
    ...{ zone, peerAddress, apiUrl, logEnd: logEnd ?? known.logEnd },
    ...etcdUrl !== undefined && { etcdUrl },
  };
  return done(withMember(state, announced), nodeId);
}

function expect(state: MetaState, { who, goneIds }: Arrival, atMicros: number): MetaApplied {
  if (memberOfName(state, who.name) !== undefined) {
    refused("already_there", `A member named ${who.name} already exists`);
  }
  refuseTaken(state, { who, goneIds });
  const nodeId = state.nextNodeId;
  const member: Member = { ...who, nodeId, isExpected: true, isDraining: false };
  const expecting = {
    ...state,
    members: sorted([...state.members, member]),
    nextNodeId: nodeId + 1,
  };
  const reason = `expected as ${who.role} at ${who.peerAddress}`;
  return done(withEvent(expecting, text("add", who.name, reason), atMicros), nodeId);
}

/** Refuses the address of another member. An expected member has no address yet. */
function refuseTaken(state: MetaState, { who, goneIds }: Arrival): void {
  const holder = state.members.find(({ nodeId, name, peerAddress, isExpected }) =>
    peerAddress === who.peerAddress && name !== who.name && !isExpected &&
    goneIds?.includes(nodeId) === false
  );
  if (holder === undefined) return;
  refused("address_taken", `${holder.name} already uses the peer address ${who.peerAddress}`);
}

function changeMember(
  state: MetaState,
  command: Extract<MetaCommand, { kind: "remove" | "promote" | "drain" }>,
  atMicros: number,
): MetaApplied {
  const member = memberOfId(state, command.nodeId);
  if (member === undefined) {
    refused("unknown_member", `Node ${command.nodeId} is not a member`);
  }
  const { name, nodeId } = member;
  switch (command.kind) {
    case "remove": {
      const { behindId } = command;
      if (behindId !== undefined && behindId !== lastRemovedId(state)) {
        refused("changing", "Another member was removed meanwhile: try again in a moment");
      }
      const event = text("remove", name, command.reason);
      return done(withEvent(withoutMember(state, member), event, atMicros), nodeId);
    }
    case "promote": {
      if (member.role !== "learner") {
        refused(
          "already_there",
          `${name} has the role ${member.role}, and only a learner can be promoted`,
        );
      }
      const promoted = withPromoted(state, member, "data");
      return done(withEvent(promoted, text("promote", name, command.reason), atMicros), nodeId);
    }
    case "drain": {
      const { isDraining, isEmptying, isRemoving } = command;
      const drained = membersCalled(state.members, name).map((
        { isEmptying: _, isRemoving: __, ...kept },
      ) => (
        { ...kept, isDraining, ...isEmptying && { isEmptying }, ...isRemoving && { isRemoving } }
      ));
      const purpose = isRemoving ? ", to remove it" : isEmptying ? ", with its shards" : "";
      const reason = `requested by an operator${purpose}`;
      const event = text(isDraining ? "drain" : "undrain", name, reason);
      return done(withEvent(drained.reduce(withMember, state), event, atMicros), nodeId);
    }
  }
}

function replace(
  state: MetaState,
  { nodeId, spareId, reason }: Extract<MetaCommand, { kind: "replace" }>,
  atMicros: number,
): MetaApplied {
  const dead = memberOfId(state, nodeId);
  const spare = memberOfId(state, spareId);
  if (dead === undefined || spare?.role !== "learner") {
    refused(
      "unknown_member",
      `Node ${nodeId} is not a member, or node ${spareId} is not a learner`,
    );
  }
  const replaced = withPromoted(withoutMember(state, dead), spare, dead.role);
  return done(withEvent(replaced, text("replace", dead.name, reason), atMicros), spareId);
}

function recover(
  state: MetaState,
  { kind, clusterId, nodeId, shards, stale, version }: Extract<
    MetaCommand,
    { kind: "recover" | "recover_archived" }
  >,
  atMicros: number,
): MetaApplied {
  if (state.clusterId === clusterId) return done(state);
  const lost = state.members.filter((member) => member.nodeId !== nodeId);
  const recovered: MetaState = {
    ...withRecoveredVersion(state, version),
    // The oracle must resume above it, even if it came from a clock that is corrected before the first draw.
    ...stale && { windowEnd: Math.max(state.windowEnd, version ?? 0) },
    clusterId,
    members: state.members.filter((member) => member.nodeId === nodeId),
    removedIds: [...state.removedIds, ...lost.map((member) => member.nodeId)]
      .slice(-removedCountMax),
    formerClusterIds: clusterIdsOf(state).slice(-formerIdCountMax),
    archives: [],
    ...kind === "recover_archived" && {
      archives: afterForcedRecovery(state.archives).map((one) => ({ ...one, archiverId: nodeId })),
    },
    ...shards && { shards },
    // An unfinished one may name shards that this member does not have.
    ...state.reconciliation && { reconciliation: { ...state.reconciliation, phase: "done" } },
    ...stale && { reconciliation: startedReconciliation(state.reconciliation, stale) },
  };
  const removedNames = lost.map(({ name }) => name);
  const reason = `a new cluster of one; given up: ${removedNames.join(", ") || "nobody"}`;
  const name = recovered.members.at(0)?.name ?? "";
  const event = { ...text("recovered", name, reason), details: { removedNames } };
  return done(withEvent(recovered, event, atMicros));
}

function giveUp(
  before: MetaState,
  { nodeIds, after, groupIds, term, stale, version }: Extract<MetaCommand, { kind: "give_up" }>,
  atMicros: number,
): MetaApplied {
  let { shards } = before;
  if (shards === undefined || stepOf(shards) !== after) {
    refused("changing", "The shards have changed meanwhile: try again");
  }
  let state = before;
  for (const member of before.members.filter(({ nodeId }) => nodeIds.includes(nodeId))) {
    const event = text("remove", member.name, "given up by an operator");
    state = withEvent(withoutMember(state, member), event, atMicros);
  }
  // Its targets may have lost their majority too.
  const cancelled = withShardsChange(shards, { step: "cancel", reason: "nodes are lost" });
  if (!("code" in cancelled)) {
    shards = cancelled.shards;
    const { kind, reason, details } = cancelled.event;
    state = withEvent(state, { ...text(kind, "", reason), details }, atMicros);
  }
  state = {
    ...state,
    // Nobody waits for their votes, or connects with them again.
    leaving: state.leaving.filter(({ nodeId }) => !nodeIds.includes(nodeId)),
    shards: withRecovery({ members: state.members, shards }, groupIds, { term }),
    ...stale && { reconciliation: startedReconciliation(state.reconciliation, stale) },
  };
  if (groupIds.length === 0) return done(state);
  state = withRecoveredVersion(state, version);
  const archives = afterForcedRecovery(state.archives);
  const reason = `shards without a majority are recovered: ${groupIds.map(shardIdOf).join(", ")}`;
  return done(withEvent({ ...state, archives }, text("recovered", "", reason), atMicros));
}

function withRecoveredVersion(
  { recoveredVersion = 0, ...state }: MetaState,
  version: number | undefined,
): MetaState {
  if (version === undefined) return state;
  return { ...state, recoveredVersion: Math.max(recoveredVersion, version) };
}

function inherit(
  state: MetaState,
  { groupId, term, heir, reason }: Extract<MetaCommand, { kind: "inherit" }>,
  atMicros: number,
): MetaApplied {
  const { members, shards: known } = state;
  const { recovery } = known?.current.find((one) => one.groupId === groupId)?.placement ?? {};
  if (known === undefined || recovery?.term !== term || recovery.heir !== undefined) {
    refused("changing", "The recovery has advanced meanwhile");
  }
  const shards = withRecovery({ members, shards: known }, [groupId], { term, heir });
  const event = { ...text("recovered", "", reason), groupId, term };
  return done(withEvent({ ...state, shards }, event, atMicros));
}

function reconcile(state: MetaState, change: ReconciliationChange, atMicros: number): MetaApplied {
  const reconciliation = withReconciliationChange(state.reconciliation, change);
  if (reconciliation === undefined) {
    refused("changing", "The reconciliation has advanced meanwhile");
  }
  const lines = reconciliation.report.slice(state.reconciliation?.report.length);
  if (reconciliation.phase === "done") lines.push("finished: all shards have the same definitions");
  return done(lines.reduce<MetaState>(
    (before, line) => withEvent(before, text("reconciled", "", line), atMicros),
    { ...state, reconciliation },
  ));
}

/** Removes a member, and its further threads. */
function withoutMember(state: MetaState, { name }: Member): MetaState {
  const gone = membersCalled(state.members, name);
  const leaving = [...state.leaving, ...gone];
  return {
    ...state,
    members: state.members.filter((other) => !gone.includes(other)),
    removedIds: [...state.removedIds, ...gone.map(({ nodeId }) => nodeId)].slice(-removedCountMax),
    leaving: leaving.slice(leaving.some(isThread) ? -leavingThreadCountMax : -leavingCountMax),
  };
}

/** Gives a learner another role. It has all shards, and keeps them until they are moved. */
function withPromoted(state: MetaState, learner: Member, role: Member["role"]): MetaState {
  const promoted = withMember(state, { ...learner, role });
  if (state.shards?.replicaCount === undefined) return promoted;
  return { ...promoted, shards: withHolder(state.shards, learner.nodeId) };
}

function withMember(state: MetaState, member: Member): MetaState {
  const others = state.members.filter(({ nodeId }) => nodeId !== member.nodeId);
  return { ...state, members: sorted([...others, member]) };
}

/** Appends the event of a command. Below version 20 it has no details, because replicas of 0.6.0 would store none. */
function withEvent(
  state: MetaState,
  { details = {}, ...event }: EventText,
  atMicros: number,
): MetaState {
  const hasDetails = (state.finalizedProtocol ?? 0) >= 20;
  return withProposedEvent(state, hasDetails ? { ...event, details } : event, atMicros);
}

/** Appends an event with all of its fields, as every release does with one that a node has proposed. */
function withProposedEvent(state: MetaState, event: EventText, atMicros: number): MetaState {
  const told: ClusterEvent = { ...event, sequence: state.nextSequence, atMicros };
  return {
    ...state,
    nextSequence: state.nextSequence + 1,
    events: [...state.events, told].slice(-eventCountMax),
  };
}

function text(kind: ClusterEvent["kind"], node: string, reason: string): EventText {
  return { kind, node, groupId: 0, term: 0, reason };
}

function sorted(members: Member[]): Member[] {
  return members.sort((left, right) => left.nodeId - right.nodeId);
}

function done(state: MetaState, nodeId?: NodeId): MetaApplied {
  return { state, outcome: { isDone: true, nodeId } };
}

function refused(code: string, reason: string): never {
  throw new MetaRefusedError(code, reason);
}

/** Thrown by a command that changes nothing. */
class MetaRefusedError extends CodedError {
  override readonly name = "MetaRefusedError";
}
