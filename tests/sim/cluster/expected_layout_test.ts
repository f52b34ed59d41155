import { deepEqual, equal, match, ok } from "node:assert/strict";
import { isLongRun } from "../../support/share.ts";
import { RemovalScene } from "./removal_scene.ts";

const long = { ignore: !isLongRun };
const missing = ["replicas_missing", "voters_missing"];

async function accept(scene: RemovalScene): Promise<void> {
  const reply = await scene.order("settings", { acceptLayout: true });
  ok(reply.done, reply.detail);
}

async function restartAll({ members, scheduler }: RemovalScene): Promise<void> {
  for (const member of members) member.kill();
  for (const member of members) member.start();
  await scheduler.run(5_000);
}

Deno.test(
  "two voters of three are a problem until accepted, and a later loss is one again",
  long,
  async () => {
    using scene = await RemovalScene.open("___");
    await scene.removeDead("n3");
    deepEqual(await scene.problems(), missing);
    await restartAll(scene);
    deepEqual(await scene.problems(), missing);
    await accept(scene);
    await restartAll(scene);
    deepEqual(await scene.problems(), []);
    scene.join("n4");
    deepEqual(await scene.problems(8_000), []);
    await scene.removeDead("n4");
    deepEqual(await scene.problems(), missing);
    await accept(scene);
    ok((await scene.order("remove", { name: "n2" })).done);
    deepEqual(await scene.problems(), missing);
  },
);

Deno.test(
  "a cluster that was created small is healthy while it grows, and then keeps its size",
  long,
  async () => {
    using scene = await RemovalScene.open("_");
    deepEqual(await scene.problems(), []);
    for (const name of ["n2", "n3", "n4"]) {
      scene.join(name);
      deepEqual(await scene.problems(5_000), []);
    }
    await scene.removeDead("n4");
    deepEqual(await scene.problems(), [], "three nodes are what --replicas asks for");
    await scene.removeDead("n3");
    deepEqual(await scene.problems(), missing);
    scene.join("n5");
    deepEqual(await scene.problems(5_000), []);
  },
);

Deno.test("a removed witness is a missing voter", long, async () => {
  using scene = await RemovalScene.open("aaA");
  deepEqual(await scene.problems(), []);
  await scene.removeDead("n3");
  deepEqual(await scene.problems(), ["voters_missing"]);
});

Deno.test(
  "the loss of the third zone is a problem, and accepting it hides no further one",
  long,
  async () => {
    using scene = await RemovalScene.open("aabc");
    await scene.removeDead("n4");
    deepEqual(await scene.problems(), ["single_point_of_failure"]);
    await accept(scene);
    deepEqual(await scene.problems(), []);
    await scene.removeDead("n3");
    deepEqual(await scene.problems(), missing);
  },
);

Deno.test(
  "a replication factor is expected as it was created, raised or accepted",
  long,
  async () => {
    using scene = await RemovalScene.open("___", { replicaCount: 2 });
    deepEqual(await scene.problems(), []);
    for (
      const [replicas, code] of [[1, "single_point_of_failure"], [5, "replicas_missing"]] as const
    ) {
      ok((await scene.order("rebalance", { replicas, dryRun: true })).done);
      await scene.order("rebalance", { replicas });
      deepEqual(await scene.problems(8_000), [code]);
      await accept(scene);
      deepEqual(await scene.problems(), []);
    }
  },
);

Deno.test("an accepted failure point hides no other", long, async () => {
  using scene = await RemovalScene.open("aabbc", { replicaCount: 3 });
  const holdersOf = async (shard: number): Promise<string[]> =>
    (await scene.scheduler.until(scene.send("/v1/shards"))).shards?.[shard - 1].replicas.map((
      { node },
    ) => node) ?? [];
  for (const [shard, zone] of [[1, ["n1", "n2"]], [2, ["n3", "n4"]]] as const) {
    const holders = await holdersOf(shard);
    const to = zone.find((name) => !holders.includes(name));
    ok((await scene.order("move", { shard, from: "n5", to })).done);
    deepEqual(await scene.problems(6_000), ["single_point_of_failure"]);
    await accept(scene);
    deepEqual(await scene.problems(), []);
  }
});

Deno.test(
  "before the upgrade is finalized, a loss is reported but cannot be accepted",
  long,
  async () => {
    using scene = await RemovalScene.open("___", { protocolVersion: 19, isPinned: true });
    await scene.removeDead("n3");
    deepEqual(await scene.problems(), missing);
    equal((await scene.order("settings", { acceptLayout: true })).reason, "upgrading");
    await scene.scheduler.until(scene.send("/v1/admin/upgrade/finalize", {}), 10_000);
    deepEqual(await scene.problems(), missing);
    await accept(scene);
    deepEqual(await scene.problems(), []);
  },
);

Deno.test("replacing a live node of two says that the layout must be accepted", long, async () => {
  using scene = await RemovalScene.open("__");
  await accept(scene);
  scene.join("n3");
  deepEqual(await scene.problems(8_000), []);
  const { done, warnings } = await scene.order("remove", { name: "n2" });
  ok(done);
  match(warnings?.at(-1) ?? "", /2 of 3 voters.*--accept-layout.*after such a replacement/);
  deepEqual(await scene.problems(), missing);
  await accept(scene);
  deepEqual(await scene.problems(), []);
});
