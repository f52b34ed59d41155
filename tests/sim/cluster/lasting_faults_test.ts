import { deepEqual, equal, ok, rejects } from "node:assert/strict";
import { isPacket } from "../../../consensus/peers/relay_wire.ts";
import { SeededRandom } from "../../../storage/env/mod.ts";
import { withShare } from "../../support/share.ts";
import {
  expectProgress,
  killMinority,
  lastingLinkFaults,
  type LastingStage,
  makeProgress,
  noticedMs,
} from "./lasting_faults.ts";
import { PlainCluster, type PlainLayout } from "./plain_cluster.ts";
import type { SimMember } from "./sim_member.ts";
import { shardProgress } from "../../support/server/node_inspection.ts";

const three: PlainLayout = { roles: ["data", "data", "data"], shardCount: 3, options: {} };
const five = Array<"data">(5).fill("data");
const layouts: readonly PlainLayout[] = [
  three,
  { ...three, shardCount: 1 },
  { ...three, roles: ["data", "data", "witness"] },
  { ...three, joining: ["learner", "router"] },
  { ...three, roles: five, shardCount: 5 },
  { ...three, roles: five, shardCount: 5, replicaCount: 3 },
];

function stageOf({ scheduler, network, members }: PlainCluster, seed = 1): LastingStage {
  return { scheduler, network, members, random: new SeededRandom(seed) };
}

function termsOf({ members }: PlainCluster): unknown {
  return members.map(({ node }) => shardProgress(node)?.map(({ term }) => term));
}

async function get({ door }: SimMember, path: string): Promise<string> {
  ok(door !== undefined);
  return await (await door(new Request(`http://localhost${path}`))).text();
}

async function overviewOf({ scheduler }: PlainCluster, member: SimMember) {
  const { canWrite, problems }: {
    canWrite: boolean;
    problems: { code: string; nodes: string[] }[];
  } = JSON.parse(await scheduler.until(get(member, "/v1/overview"), 5_000));
  return { canWrite, problems: problems.map(({ code, nodes }) => `${code} ${nodes}`) };
}

// Guarantee: AVL-1
Deno.test(
  "every node serves all shards while links stay broken, and leaders stay in place",
  withShare({ few: 2, sweep: 10 }, async (share) => {
    const cases = layouts.flatMap((layout) =>
      Object.keys(lastingLinkFaults).flatMap((fault) =>
        [1, 2].map((seed) => ({ layout, fault, seed }))
      )
    );
    for (const { layout, fault, seed } of share.of(cases)) {
      const leaderLayout = seed === 1 ? "auto" : "spread";
      using cluster = new PlainCluster(seed, { ...layout, leaderLayout });
      const { scheduler, network } = cluster;
      await cluster.settle();
      const stage = stageOf(cluster, seed);
      lastingLinkFaults[fault](stage);
      await scheduler.run(noticedMs);
      await expectProgress(stage, { fault, withinMs: 5_000 });
      // The keeper may return leaders that moved before the fault was noticed.
      await scheduler.run(15_000);
      const terms = termsOf(cluster);
      const failures: string[] = [];
      for (let second = 0; second < 12; second++) {
        // The return to the direct links fails no request either.
        if (second === 5) network.heal();
        await scheduler.until(makeProgress(stage, (text) => failures.push(text)), 5_000);
        await scheduler.run(1_000);
      }
      deepEqual(failures, []);
      deepEqual(termsOf(cluster), terms);
    }
  }),
);

// Guarantee: AVL-1
Deno.test(
  "every node serves all shards while a minority stays down",
  withShare({ few: 1, sweep: Infinity }, async (share) => {
    for (const layout of share.of(layouts)) {
      using cluster = new PlainCluster(1, layout);
      await cluster.settle();
      const stage = stageOf(cluster);
      killMinority(stage, layout.roles === five && layout.replicaCount === undefined ? 2 : 1);
      await expectProgress(stage, { fault: "dead minority", withinMs: 8_000 });
    }
  }),
);

Deno.test("either end of a broken link serves again after a restart", async () => {
  using cluster = new PlainCluster(1, three);
  const ends = await cluster.settle();
  cluster.network.cuts.add(ends.map(({ address }) => address).join(">"));
  for (const member of ends) {
    member.kill();
    member.start();
    await cluster.write(member, 15_000);
    await expectProgress(cluster, { fault: "broken link", withinMs: 5_000 });
  }
});

Deno.test("the overview of every node names a broken link for as long as it lasts", async () => {
  using cluster = new PlainCluster(1, three);
  const [oracle, other] = await cluster.settle();
  cluster.network.cuts.add(`${oracle.address}>${other.address}`);
  await cluster.scheduler.run(noticedMs + 5_000);
  const problems = [`peer_link_down ${[oracle.name, other.name].sort()}`];
  for (const member of cluster.members) {
    deepEqual(await overviewOf(cluster, member), { canWrite: true, problems });
  }
  const metrics = await cluster.scheduler.until(get(other, "/metrics"), 5_000);
  ok(metrics.includes(`ankylo_member_relayed{member="${oracle.name}"} 1`));
  cluster.network.heal();
  await cluster.scheduler.run(1_000);
  deepEqual(await overviewOf(cluster, other), { canWrite: true, problems: [] });
});

Deno.test("members that cannot relay report the shards that a broken link blocks", async () => {
  using cluster = new PlainCluster(1, { ...three, leaderLayout: "spread" });
  cluster.network.tap = (frame) => isPacket(frame) ? [] : [{ frame, lateMs: 0 }];
  const [oracle, other] = await cluster.settle();
  const middle = cluster.members.find((member) => member !== oracle && member !== other);
  ok(middle !== undefined);
  cluster.network.cuts.add(`${oracle.address}>${other.address}`);
  cluster.network.cuts.add(`${other.address}>${oracle.address}`);
  await cluster.scheduler.run(noticedMs);
  const stage = { scheduler: cluster.scheduler, members: [middle] };
  await rejects(expectProgress(stage, { fault: "broken link", withinMs: 5_000 }), /No progress/);
  for (const member of [middle, other]) {
    const { canWrite, problems } = await overviewOf(cluster, member);
    equal(canWrite, false);
    ok(problems.includes(`oracle_unreachable ${other.name}`), problems.join("; "));
  }
  equal((await overviewOf(cluster, oracle)).canWrite, false);
});
