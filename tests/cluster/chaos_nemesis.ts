/**
 * The faults of a chaos run, on real processes. A new fault is one entry of `faults`.
 *
 * @module
 */
import { ok } from "node:assert/strict";
import { shardCountMax } from "../../sharding/cluster/state/shards_state.ts";
import type { Random } from "../../storage/env/mod.ts";
import { sleep } from "./chaos_clients.ts";
import { failOverOnSlowDisks, overload, type Progress, serveDuring } from "./chaos_progress.ts";
import { until } from "./cluster_life.ts";
import type { ClusterProcesses } from "./cluster_processes.ts";
import type { HostFaults, NodeProcess } from "./node_process.ts";

/** Dependencies of a nemesis. */
export interface Nemesis {
  readonly cluster: ClusterProcesses;
  readonly random: Random;
  readonly hasArchive: boolean;
  /** Set if each shard is on some nodes only. */
  readonly isPlaced?: boolean;
  readonly hasFronts?: boolean;
  /** Nodes outside the cluster: a standby, the other end of a link. */
  readonly others: readonly NodeProcess[];
  /** Results of the faults that check progress. */
  readonly progress: Progress[];
  /** If set, every third fault changes the shards, by splits and merges in turn. */
  nextReshard?: "split" | "merge";
}

/** A fault: it begins and lasts. Then `mend` ends what it has left. */
interface Fault {
  (nemesis: Nemesis): Promise<void>;
  readonly isPossible?: (nemesis: Nemesis) => boolean;
}

/** Small, so that a short run has flushes. */
export const memtableSizeBytes = 1_048_576;
/** Nodes of a run in all. Each has ports and a folder. */
const nodeCountMax = 20;

/** All faults by name, so that a table shows what never happened. */
export const faults: Readonly<Record<string, Fault>> = {
  "kill the leader": async ({ cluster, random }) =>
    killFor([await cluster.leader()], 300 + random.below(2_000)),
  "kill a node": (nemesis) => killFor([anyNode(nemesis)], 100 + nemesis.random.below(2_000)),
  "kill a minority": (nemesis) => killFor(minority(nemesis), 200 + nemesis.random.below(2_000)),
  "kill all": ({ cluster, random }) => killFor(cluster.active, random.below(500)),
  "pause the leader": async ({ cluster, random }) =>
    pauseFor(await cluster.leader(), 300 + random.below(3_000)),
  "pause a node": (nemesis) => pauseFor(anyNode(nemesis), 100 + nemesis.random.below(4_000)),
  "cut off the leader": async (nemesis) =>
    cutFor(nemesis, around([await nemesis.cluster.leader()])),
  "cut off a minority": (nemesis) => cutFor(nemesis, around(minority(nemesis))),
  "cut all apart": (nemesis) => cutFor(nemesis, () => true),
  "cut one way": async (nemesis) => {
    const leader = await nemesis.cluster.leader();
    const isFrom = nemesis.random.below(2) === 0;
    await cutFor(nemesis, (from, to) => (isFrom ? from : to) === leader);
  },
  "cut into a bridge": (nemesis) => {
    // Only the node in the middle sees both sides.
    const row = shuffled(nemesis.random, nemesis.cluster.active);
    const side = (node: NodeProcess) => row.indexOf(node) - Math.floor(row.length / 2);
    return cutFor(nemesis, (from, to) => side(from) * side(to) < 0);
  },
  "cut into a chain": (nemesis) => {
    const row = shuffled(nemesis.random, nemesis.cluster.active);
    return cutFor(nemesis, (from, to) => Math.abs(row.indexOf(from) - row.indexOf(to)) > 1);
  },
  "cut any ways": (nemesis) => cutFor(nemesis, () => nemesis.random.below(3) === 0),
  "lasting broken link": async (nemesis) => {
    const ends = (await leaderFirst(nemesis)).slice(0, 2);
    await cutUntilServed(
      nemesis,
      "broken link",
      (from, to) => ends.includes(from) && ends.includes(to),
    );
  },
  "lasting one-way link": async (nemesis) => {
    const [source, target] = shuffled(nemesis.random, (await leaderFirst(nemesis)).slice(0, 2));
    await cutUntilServed(nemesis, "one-way link", (from, to) => from === source && to === target);
  },
  "lasting bridge": async (nemesis) => {
    const row = await leaderFirst(nemesis);
    const side = (node: NodeProcess) => row.indexOf(node) - Math.floor(row.length / 2);
    await cutUntilServed(nemesis, "bridge", (from, to) => side(from) * side(to) < 0);
  },
  "lasting dead minority": async (nemesis) => {
    await awaitFullReplication(nemesis.cluster);
    // Two nodes may be the majority of a placed shard.
    const dead = minority(nemesis).slice(0, nemesis.isPlaced ? 1 : undefined);
    await killFor(dead, 0);
    nemesis.progress.push(await serveDuring(nemesis.cluster, "dead minority"));
  },
  "flap": async (nemesis) => {
    const ways = waysOf(nemesis, around([anyNode(nemesis)]));
    for (let round = 0; round < 10; round++) {
      await nemesis.cluster.cut(round % 2 === 0 ? ways : []);
      await sleep(300);
    }
  },
  "lose packets": onlyIf(({ cluster }) => cluster.machines !== undefined, async (nemesis) => {
    await nemesis.cluster.machines?.lose(waysOf(nemesis, () => true), 5 + nemesis.random.below(26));
    await last(nemesis);
  }),
  "slow the leader's disk": async (nemesis) => {
    const syncMs = 100 + nemesis.random.below(1_900);
    await afflict(nemesis, { nodes: [await nemesis.cluster.leader()], syncMs });
  },
  "slow all disks": (nemesis) =>
    afflict(nemesis, { nodes: nemesis.cluster.active, syncMs: 20 + nemesis.random.below(280) }),
  "slow all disks, and kill the leader": async ({ cluster, random, progress }) => {
    await awaitFullReplication(cluster);
    progress.push(await failOverOnSlowDisks(cluster, 700 + random.below(500)));
  },
  "overload": async (nemesis) => {
    nemesis.progress.push(await overload(anyNode(nemesis)));
  },
  "kill the standby and the linked cluster": onlyIf(
    ({ others }) => others.length > 0,
    ({ others, random }) => killFor(others, random.below(2_000)),
  ),
  "fill the leader's disk": async (nemesis) => fill(nemesis, [await nemesis.cluster.leader()]),
  "fill all disks": (nemesis) => fill(nemesis, nemesis.cluster.active),
  "set the leader's clock": async (nemesis) =>
    afflict(nemesis, { nodes: [await nemesis.cluster.leader()], clockOffsetMs: jumpMs(nemesis) }),
  "set a minority's clocks": (nemesis) =>
    afflict(nemesis, { nodes: minority(nemesis), clockOffsetMs: jumpMs(nemesis) }),
  "end fronts": onlyIf(
    ({ hasFronts }) => hasFronts === true,
    (nemesis) =>
      afflict(nemesis, {
        nodes: nemesis.cluster.active,
        frontLifeMs: 300 + nemesis.random.below(2_000),
      }),
  ),
  "transfer": async ({ cluster, random }) => {
    const leader = await cluster.leader();
    const [target] = shuffled(random, cluster.active.filter((node) => node !== leader));
    await admin(leader, "cluster/transfer", { to: target.setting.name });
  },
  "replace a member": onlyIf(({ cluster }) => cluster.nodes.length < nodeCountMax, replaceMember),
  "split or merge": async (nemesis) => {
    await reshard(nemesis);
    await sleep(2_000);
  },
  "split or merge, and kill a node": async (nemesis) => {
    await reshard(nemesis);
    await sleep(nemesis.random.below(1_500));
    await killFor([anyNode(nemesis)], 100 + nemesis.random.below(2_000));
  },
  "move a shard": onlyIf(canMove, async (nemesis) => {
    await move(nemesis);
    await sleep(2_000);
  }),
  "move a shard, and kill a node": onlyIf(canMove, async (nemesis) => {
    await move(nemesis);
    await sleep(nemesis.random.below(800));
    await killFor([anyNode(nemesis)], 100 + nemesis.random.below(2_000));
  }),
  "drain a node, and cut off a minority": onlyIf(canMove, async (nemesis) => {
    const { name } = anyNode(nemesis).setting;
    await order(nemesis, "drain", { name, shards: true });
    await sleep(nemesis.random.below(1_500));
    await cutFor(nemesis, around(minority(nemesis)));
    await nemesis.cluster.cut([]);
    await order(nemesis, "undrain", { name });
    await order(nemesis, "rebalance", {});
  }),
  "rolling restart": async ({ cluster }) => {
    for (const node of cluster.active) {
      await node.stop();
      node.start();
      await node.whenReady();
    }
  },
  "back up, and kill a node": onlyIf(({ hasArchive }) => hasArchive, async (nemesis) => {
    const [type] = shuffled(nemesis.random, ["full", "incremental", "differential"]);
    await admin(anyNode(nemesis), `backups?type=${type}`);
    await sleep(nemesis.random.below(500));
    await anyNode(nemesis).kill();
  }),
};

/** Yields the names of faults without end. Except for `nextReshard`, none comes again before all others have come. */
export function* drawFaults(nemesis: Nemesis, only = /./): Generator<string> {
  for (;;) {
    const names = Object.keys(faults)
      .filter((name) => only.test(name) && faults[name].isPossible?.(nemesis) !== false);
    ok(names.length > 0, `No fault that is possible here matches ${only}`);
    const reshards = names.filter((name) => name.startsWith("split or merge"));
    for (const [index, name] of shuffled(nemesis.random, names).entries()) {
      if (nemesis.nextReshard && index % 2 === 0) {
        yield* shuffled(nemesis.random, reshards).slice(0, 1);
      }
      yield name;
    }
  }
}

/** Makes a fault, mends it, and leaves the cluster a moment. */
export async function strike(nemesis: Nemesis, name: string): Promise<void> {
  try {
    await faults[name](nemesis);
  } finally {
    await mend(nemesis);
  }
  await sleep(200 + nemesis.random.below(1_000));
}

/** Ends all faults: every node runs on a sound host, and nothing is cut. */
async function mend({ cluster, others }: Nemesis): Promise<void> {
  await cluster.cut([]);
  const nodes = [...cluster.active, ...others];
  for (const node of nodes) {
    node.setFaults({});
    node.resume();
    if (node.state === "down") node.start();
  }
  await Promise.all(nodes.map((node) => node.whenReady()));
}

function onlyIf(isPossible: Fault["isPossible"], fault: Fault): Fault {
  return Object.assign(fault, { isPossible });
}

async function replaceMember({ cluster, random }: Nemesis): Promise<void> {
  const joined = await cluster.join(cluster.active[0]);
  const { name } = joined.setting;
  await until(`${name} to vote`, async () => {
    const members = (await cluster.picture(joined))?.members ?? [];
    return members.find((member) => member.name === name)?.state === "voter";
  });
  const leader = await cluster.leader();
  const removed = shuffled(random, cluster.active).find((node) =>
    node !== joined && node !== leader
  );
  ok(removed);
  await until(`${removed.setting.name} to be removed`, async () => {
    const status = await admin(joined, "cluster/remove", { name: removed.setting.name });
    return status === 200 || status === 404;
  });
  await cluster.retire(removed);
}

/**
 * Waits until every shard has all its replicas, as the runbook asks after a removal. Until then a shard may have two
 * voters, so a fault that kills a node cannot require progress. Fails if the cluster does not restore the replicas.
 */
function awaitFullReplication(cluster: ClusterProcesses): Promise<void> {
  return until("every shard to have all its replicas", async () => {
    const leader = await cluster.leader();
    const answer = await leader.ask("/v1/shards", { signal: AbortSignal.timeout(10_000) });
    const { shards }: { readonly shards?: readonly { readonly state: string }[] } = await answer
      .json();
    return shards?.every(({ state }) => state === "ok") === true;
  });
}

/** Begins to split a shard, or to merge it with the one before it. A refusal does not count. */
async function reshard(nemesis: Nemesis): Promise<void> {
  const { random } = nemesis;
  const node = anyNode(nemesis);
  const part = random.below(1_000) / 1_000;
  const { nextReshard } = nemesis;
  const isSplit = nextReshard ? nextReshard === "split" : random.below(3) === 0;
  nemesis.nextReshard &&= isSplit ? "merge" : "split";
  await until("a split or a merge to begin", async () => {
    const answer = await node.ask("/v1/shards", { signal: AbortSignal.timeout(10_000) });
    const { shards }: { readonly shards?: readonly { readonly id: number }[] } = await answer
      .json();
    if (shards === undefined) return false;
    const place = Math.floor(part * shards.length);
    const { id: shard } = shards[place];
    const status = shards.length < shardCountMax &&
        (isSplit || (nextReshard ? shards.length === 1 : place === 0))
      ? await admin(node, "cluster/split", { shard })
      : await admin(node, "cluster/merge", {
        shard,
        with: shards[place === 0 ? 1 : place - 1].id,
      });
    return status === 200;
  });
}

function canMove({ isPlaced }: Nemesis): boolean {
  return isPlaced === true;
}

/** Begins to move a replica to a node that has none of its shard. A refusal does not count. */
async function move(nemesis: Nemesis): Promise<void> {
  const { cluster, random } = nemesis;
  const node = anyNode(nemesis);
  await until("a move to begin", async () => {
    const answer = await node.ask("/v1/shards", { signal: AbortSignal.timeout(10_000) });
    const { shards = [] }: { shards?: { id: number; replicas: { node: string }[] }[] } =
      await answer.json();
    const { id: shard, replicas = [] } = shuffled(random, shards).at(0) ?? {};
    const names = shuffled(random, cluster.active).map(({ setting }) => setting.name);
    const [from, to] = [true, false].map((isThere) =>
      names.find((name) => replicas.some(({ node }) => node === name) === isThere)
    );
    return await admin(node, "cluster/move", { shard, from, to }) === 200;
  });
}

/** Gives an order about the cluster, again and again until it is taken. */
function order(nemesis: Nemesis, verb: string, body: object): Promise<void> {
  const node = anyNode(nemesis);
  return until(verb, async () => await admin(node, `cluster/${verb}`, body) === 200);
}

/** Posts to a path below `/v1/admin/`. @returns The status; 0 without an answer. */
async function admin(node: NodeProcess, path: string, body?: object): Promise<number> {
  try {
    const response = await node.ask(`/v1/admin/${path}`, {
      method: "POST",
      body: JSON.stringify(body),
      headers: { "content-type": "application/json" },
      signal: AbortSignal.timeout(10_000),
    });
    await response.arrayBuffer();
    return response.status;
  } catch {
    return 0;
  }
}

async function killFor(nodes: readonly NodeProcess[], durationMs: number): Promise<void> {
  await Promise.all(nodes.map((node) => node.kill()));
  await sleep(durationMs);
}

async function pauseFor(node: NodeProcess, durationMs: number): Promise<void> {
  node.pause();
  await sleep(durationMs);
}

async function afflict(
  nemesis: Nemesis,
  { nodes, ...hostFaults }: HostFaults & { readonly nodes: readonly NodeProcess[] },
): Promise<void> {
  for (const node of nodes) node.setFaults(hostFaults);
  await last(nemesis);
}

/** Takes all room, and writes more than a memtable holds: a node notices nothing before it needs a file. */
async function fill(nemesis: Nemesis, nodes: readonly NodeProcess[]): Promise<void> {
  for (const node of nodes) node.setFaults({ isDiskFull: true });
  const value = "x".repeat(memtableSizeBytes / 4);
  for (let count = 0; count < 10 && await nodes[0].takesWrite(value); count++);
  await last(nemesis);
}

/** Tells whether the way from one node to another is cut. */
type Shape = (from: NodeProcess, to: NodeProcess) => boolean;

async function cutFor(nemesis: Nemesis, shape: Shape): Promise<void> {
  await nemesis.cluster.cut(waysOf(nemesis, shape));
  await last(nemesis);
}

async function cutUntilServed(nemesis: Nemesis, name: string, shape: Shape): Promise<void> {
  await nemesis.cluster.cut(waysOf(nemesis, shape));
  nemesis.progress.push(await serveDuring(nemesis.cluster, name));
}

/** Returns the node that gives the versions, and then the others in random order. */
async function leaderFirst({ cluster, random }: Nemesis): Promise<NodeProcess[]> {
  const leader = await cluster.leader();
  return [leader, ...shuffled(random, cluster.active.filter((node) => node !== leader))];
}

function around(some: readonly NodeProcess[]): Shape {
  return (from, to) => some.includes(from) !== some.includes(to);
}

function waysOf({ cluster: { nodes, active } }: Nemesis, shape: Shape): string[] {
  return active.flatMap((from) =>
    active.filter((to) => to !== from && shape(from, to))
      .map((to) => `${nodes.indexOf(from)}>${nodes.indexOf(to)}`)
  );
}

function last({ random }: Nemesis): Promise<void> {
  return sleep(500 + random.below(4_000));
}

function jumpMs({ random }: Nemesis): number {
  return [1_000, 60_000, 3_600_000][random.below(3)] * (random.below(2) === 0 ? 1 : -1);
}

function anyNode({ cluster, random }: Nemesis): NodeProcess {
  return shuffled(random, cluster.active)[0];
}

function minority({ cluster: { active }, random }: Nemesis): NodeProcess[] {
  return shuffled(random, active).slice(0, Math.floor((active.length - 1) / 2));
}

function shuffled<Item>(random: Random, items: readonly Item[]): Item[] {
  const left = [...items];
  return items.flatMap(() => left.splice(random.below(left.length), 1));
}
