import { deepEqual, equal, match, ok } from "node:assert/strict";
import { SeededRandom } from "../../../storage/env/mod.ts";
import { isLongRun, numbersTo, withShare } from "../../support/share.ts";
import { cut } from "./faults/fault.ts";
import { cutGroup } from "./faults/group_cut.ts";
import { expectProgress } from "./lasting_faults.ts";
import { RemovalScene, type Reply, type SceneLayout, warnedPoints } from "./removal_scene.ts";
import type { SimMember } from "./sim_member.ts";

const long = { ignore: !isLongRun };
const placed = { replicaCount: 3 };
const remove = "/v1/admin/cluster/remove";

/** Lets no replica be copied to a node, or lets them again. */
function setFull({ disk }: SimMember, isFull: boolean): void {
  ok(disk !== undefined);
  disk.freeSpaceBytes = () => isFull ? -1 : undefined;
}

for (
  const [version, layout] of [[20, {}], [19, { protocolVersion: 19, isPinned: true }]] as const
) {
  Deno.test(
    `a live node can be stopped as soon as its removal returns, at version ${version}`,
    long,
    async () => {
      using scene = await RemovalScene.open("____", { ...placed, ...layout });
      using points = scene.watchFailurePoints();
      equal(
        (await scene.order("preview", { operation: "remove", name: "n4" })).warnings,
        undefined,
      );
      deepEqual(await scene.order("remove", { name: "n4" }), { done: true, nodeId: 4 });
      scene.retire("n4");
      scene.retire("n1");
      await expectProgress(scene, { fault: "further failure", withinMs: 10_000 });
      deepEqual([...points.seen], []);
    },
  );
}

Deno.test(
  "a removal through a router returns once no shard has the member's vote",
  long,
  async () => {
    for (const layout of [{}, placed]) {
      for (const name of ["n1", "n3", "router"]) {
        using scene = await RemovalScene.open("____", layout);
        const at = scene.join("router", "", "router");
        await scene.scheduler.run(8_000);
        const nodeId = scene.member(name).node?.cluster.identity.nodeId;
        ok(nodeId !== undefined);
        deepEqual(await scene.order("remove", { name }, { at }), { done: true, nodeId });
        ok(scene.shardVoters().every((voters) => voters.length >= 3 && !voters.includes(nodeId)));
        scene.retire(name);
        scene.retire("n2");
        await expectProgress(scene, { fault: "further failure", withinMs: 10_000 });
      }
    }
  },
);

Deno.test(
  "a removal says what it waits for, can be cancelled, and ends without its command",
  long,
  async () => {
    using scene = await RemovalScene.open("____", placed);
    using points = scene.watchFailurePoints();
    for (const member of scene.members) setFull(member, true);
    const { code, reason, detail = "" } = await scene.order(
      "remove",
      { name: "n4" },
      { timeout: "3s" },
    );
    deepEqual([code, reason], ["changing", "copying"]);
    match(detail, /must keep running.* needs up to \d+ bytes/);
    equal((await scene.order("remove", { name: "n3" })).reason, "changing");
    const waiting = scene.send(remove, { name: "n4" });
    await scene.scheduler.run(20_000);
    await scene.order("undrain", { name: "n4" });
    equal((await scene.scheduler.until(waiting, 5_000)).reason, "cancelled");
    equal((await scene.order("remove", { name: "n4" }, { timeout: "1s" })).reason, "copying");
    for (const member of scene.members) member.kill();
    for (const member of scene.members) member.start();
    await scene.scheduler.run(20_000);
    deepEqual(scene.names, ["n1", "n2", "n3"]);
    ok((await scene.order("remove", { name: "n4" })).done, "the repeated command succeeds");
    deepEqual([await scene.problems(), [...points.seen]], [[], []]);
  },
);

Deno.test(
  "a removal is refused while the only destination is unavailable, unless forced",
  long,
  async () => {
    using scene = await RemovalScene.open("____", placed);
    for (const name of ["n1", "n2", "n3"]) await scene.order("drain", { name });
    for (const verb of ["preview", "remove"]) {
      const body = { name: "n4", ...verb === "preview" && { operation: "remove" } };
      equal((await scene.order(verb, body)).reason, "no_target");
    }
    const forced = await scene.order("remove", { name: "n4", force: true });
    ok(forced.done);
    deepEqual(await scene.problems(), ["replicas_missing", "single_point_of_failure"]);
    deepEqual(warnedPoints(forced), new Set(["node n1", "node n2", "node n3"]));
  },
);

Deno.test(
  "a forced removal and that of a dead node warn of the time until the copy",
  long,
  async () => {
    using scene = await RemovalScene.open("____", placed);
    const { warnings = [] } = await scene.order("preview", {
      operation: "remove",
      name: "n4",
      force: true,
    });
    match(warnings[0], /^until the copies .* losing node/);
    for (const member of scene.members) setFull(member, true);
    deepEqual((await scene.removeDead("n4")).warnings, warnings);
    ok((await scene.problems()).includes("replicas_missing"));
    for (const member of scene.members) setFull(member, false);
    deepEqual(await scene.problems(10_000), []);
  },
);

Deno.test(
  "the removal of a dead node cancels a pending one, which has lost its destination",
  long,
  async () => {
    for (const layout of [{}, { protocolVersion: 19, isPinned: true }]) {
      using scene = await RemovalScene.open("____", { ...placed, ...layout });
      for (const member of scene.members) setFull(member, true);
      const waiting = scene.send(remove, { name: "n4" });
      await scene.scheduler.run(2_000);
      scene.retire("n3");
      await scene.scheduler.run(5_000);
      ok((await scene.order("remove", { name: "n3", force: true })).done);
      equal((await scene.scheduler.until(waiting, 10_000)).reason, "cancelled");
      for (const member of scene.members) setFull(member, false);
      await scene.scheduler.run(15_000);
      deepEqual(scene.names, ["n1", "n2", "n4"]);
    }
  },
);

Deno.test(
  "a removed leader hands its shard over after it has left the meta group",
  long,
  async () => {
    using scene = await RemovalScene.open("abcab");
    ok((await scene.order("failover", { to: "n5" })).done);
    await scene.scheduler.run(3_000);
    // Without n5, zone a would have half of the votes, so the shard also has to demote a member.
    deepEqual(await scene.order("remove", { name: "n5" }), { done: true, nodeId: 5 });
    deepEqual(await scene.problems(), []);
  },
);

Deno.test(
  "a move that makes a zone a failure point is a problem from its start",
  long,
  async () => {
    using scene = await RemovalScene.open("abca", placed);
    for (const member of scene.members) setFull(member, true);
    equal((await scene.order("remove", { name: "n3" }, { timeout: "1s" })).reason, "copying");
    ok((await scene.problems(1_000)).includes("single_point_of_failure"));
  },
);

Deno.test("with nowhere to copy to, a removal warns and proceeds", long, async () => {
  using scene = await RemovalScene.open("___", placed);
  const reply = await scene.order("remove", { name: "n3" });
  deepEqual([reply.done, warnedPoints(reply)], [true, new Set(["node n1", "node n2"])]);
  match(reply.warnings?.at(-1) ?? "", /2 of 3 voters and 2 of 3 replicas/);
});

Deno.test("the only replica of a shard moves before its node is removed", long, async () => {
  using scene = await RemovalScene.open("___", { replicaCount: 1 });
  ok((await scene.order("remove", { name: "n3" })).done);
  scene.retire("n3");
  await expectProgress(scene, { fault: "removal", withinMs: 5_000 });
});

Deno.test("a removal waits for a replacement that is still joining", long, async () => {
  using scene = await RemovalScene.open("___");
  using points = scene.watchFailurePoints();
  const joiner = scene.join("n4");
  while (!scene.names.includes("n4") || joiner.node === undefined) await scene.scheduler.run(1);
  // The new node connects, but gets nothing of the shard.
  const held = cutGroup(scene.network, 2);
  await scene.scheduler.run(300);
  const removing = scene.send(remove, { name: "n3" });
  await scene.scheduler.run(1_000);
  ok(scene.names.includes("n3"));
  held[Symbol.dispose]();
  ok((await scene.scheduler.until(removing, 30_000)).done);
  deepEqual([...points.seen], []);
});

const layouts: readonly (readonly [string, SceneLayout])[] = [
  ["____", placed],
  ["_____", placed],
  ["aabc", placed],
  ["aabbcc", placed],
  ["aaabc", {}],
  ["aabc", { shardCount: 2 }],
  ["aabbC", { replicaCount: 2 }],
  ["____", { ...placed, protocolVersion: 19, isPinned: true }],
];

const faults: readonly ((scene: RemovalScene, victim: SimMember) => Promise<void>)[] = [
  async ({ scheduler }, victim) => {
    victim.kill();
    await scheduler.run(2_000);
    victim.start();
  },
  async (scene, victim) => {
    cut(scene, [victim]);
    await scene.scheduler.run(4_000);
    scene.network.cuts.clear();
  },
  async (scene, victim) => void await scene.order("failover", { to: victim.name }),
];

/** Repeats a removal as an operator would, at any node that stays, until the member may be stopped. */
async function removeAtLast(scene: RemovalScene, name: string): Promise<void> {
  const [at] = scene.members.filter((member) => member.name !== name);
  let reply: Reply = {};
  for (let count = 0; count < 30; count++) {
    reply = await scene.order("remove", { name }, { at, timeout: "5s" });
    if ((reply.done && !reply.changing) || reply.code === "not_found") return;
    await scene.scheduler.run(500);
  }
  ok(false, `${name} is not removed: ${reply.detail}`);
}

Deno.test(
  "a removal under faults creates no failure point but those of its preview",
  long,
  withShare({ few: 4, sweep: 40 }, async (share) => {
    for (const seed of share.of(numbersTo(200))) {
      const random = new SeededRandom(seed);
      const [letters, layout] = layouts[seed % layouts.length];
      using scene = await RemovalScene.open(letters, { ...layout, seed });
      const { members, scheduler } = scene;
      const draw = (): SimMember => members[random.below(members.length)];
      const { name } = draw();
      using points = scene.watchFailurePoints();
      const allowed = warnedPoints(await scene.order("preview", { operation: "remove", name }))
        .union(points.seen);
      // The response may be lost with the node that was to send it.
      scene.send(remove, { name }, { at: draw(), timeout: "1s" }).catch(() => {});
      await scheduler.run(100 + random.below(2_000));
      const leader = members.find(({ node }) => node?.cluster.isMetaLeader) ?? draw();
      const victim = random.below(2) === 0 ? leader : draw();
      const isMember = scene.names.includes(name) || victim.name !== name;
      if (isMember) await faults[random.below(faults.length)](scene, victim);
      await scheduler.run(3_000);
      await removeAtLast(scene, name);
      scene.retire(name);
      await expectProgress(scene, { fault: `removal with seed ${seed}`, withinMs: 10_000 });
      deepEqual(
        [...points.seen.difference(allowed)],
        [],
        `seed ${seed}: ${letters} without ${name}`,
      );
    }
  }),
);

Deno.test(
  "the previews of moves and drains name every failure point on the way",
  long,
  withShare({ few: 2, sweep: 20 }, async (share) => {
    for (const seed of share.of(numbersTo(200))) {
      const random = new SeededRandom(seed);
      const letters = ["aabbcc", "aabc", "aabbC", "_____"][seed % 4];
      using scene = await RemovalScene.open(letters, { ...placed, seed });
      const draw = (): string => scene.names[random.below(scene.names.length)];
      for (let count = 0; count < 4; count++) {
        const [verb, body] = ([
          ["move", { shard: 1 + random.below(3), from: draw(), to: draw() }],
          ["rebalance", { replicas: 1 + random.below(5) }],
          ["drain", { name: draw(), shards: true }],
        ] as const)[random.below(3)];
        using points = scene.watchFailurePoints();
        const predicted = verb === "drain"
          ? await scene.order("preview", { operation: verb, ...body })
          : await scene.order(verb, { ...body, dryRun: true });
        if (!predicted.done) continue;
        const allowed = warnedPoints(predicted).union(points.seen);
        await scene.order(verb, body);
        await scene.scheduler.run(6_000);
        deepEqual(
          [...points.seen.difference(allowed)],
          [],
          `seed ${seed}: ${verb} ${JSON.stringify(body)}`,
        );
      }
    }
  }),
);
