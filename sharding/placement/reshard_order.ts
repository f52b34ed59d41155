/**
 * Starts a split or a merge, after checking that every member supports it and has the free space.
 *
 * @module
 */
import { type AdminCommand, type AdminOutcome, refused } from "../cluster/state/member.ts";
import { applyMeta } from "../cluster/state/meta_state.ts";
import { type ClusterParts, proposeMeta, shardsOf, unreachableMember } from "../cluster/parts.ts";
import { layoutFrom } from "../cluster/state/shard_layout.ts";
import { planMerge, planSplit } from "../cluster/state/shards_state.ts";
import { jsonKind } from "../shard/rpc/group_calls.ts";

/** What the order of a split or a merge uses. */
export type ReshardParts = ClusterParts & {
  readonly replicas: {
    loadOf(groupId: number): { readonly sizeBytes: number };
    freeBytes(): number | undefined;
  };
};

/** Asks a member what it lacks for a copy of some groups. */
const roomKind = jsonKind<readonly number[], string | null>("room", { isForMembers: true });

/** Begins a split or a merge, or tells what it would make. */
export async function reshard(
  parts: ReshardParts,
  command: Extract<AdminCommand, { kind: "split" | "merge" }>,
  options: { readonly deadlineMs: number },
): Promise<AdminOutcome> {
  const { machine, identity } = parts;
  const state = shardsOf(parts);
  const job = command.kind === "split"
    ? planSplit(state, command)
    : planMerge(state, command.shards);
  if ("code" in job) return refused(job.code, job.reason);
  const missing = unreachableMember(parts);
  if (missing !== undefined) {
    const reason = `${missing} is unreachable, and all members are needed to create shards`;
    return refused("member_missing", reason);
  }
  const lack = await whyNoRoom(parts, job.sources, options);
  if (lack !== undefined) return refused("no_room", lack);
  const change = {
    step: "begin",
    ...job,
    canResume: true,
    epoch: state.epoch,
    layout: layoutFrom(identity),
  } as const;
  const begin = { kind: "shards", change } as const;
  const outcome = command.isDry === true
    ? applyMeta(machine.state, begin, 0).outcome
    : await proposeMeta(parts, begin, options);
  return outcome.isDone ? { isDone: true, ranges: job.ranges } : outcome;
}

/** Answers other nodes if this one has room for a copy of some shards. */
export function serveRoom(parts: ReshardParts): void {
  parts.calls.handle(
    roomKind,
    parts.metaGroup,
    (sources) => Promise.resolve(lackOf(parts, sources)),
  );
}

/** Returns the reason if a member has no room for a copy of some shards beside them. */
async function whyNoRoom(
  parts: ReshardParts,
  sources: readonly number[],
  options: { readonly deadlineMs: number },
): Promise<string | undefined> {
  const { machine, identity, calls, metaGroup: group } = parts;
  const call = { kind: roomKind, group, question: sources };
  const members = machine.state.members.filter(({ isExpected }) => !isExpected);
  const lacks = await Promise.all(
    members.map(({ nodeId, name }) =>
      nodeId === identity.nodeId
        ? lackOf(parts, sources)
        : calls.atNode(nodeId, call, options).catch(
          (error) =>
            `Cannot read the free disk space of ${name}: ${
              error instanceof Error ? error.message : error
            }`,
        )
    ),
  );
  return lacks.find((lack) => lack !== null) ?? undefined;
}

function lackOf(parts: ReshardParts, sources: readonly number[]): string | null {
  if (!parts.holdsData) return null;
  // The copy takes one size. Concurrent writes, the replaced tables that its cursor keeps, and the snapshot for a
  // follower that falls behind can take another.
  const neededBytes = 2 * sources.reduce((sum, id) => sum + parts.replicas.loadOf(id).sizeBytes, 0);
  const freeBytes = parts.replicas.freeBytes() ?? Infinity;
  if (freeBytes >= neededBytes) return null;
  return `It needs up to ${neededBytes} bytes, and ${parts.identity.nodeName} has ${freeBytes} free`;
}
