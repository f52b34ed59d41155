/**
 * Checks real-time order across faults in clusters that are too far apart for leases, where endorsements and quorum
 * rounds confirm every read and version.
 *
 * @module
 */
import { deepEqual, ok } from "node:assert/strict";
import type { MemberRole } from "../../../server/node/mod.ts";
import { hasCode } from "../../../sharding/shard/model/failures.ts";
import { SeededRandom } from "../../../storage/env/mod.ts";
import { fewOf, isSweep } from "../../support/share.ts";
import { text } from "./cluster_clients.ts";
import { PlainCluster } from "./plain_cluster.ts";
import type { SimMember } from "./sim_member.ts";

const keys = [..."uvwxyz"];

/** Sends requests, and compares each response with those that came before its request. */
class History {
  readonly violations: string[] = [];
  readonly versions = new Set<number>();
  readonly #seen = new Map<string, number>();

  async request(member: SimMember, random: SeededRandom): Promise<void> {
    const database = member.node?.database;
    if (database === undefined) return;
    const key = keys[random.below(keys.length)];
    const before = new Map(this.#seen);
    const options = member.deadline(2_000);
    const observe = (key: string, version = 0) => {
      if (version < (before.get(key) ?? 0)) this.violations.push(`${member.name}: stale ${key}`);
      this.#seen.set(key, Math.max(this.#seen.get(key) ?? 0, version));
    };
    const choice = random.below(4);
    if (choice === 0) return observe(key, (await database.get(key, options)).value?.version);
    if (choice === 1) {
      const { values } = await database.getMany(keys, options);
      return values.forEach((value, at) => observe(keys[at], value?.version));
    }
    const result = await database.run({ kind: "put", key, value: text("") }, options);
    if (result.outcome !== "committed") return;
    const { version } = result;
    if (version <= Math.max(...before.values())) this.violations.push(`${version} is out of order`);
    if (this.versions.has(version)) this.violations.push(`${version} is used twice`);
    this.versions.add(version);
    observe(key, version);
  }
}

/** Partitions some nodes from the others. */
function isolate({ members, network }: PlainCluster, minority: readonly SimMember[]): void {
  for (const { address } of minority) {
    for (const other of members.filter((member) => !minority.includes(member))) {
      network.cuts.add(`${address}>${other.address}`).add(`${other.address}>${address}`);
    }
  }
}

const data = (count: number) => Array<MemberRole>(count).fill("data");
const cases = [data(2), data(3), [...data(2), "witness" as const], data(4), data(5)]
  .flatMap((roles) => [1, 3].map((shardCount) => ({ roles, shardCount })))
  .map((layout, index) => ({ layout, seed: index + 1 }));

for (const { layout, seed } of fewOf(1, cases)) {
  const about = `${layout.roles.join(", ")}; ${layout.shardCount} shards`;
  const ignore = !isSweep && layout.roles.length > 3;
  Deno.test(`distant nodes keep real-time order across faults (${about})`, { ignore }, async () => {
    // Only spread leaders send requests to the oracle.
    using cluster = new PlainCluster(seed, { ...layout, leaderLayout: "spread" });
    const { members, network, scheduler } = cluster;
    const random = new SeededRandom(seed);
    const history = new History();
    await cluster.settle();
    // The jitter reorders the requests to the oracle.
    Object.assign(network.weather, { delayMs: 55, spreadMs: 30 });
    let isOver = false;
    const sendOn = (member: SimMember) => {
      if (isOver) return;
      history.request(member, random).catch((error) => {
        if (!hasCode(error)) history.violations.push(String(error));
      });
      scheduler.after(1 + random.below(120), () => sendOn(member));
    };
    members.filter(({ setting }) => setting.role === "data").forEach(sendOn);

    for (const fault of ["suspend", "pause", "partition", "kill", "stop"]) {
      const leader = members.find(({ node }) => node?.cluster.isMetaLeader) ?? members[0];
      const companions = members.filter((member) => member !== leader);
      // Among four or five, the leader keeps one follower, whose endorsement is no quorum.
      const minority = members.length > 3 ? [leader, companions[0]] : [leader];
      if (fault === "partition") isolate(cluster, minority);
      else if (fault === "suspend") {
        // Its clock stands still, so it has not stepped down when it resumes behind the partition.
        isolate(cluster, minority);
        for (const member of minority) member.suspend();
        await scheduler.run(4_000);
        for (const member of minority) member.resume();
      } else if (fault === "pause") leader.pause();
      else if (fault === "kill") leader.kill();
      else void leader.stop();
      await scheduler.run(2_000);
      network.cuts.clear();
      leader.resume();
      leader.start();
      await scheduler.run(1_500);
    }
    isOver = true;
    await cluster.write(members.find(({ node }) => node !== undefined) ?? members[0], 30_000);
    deepEqual(history.violations, []);
    ok(history.versions.size > 20, `${history.versions.size} writes have committed`);
  });
}
