/**
 * One seed of root token rotations. An operator forgets nodes, copies stale files back and changes a setting, while
 * nodes lose their power or are cut off.
 *
 *  1. A node that has started after a retirement never lets the token read data.
 *  2. No node rejects a token in its file before a majority of the files has lost it.
 *  3. A status without problems implies that all nodes have the same valid tokens and the same setting.
 *  4. Once all files and settings are equal, the status has no problem.
 *
 * @module
 */
import { deepEqual, ok } from "node:assert/strict";
import { type Random, SeededRandom } from "../../../../storage/env/mod.ts";
import { drawConfiguration, drawOne } from "../../configuration/configuration.ts";
import { damages } from "../../disk/disk_damage.ts";
import type { SimMember } from "../sim_member.ts";
import { TokenCluster } from "./token_cluster.ts";

interface Stage {
  readonly cluster: TokenCluster;
  readonly random: Random;
  /** By node: its tokens, whose names are their secrets. */
  readonly files: Map<string, readonly string[]>;
  /** By node: its `--query-plus`, which changes only while it is down. */
  readonly flags: Map<string, string>;
  /** By token: the nodes that have ever removed it. */
  readonly removers: Map<string, Set<string>>;
  /** By token: when its retirement was first seen. */
  readonly retiredAtMs: Map<string, number>;
  readonly counts: Map<string, number>;
  isOver: boolean;
}

const rotationCount = 3;

/** Runs one seed. Returns how often each check has applied. */
export async function simulateRootTokens(seed: number): Promise<ReadonlyMap<string, number>> {
  const configuration = drawConfiguration(new SeededRandom(seed), {
    nodeCount: { min: 3 },
    shardCount: { max: 2 },
  });
  const cluster = new TokenCluster(seed, { configuration });
  const { members, world } = cluster;
  const stage: Stage = {
    cluster,
    random: world.random.fork("stage"),
    files: new Map(members.map(({ name }) => [name, ["t0"]])),
    flags: new Map(members.map(({ name }) => [name, "auto"])),
    removers: new Map(),
    retiredAtMs: new Map(),
    counts: new Map(),
    isOver: false,
  };
  world.tokensOf = (node) => fileOf(stage, node).map((token) => ({ name: token, token }));
  world.settingsOf = (node) => ({ queryPlus: stage.flags.get(node) ?? "" });
  await cluster.run(async () => {
    const probes = members.map(async (member) => {
      for (; !stage.isOver; await pause(stage, 300)) await probe(stage, member);
    });
    await Promise.all([operate(stage), ...probes]);
  });
  return stage.counts;
}

async function operate(stage: Stage): Promise<void> {
  const { cluster, cluster: { members }, random } = stage;
  for (let number = 1; number <= rotationCount; number++) {
    const [old, next] = [`t${number - 1}`, `t${number}`];
    await untilGreen(stage, old);
    for (const member of members) await edit(stage, member, [old, next]);
    await untilGreen(stage, next);
    await cluster.until(() => members.every((member) => hasStored(stage, member, next)));
    const forgotten = drawOne(random, members);
    const fault = drawOne(random, ["crash", "crash", "cut", "none"]);
    if (fault === "crash") forgotten.kill(drawOne(random, damages));
    if (fault === "cut") cluster.cutOff(forgotten);
    for (const member of members) if (member !== forgotten) await edit(stage, member, [next]);
    await cluster.until(() => stage.retiredAtMs.has(old));
    if (random.below(2) === 0) cluster.cutOff(forgotten);
    const restarted = random.below(3) === 0 ? members : [forgotten];
    for (const member of restarted) member.kill(drawOne(random, damages));
    stage.flags.set(forgotten.name, drawOne(random, ["auto", "space"]));
    for (const member of restarted) member.start();
    await edit(stage, drawOne(random, members), drawOne(random, [["t0"], [old, next], [next]]));
    await cluster.sleep(drawOne(random, [500, 15_000]));
    cluster.world.network.heal();
    await pause(stage, 3_000);
    for (const member of members) await edit(stage, member, [next]);
    await pause(stage, 2_000);
    forgotten.kill();
    stage.flags.set(forgotten.name, "auto");
    forgotten.start();
  }
  await untilGreen(stage, `t${rotationCount}`);
  deepEqual([...stage.retiredAtMs.keys()], ["t0", "t1", "t2"]);
  stage.isOver = true;
}

async function edit(stage: Stage, member: SimMember, tokens: readonly string[]): Promise<void> {
  for (const token of fileOf(stage, member.name).filter((one) => !tokens.includes(one))) {
    stage.removers.getOrInsert(token, new Set()).add(member.name);
  }
  stage.files.set(member.name, tokens);
  member.reloadTokens();
  await pause(stage, 500);
}

async function probe(stage: Stage, member: SimMember): Promise<void> {
  const { cluster, random, retiredAtMs, removers } = stage;
  for (const { name } of member.node?.cluster.reports.retiredTokens ?? []) {
    retiredAtMs.getOrInsert(name, cluster.scheduler.nowMs);
  }
  const token = drawOne(random, fileOf(stage, member.name));
  const mustReject = member.startedAtMs > (retiredAtMs.get(token) ?? Infinity);
  const path = "/v1/kv/missing?consistency=eventual";
  const { status } = await cluster.ask(member, { token, path });
  if (mustReject) {
    ok([0, 401, 503].includes(status), `${member.name} responds to ${token} with ${status}`);
    tally(stage, `retired ${status}`);
  }
  // A read may be forwarded to a node whose file lacks the token, but this request is not.
  const own = await cluster.ask(member, { token });
  const removedBy = removers.get(token) ?? new Set();
  if (!removedBy.has(member.name) && 2 * removedBy.size <= cluster.members.length) {
    ok(own.status !== 401, `${member.name} rejects ${token}`);
    tally(stage, `valid ${own.status}`);
  }
  await checkStatus(stage, member, token);
}

/** Tells whether the status has no problem. A difference counts if it exists both before and after the request. */
async function checkStatus(stage: Stage, member: SimMember, token: string): Promise<boolean> {
  const stateOf = (): string[] =>
    stage.cluster.members.map(({ name }) => `${fileOf(stage, name)} ${stage.flags.get(name)}`);
  const before = stateOf();
  const { status, body } = await stage.cluster.ask(member, { token, path: "/v1/overview" });
  if (status !== 200) return false;
  const isGreen = Reflect.get(body, "problems").length === 0;
  if (new Set(before).size > 1 && String(before) === String(stateOf())) {
    ok(!isGreen, `${member.name} reports no problem with ${before.join("; ")}`);
    tally(stage, "difference");
  }
  return isGreen;
}

async function untilGreen(stage: Stage, token: string): Promise<void> {
  const [member] = stage.cluster.members;
  while (!await checkStatus(stage, member, token)) await stage.cluster.sleep(200);
}

/** Tells whether the cluster has recorded that a member has a token. */
function hasStored({ cluster }: Stage, { identity }: SimMember, token: string): boolean {
  const settings = cluster.leader?.node?.cluster.reports.memberSettings?.[identity.nodeId];
  return String(settings?.accessTokenFile).includes(`${token}:`);
}

function fileOf({ files }: Stage, node: string): readonly string[] {
  return files.get(node) ?? [];
}

function pause({ cluster, random }: Stage, durationMsMax: number): Promise<void> {
  return cluster.sleep(1 + random.below(durationMsMax));
}

function tally({ counts }: Stage, what: string): void {
  counts.set(what, (counts.get(what) ?? 0) + 1);
}
