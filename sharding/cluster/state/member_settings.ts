/**
 * The settings that each member was started with, as the meta group stores them.
 *
 * Invariants:
 *
 *  1. A report contains no secret, only fingerprints under `fingerprintKey`.
 *  2. The reports of a member apply in the order in which it made them.
 *  3. A report lasts as long as its member's node ID, and so never outlives a data directory.
 *
 * @module
 */
import type { NodeId } from "../../../consensus/mod.ts";
import { isThread } from "./machines.ts";
import type { Member } from "./member.ts";

/** The value of one setting, or the fingerprints of a secret. */
export type OwnValue = string | number | boolean | readonly string[];

/** The values of one node by the name of the setting. A setting that does not apply to the node is absent. */
export type OwnSettings = Readonly<Record<string, OwnValue>>;

/** Returns the current values of this node. Without a key, the fingerprints of secrets are empty. */
export type OwnSettingsSource = (fingerprintKey?: string) => OwnSettings;

/** A node with its values. */
export interface NodeSettings extends Pick<Member, "name" | "role"> {
  readonly settings: OwnSettings;
}

/** The part of the meta state with the reports. Known since version 20. */
export interface ReportsState {
  readonly members: readonly Member[];
  readonly memberSettings?: Readonly<Record<NodeId, OwnSettings>>;
  /** When each report last changed. It increases strictly, so it also serves as the report's revision. */
  readonly reportedAtMicros?: Readonly<Record<NodeId, number>>;
  /** Chosen by the first report. */
  readonly fingerprintKey?: string;
}

/** Replaces the report of a member. */
export interface ReportCommand {
  readonly kind: "report";
  readonly nodeId: NodeId;
  readonly settings: OwnSettings;
  readonly fingerprintKey: string;
  /** The revision that it replaces; absent for the first report. */
  readonly afterMicros?: number;
}

/** A member with its value of one setting. */
export interface ReportedValue {
  readonly member: Member;
  /** Undefined if the member has not reported, or has no value. */
  readonly value: OwnValue | undefined;
}

/** Returns the members that report: one for each running or stopped node. */
export function reportingMembers({ members }: Pick<ReportsState, "members">): readonly Member[] {
  return members.filter((member) => !member.isExpected && !isThread(member));
}

/** Returns each node's value of a setting. */
export function reportedValues(
  state: Pick<ReportsState, "members" | "memberSettings">,
  name: string,
): readonly ReportedValue[] {
  return reportingMembers(state).map((member) => (
    { member, value: state.memberSettings?.[member.nodeId]?.[name] }
  ));
}

/** Returns the members that have reported, with their values. */
export function reportedSettings(state: ReportsState): readonly NodeSettings[] {
  return reportingMembers(state).flatMap(({ name, role, nodeId }) => {
    const settings = state.memberSettings?.[nodeId];
    return settings === undefined ? [] : [{ name, role, settings }];
  });
}

/** Tells whether a node's operator has turned off the protection of a setting on purpose. */
export function allowsWeaker({ allowWeaker }: OwnSettings, name: string): boolean {
  return typeof allowWeaker === "object" && allowWeaker.includes(name);
}

/** Applies a report. Returns undefined if it is outdated, or its sender is not a member. */
export function withReport<State extends ReportsState>(
  state: State,
  { nodeId, settings, fingerprintKey, afterMicros }: ReportCommand,
  atMicros: number,
): State | undefined {
  const isCurrent = state.reportedAtMicros?.[nodeId] === afterMicros &&
    (state.fingerprintKey ?? fingerprintKey) === fingerprintKey;
  if (!isCurrent || !reportingMembers(state).some((one) => one.nodeId === nodeId)) return undefined;
  const revision = Math.max(atMicros, (afterMicros ?? 0) + 1);
  return {
    ...state,
    fingerprintKey,
    memberSettings: { ...state.memberSettings, [nodeId]: settings },
    reportedAtMicros: { ...state.reportedAtMicros, [nodeId]: revision },
  };
}

/** Drops the reports of former members. */
export function withoutFormerReports<State extends ReportsState>(state: State): State {
  const { members, memberSettings, reportedAtMicros = {} } = state;
  const isMember = (id: string): boolean => members.some(({ nodeId }) => nodeId === Number(id));
  if (memberSettings === undefined || Object.keys(memberSettings).every(isMember)) return state;
  const kept = <Value>(all: Readonly<Record<NodeId, Value>>): Record<NodeId, Value> =>
    Object.fromEntries(Object.entries(all).filter(([id]) => isMember(id)));
  return {
    ...state,
    memberSettings: kept(memberSettings),
    reportedAtMicros: kept(reportedAtMicros),
  };
}
