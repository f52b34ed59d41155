/**
 * Faults of a dense run whose machines have several threads. Two rules are judged here:
 *
 *  1. No replica ever has two threads of one machine among its voters.
 *  2. While one machine is down, all shards take writes.
 *
 * @module
 */
import { machineOf } from "../../../../sharding/cluster/state/machines.ts";
import type { AdminCommand } from "../../../../server/node/mod.ts";
import { text } from "../cluster_clients.ts";
import { type DenseStage, oneOf, pause } from "./stage.ts";
import { shardProgress } from "../../../support/server/node_inspection.ts";

const lookMs = 10;
const probeKeys = Array.from({ length: 64 }, (_, at) => `probe/${at}`);

/** All these faults by name. */
export const machineFaults = {
  "lose a machine": async (stage) => {
    const { members, notes } = stage;
    const lost = machineOf(oneOf(stage, members).setting);
    const threads = members.filter(({ setting }) => machineOf(setting) === lost);
    for (const member of threads) member.kill();
    const other = oneOf(stage, members.filter((member) => !threads.includes(member)));
    while (other.node === undefined) await pause(stage, lookMs);
    const { database, cluster: { shardMap } } = other.node;
    const keys = Map.groupBy(probeKeys, (key) => shardMap.shardOf(key)).values();
    await Promise.all(keys.map(async ([key]) => {
      const options = other.deadline(stage.requestMs);
      const put = () => database.run({ kind: "put", key, value: text("") }, options);
      // The first may have gone to the machine.
      await put().catch(put).catch((error) => notes.wrongs.push(`Without ${lost}: ${error}`));
    }));
    for (const member of threads) member.start();
  },
  /** Mostly to one of the same machine. */
  "move to another thread": async (stage) => {
    const from = oneOf(stage, stage.members);
    const shards = shardProgress(from.node) ?? [];
    if (shards.length === 0) return;
    const siblings = stage.members.filter(({ setting }) =>
      machineOf(setting) === machineOf(from.setting)
    );
    const to = oneOf(stage, stage.random.below(3) === 0 ? stage.members : siblings).name;
    order(stage, { kind: "move", shard: oneOf(stage, shards).groupId - 1, from: from.name, to });
    await pause(stage, lookMs);
  },
  "empty a thread": async (stage) => {
    const { name, setting } = oneOf(stage, stage.members);
    if (setting.machine === undefined) return;
    order(stage, { kind: "drain", name, isEmptying: true });
    await pause(stage, 1_000, 2_000);
    order(stage, { kind: "undrain", name });
  },
  "cancel": async (stage) => {
    order(stage, { kind: "cancel" });
    await pause(stage, lookMs);
  },
} satisfies Record<string, (stage: DenseStage) => Promise<void>>;

/** Judges the voters of all replicas from now on. */
export function watchVotes({ members, notes, scheduler }: DenseStage): void {
  const machines = new Map(members.map((one) => [one.identity.nodeId, machineOf(one.setting)]));
  const look = () => {
    for (const { groupId, voters } of members.flatMap(({ node }) => shardProgress(node) ?? [])) {
      const names = voters.map((nodeId) => machines.get(nodeId));
      if (new Set(names).size < names.length) {
        notes.wrongs.push(`In group ${groupId} vote ${names}`);
      }
    }
    scheduler.after(lookMs, look);
  };
  look();
}

function order(stage: DenseStage, command: AdminCommand): void {
  const member = oneOf(stage, stage.members);
  member.node?.cluster.run(command, member.deadline(500)).catch(() => {});
}
