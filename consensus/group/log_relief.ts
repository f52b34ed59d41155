/**
 * Asks the data voters of a group with a witness to flush, because the group pins this node's log.
 *
 * Such a group truncates only what every data voter has flushed. A voter flushes when its own log is too large, which
 * may never happen: it may hold other shards than this node, or have a larger bound.
 *
 * ```
 * flush_group   varint group id | varint index; no response
 * ```
 *
 * The new durable indexes return in Raft messages, through the leader (`raft/heartbeat.ts`).
 *
 * @module
 */
import { ByteReader, ByteWriter } from "../../storage/env/mod.ts";
import type { PeerChannel } from "../peers/channel.ts";
import { dataVotersOf } from "../raft/membership.ts";
import type { GroupHostConfig, GroupState } from "./state.ts";

/** On the wire: never rename. */
const callKind = "flush_group";
/** A request without effect is repeated no sooner. */
const repeatMs = 1_000;
const empty = new Uint8Array(0);

/** The parts of a host that flush requests use. */
export interface ReliefPeers {
  readonly channel: Pick<PeerChannel, "call" | "handle" | "isConnected">;
  readonly groups: ReadonlyMap<number, { flushFor(index: number): Promise<void> }>;
}

export class LogRelief {
  readonly #channel: ReliefPeers["channel"];
  readonly #asked = new WeakMap<object, { readonly index: number; readonly atMs: number }>();

  constructor({ logger }: GroupHostConfig, { channel, groups }: ReliefPeers) {
    this.#channel = channel;
    channel.handle(callKind, async (_source, body) => {
      const reader = new ByteReader(body);
      const groupId = reader.varint();
      await groups.get(groupId)?.flushFor(reader.varint()).catch((error) => {
        logger.log("warn", "log_relief_failed", { group: groupId, reason: String(error) });
      });
      return empty;
    });
  }

  /** Sends the requests, if other members keep this one from truncating what it has flushed. */
  request(group: GroupState<unknown>): void {
    const { node, nodeId, groupId, clock, machine: { durableIndex: index } } = group;
    if (node.membership.witnesses.length === 0 || node.safeIndex >= index) return;
    const nowMs = clock.monotonicMs();
    const last = this.#asked.get(group);
    if (last !== undefined && node.safeIndex < last.index && nowMs < last.atMs + repeatMs) return;
    const voters = dataVotersOf(node.membership).filter((id) => id !== nodeId);
    // While one is down, flushes of the others would free nothing.
    if (!voters.every((id) => this.#channel.isConnected(id))) return;
    this.#asked.set(group, { index, atMs: nowMs });
    const out = new ByteWriter(16);
    out.varint(groupId);
    out.varint(index);
    const options = { deadlineMs: nowMs + repeatMs, isNotification: true };
    for (const id of voters) {
      // The log asks again while it stays pinned.
      this.#channel.call(id, callKind, out.view(), options).catch(() => {});
    }
  }
}
