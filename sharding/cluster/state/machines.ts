/**
 * The machines of a cluster. A machine is a member with its further **threads**: members that name it as their
 * `machine`. They start, stop and fail together. Any other member is a machine of its own.
 *
 * Invariants:
 *
 *  1. A further thread has the role `data`, and so has the member that it names. It leaves the table with that one.
 *  2. It never votes in the meta group, and holds only placed shards.
 *  3. No shard is to be on two threads of one machine. Both vote only if it is to have no copy elsewhere.
 *
 * @module
 */
import type { NodeId } from "../../../consensus/mod.ts";
import type { Member } from "./member.ts";

/** Returns the name of a member's machine. */
export function machineOf({ name, machine }: Pick<Member, "name" | "machine">): string {
  return machine ?? name;
}

/** Tells whether a member is a further thread. */
export function isThread({ machine }: Pick<Member, "machine">): boolean {
  return machine !== undefined;
}

/** Returns the members that a name stands for: a machine with all its threads, or one further thread. */
export function membersCalled(members: readonly Member[], name: string): Member[] {
  return members.filter((member) => member.name === name || member.machine === name);
}

/** Returns the number of machines that some members are on. */
export function machineCount(members: readonly Pick<Member, "name" | "machine">[]): number {
  return new Set(members.map(machineOf)).size;
}

/** Returns the ids of the members that a name stands for. */
export function idsCalled(members: readonly Member[], name: string): NodeId[] {
  return membersCalled(members, name).map(({ nodeId }) => nodeId);
}

/** Returns the first of some nodes on each machine. */
export function oneOnEach(members: readonly Member[], ids: readonly NodeId[]): NodeId[] {
  return ids.filter((nodeId, at) =>
    siblingsAmong(members, { nodeId, among: ids.slice(0, at) }).length === 0
  );
}

/** Returns those of some nodes that are other threads of a node's machine. */
export function siblingsAmong(
  members: readonly Member[],
  { nodeId, among }: { readonly nodeId: NodeId; readonly among: readonly NodeId[] },
): NodeId[] {
  const own = members.find((member) => member.nodeId === nodeId);
  return (own === undefined ? [] : idsCalled(members, machineOf(own)))
    .filter((other) => other !== nodeId && among.includes(other));
}

/** Returns the members that can vote in the meta group: data nodes without their further threads, and witnesses. */
export function votingMembers(members: readonly Member[]): readonly Member[] {
  return members.filter((member) =>
    !member.isExpected && !isThread(member) && (member.role === "data" || member.role === "witness")
  );
}
