/**
 * Scenarios of whole nodes, which also cover their metadata files and the reactions to a component's failure.
 *
 * @module
 */
import { deepEqual, ok } from "node:assert/strict";
import type { Node } from "../../../server/node/node.ts";
import { groupDirectory } from "../../../sharding/cluster/directory/data_folder.ts";
import { MemoryHub } from "../../consensus/memory_transport.ts";
import { identity, putText, transaction } from "../../support/sharding/entry_building.ts";
import type { Scenario } from "./enumerator.ts";
import type { Machine } from "./machine.ts";
import { checkNode, deadline, openNode, type WriteFacts, writeThrough } from "./nodes.ts";

const layout = { shardCount: 2 };
const spilledKeys = Array.from({ length: 50 }, (_, at) => `k${at}`);

/** Creates a node with two shards, commits across them, flushes, compacts and replaces the Raft log. */
export const nodeLife: Scenario<WriteFacts> = {
  prepare: () => Promise.resolve({ versions: [] }),
  async run(machine, { versions }) {
    const node = await machine.step(() => openNode(machine, { layout }));
    await writeThrough(machine, { node, versions, last: 2 });
    await machine.step(() => node.flush());
    await machine.step(() => node.vacuum());
    await machine.step(() => node.purgeLog(deadline(machine)));
    await writeThrough(machine, { node, versions, last: 3 });
    await machine.step(() => node.close());
  },
  async checkDisk(machine, { versions }) {
    await checkNode(machine, { node: await openNode(machine, { layout }), versions });
  },
};

/** A node starts beside large files that a crash has left, and flushes while it deletes them. */
export const leftovers: Scenario<WriteFacts> = {
  async prepare(machine) {
    const node = await openNode(machine);
    const versions: number[] = [];
    await writeThrough(machine, { node, versions, last: 2 });
    await node.flush();
    await node.close();
    const directory = groupDirectory("/main", 2);
    for (const name of ["000090.sst", "incoming-000001.part"]) {
      const file = machine.disk.open(`${directory}/${name}`, "create");
      file.writeSync(new Uint8Array(1_048_576), 0);
      await file.sync();
      file.close();
    }
    await machine.disk.syncDirectory(directory);
    return { versions };
  },
  async run(machine, { versions }) {
    const node = await machine.step(() => openNode(machine));
    await writeThrough(machine, { node, versions, last: 3 });
    await machine.step(() => node.flush());
    await machine.step(() => node.vacuum());
    await machine.step(() => node.close());
  },
  async checkDisk(machine, { versions }) {
    const node = await openNode(machine);
    await checkNode(machine, { node, versions });
    await node.vacuum();
    const paths = ["/main/trash", groupDirectory("/main", 2)].flatMap((directory) =>
      (machine.disk.exists(directory) ? machine.disk.list(directory) : [])
        .map(({ name }) => `${directory}/${name}`)
    );
    deepEqual(paths.filter((path) => (machine.disk.stat?.(path)?.sizeBytes ?? 0) >= 1_048_576), []);
  },
};

/** A small transaction appends to values that fill several memtables, so that its entry spills. */
export const spill: Scenario<{ isAcknowledged: boolean }> = {
  async prepare(machine) {
    const node = await openNode(machine);
    for (const key of spilledKeys) {
      await node.database.run(putText(key, "x".repeat(1_000)), deadline(machine));
    }
    await node.close();
    return { isAcknowledged: false };
  },
  async run(machine, facts) {
    const node = await machine.step(() => openNode(machine));
    const value = { bytes: Uint8Array.of(33), contentType: "text/plain" };
    const mutations = spilledKeys.map((key) => ({ op: "append", key, value } as const));
    await machine.step(() => node.database.run(putText("earlier", ""), deadline(machine)));
    await machine.step(async () => {
      const options = { ...deadline(machine), request: identity(1, 0) };
      const { outcome } = await node.database.run(transaction({ mutations }), options);
      facts.isAcknowledged = outcome === "committed";
    });
    await machine.step(() => node.flush());
    await machine.step(() => node.close());
  },
  async checkDisk(machine, { isAcknowledged }) {
    const node = await openNode(machine);
    const { entries } = await node.database.scan(
      { start: "k" },
      { ...deadline(machine), limit: 100 },
    );
    const sizeBytes = isAcknowledged || entries[0].bytes.length > 1_000 ? 1_001 : 1_000;
    deepEqual(entries.map(({ bytes }) => bytes.length), spilledKeys.map(() => sizeBytes));
    deepEqual((await node.check()).problems, []);
  },
};

/** A learner returns after the leader has truncated its log, and needs a Raft snapshot. */
export const raftSnapshot: Scenario<WriteFacts & { hasSeenSnapshot: boolean }> = {
  async prepare(machine) {
    const [node, learner] = await openPair(machine);
    const versions: number[] = [];
    await writeThrough(machine, { node, versions, last: 1 });
    await caughtUp(machine, [node, learner]);
    await learner.close();
    await writeThrough(machine, { node, versions, last: 4 });
    await machine.clock.sleep(1_000);
    await node.flush();
    await node.purgeLog(deadline(machine));
    await node.close();
    return { versions, hasSeenSnapshot: false };
  },
  async run(machine, facts) {
    machine.isExposed = false;
    const nodes = await openPair(
      machine,
      (event) => facts.hasSeenSnapshot ||= event.startsWith("raft_snapshot"),
    );
    machine.isExposed = true;
    await machine.step(() => caughtUp(machine, nodes));
    machine.isExposed = false;
    ok(facts.hasSeenSnapshot, "The learner has needed no snapshot");
    await writeThrough(machine, { ...facts, node: nodes[0], last: 5 });
    await Promise.all(nodes.map((node) => node.close()));
  },
  async checkDisk(machine, { versions }) {
    const nodes = await openPair(machine);
    await caughtUp(machine, nodes);
    for (const node of nodes) await checkNode(machine, { node, versions });
  },
};

async function openPair(
  machine: Machine,
  onEvent?: (event: string) => void,
): Promise<readonly Node[]> {
  const hub = new MemoryHub(machine.clock, { delayMs: 1 });
  const nodes: Node[] = [];
  for (const role of ["data", "learner"] as const) {
    const cluster = {
      ...role === "data" ? { founders: [{ name: role, address: role }] } : { join: "data" },
      transport: hub.transport(role),
      introduction: () => ({ role, zone: "", peerAddress: role, apiUrl: "" }),
    };
    nodes.push(
      await openNode(machine, {
        nodeName: role,
        cluster,
        logger: { log: (_, event) => onEvent?.(event) },
      }),
    );
  }
  return nodes;
}

async function caughtUp(machine: Machine, [leader, learner]: readonly Node[]): Promise<void> {
  const { deadlineMs } = deadline(machine);
  const indexOf = ({ parts }: Node): number => parts.shards[0]?.replica.appliedIndex ?? 0;
  while (indexOf(learner) < indexOf(leader)) {
    ok(machine.clock.monotonicMs() < deadlineMs, "The learner does not catch up");
    await machine.clock.sleep(20);
  }
}
