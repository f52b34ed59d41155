/**
 * Writes the elections that this node wins, and its problems, into the history of cluster events.
 *
 * @module
 */
import type { RoleChange } from "../../../consensus/mod.ts";
import { type EventText, memberOfId } from "../../../sharding/cluster/state/meta_state.ts";
import {
  type AdminGroup,
  type ClusterParts,
  knownMembers,
} from "../../../sharding/cluster/parts.ts";
import { MemberEvents } from "./member_events.ts";

const countMax = 64;
const clusterCountMax = 256;
const windowMs = 60_000;
const reasonLengthMax = 1_000;

/** Words the events of this node. */
export class EventRecorder {
  /** Records the loss and return of members. */
  readonly members: MemberEvents;
  readonly #parts: ClusterParts;
  readonly #record: (event: EventText) => void;
  readonly #elections = new ElectionEventLimit();

  /** @param record Proposes an event in the background. */
  constructor(parts: ClusterParts, record: (event: EventText) => void) {
    this.#parts = parts;
    this.#record = record;
    this.members = new MemberEvents(parts, record);
  }

  note(kind: "damage" | "clock", reason: string): void {
    const node = this.#parts.identity.nodeName;
    this.#record({ kind, node, groupId: 0, term: 0, reason: reason.slice(0, reasonLengthMax) });
  }

  noteElection(group: AdminGroup, { term, why }: Pick<RoleChange, "term" | "why">): void {
    const { identity, clock, machine, metaGroup, logger } = this.#parts;
    const { groupId } = group;
    const kind = why.startsWith("transfer") ? "transfer" : "election";
    // Raft knows a node only by its id.
    const reason = why.replace(
      /(?<=^transfer from )\d+$/,
      (id) => memberOfId(machine.state, Number(id))?.name ?? `node ${id}`,
    );
    const isRecorded = group === metaGroup ||
      this.#elections.take(clock.monotonicMs(), knownMembers(machine, identity).length);
    if (isRecorded) this.#record({ kind, node: identity.nodeName, groupId, term, reason });
    else logger.log("debug", "shard_led", { groupId, term, reason });
  }
}

/**
 * Limits the leader changes that a node records as cluster events. The history keeps 1,000 events, so one restart
 * with many shards would evict all others, including the operator's transfer that keeps leaders in place.
 * Every event is also replicated to all members, so they share one budget.
 */
export class ElectionEventLimit {
  #windowEndMs = -Infinity;
  #count = 0;

  /** Returns whether another event may be recorded. */
  take(nowMs: number, memberCount: number): boolean {
    if (nowMs >= this.#windowEndMs) {
      this.#windowEndMs = nowMs + windowMs;
      this.#count = 0;
    }
    return ++this.#count <= Math.min(countMax, Math.ceil(clusterCountMax / memberCount));
  }
}
