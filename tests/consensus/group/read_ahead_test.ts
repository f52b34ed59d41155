import { deepEqual, equal, ok } from "node:assert/strict";
import { GroupApply } from "../../../consensus/group/apply.ts";
import type { Entry } from "../../../consensus/raft/types.ts";
import { latin1Bytes } from "../../../storage/env/mod.ts";
import { groupId, TestCluster } from "../cluster_fixture.ts";
import { settle } from "../log_fixture.ts";
import { groupOf } from "./group_fixture.ts";

/** Returns an apply loop over uncommitted entries. Their prefetches end when the test says so. */
function open(entryCount: number) {
  const payload = latin1Bytes("\x01\0\0\0\x01\0\0\0a");
  const log = Array.from(
    { length: entryCount },
    (_, at): Entry => ({ index: at + 1, term: 1, kind: "command", payload }),
  );
  const node = {
    commitIndex: 0,
    firstCachedIndex: 1,
    entries: (from: number, to: number) => log.slice(from - 1, to),
    termOf: (index: number) => log[index - 1]?.term,
  };
  const group = groupOf({ node });
  const held = new Set<string>();
  const gate = Promise.withResolvers<void>();
  let loading: Promise<void> | undefined = gate.promise.then(() => loading = undefined);
  const machine = Object.assign(group.machine, {
    wantsPrefetch: true,
    prefetch({ index, term }: Entry) {
      held.add(`${index}/${term}`);
      return { whenReady: () => loading, release: () => ok(held.delete(`${index}/${term}`)) };
    },
  });
  const apply = new GroupApply(group, {
    proposals: {
      awaits: () => true,
      own: (index) => index === 1 ? log[0] : undefined,
      applied() {},
      passed() {},
    },
    reads: { applied() {} },
  });
  group.run = () => apply.run();
  return { log, node, machine, apply, held, finishLoads: () => (gate.resolve(), settle()) };
}

Deno.test("A bounded window of entries is prefetched before the commit, and applied in order after it", async () => {
  const { node, machine, apply, held, finishLoads } = open(50);
  apply.run();
  equal(held.size, 32);
  node.commitIndex = 49;
  apply.run();
  equal(machine.appliedIndex, 0);
  await finishLoads();
  deepEqual([machine.appliedIndex, [...held]], [49, ["50/1"]]);
});

Deno.test("Nothing is prefetched on a fast disk, until it turns slow within a long entry", async () => {
  const { node, machine, apply, held, finishLoads } = open(2);
  machine.wantsPrefetch = false;
  node.commitIndex = 1;
  apply.run();
  deepEqual([machine.appliedIndex, held.size], [1, 0]);
  Object.assign(machine, {
    *applyInSlices(entry: Entry) {
      machine.wantsPrefetch = true;
      yield;
      return machine.apply(entry);
    },
  });
  node.commitIndex = 2;
  apply.run();
  await settle();
  deepEqual([machine.appliedIndex, held.size], [1, 1]);
  await finishLoads();
  deepEqual([machine.appliedIndex, held.size], [2, 0]);
});

Deno.test("Prefetches are released when another leader replaces their entries", () => {
  const { log, apply, held } = open(3);
  apply.run();
  log.splice(1, 2, { ...log[1], term: 2 });
  apply.run();
  deepEqual([...held], ["1/1", "2/2"]);
});

Deno.test("A snapshot or a stop during a prefetch releases it and applies nothing", async () => {
  for (const method of ["pause", "stop"] as const) {
    const { node, machine, apply, held, finishLoads } = open(3);
    node.commitIndex = 3;
    apply.run();
    await Promise.all([apply[method](), finishLoads()]);
    deepEqual([machine.appliedIndex, held.size], [0, 0]);
  }
});

for (const doLoadsFail of [false, true]) {
  const how = doLoadsFail ? "synchronously if their loads fail" : "asynchronously";
  Deno.test(`Uncached entries for a lagging follower are read ${how}`, () =>
    TestCluster.run(
      { count: 3, options: { cacheSizeBytes: 0, appendSizeBytesMax: 100 } },
      async (cluster) => {
        const leader = await cluster.led();
        const [follower] = cluster.running.filter((node) => node !== leader);
        cluster.crash(follower.nodeId);
        const texts = Array.from({ length: 30 }, (_, at) => `${at}`.padEnd(30, "."));
        for (const text of texts) await cluster.propose(text);
        await cluster.start(follower.nodeId);
        const blocked = new Set<number>();
        for (const { nodeId, running } of [leader, follower]) {
          ok(running);
          const stored = running.log.storedLog(groupId);
          const entries = stored.entries.bind(stored);
          stored.entries = (...range) => (blocked.add(nodeId), entries(...range));
          if (doLoadsFail) stored.load = () => Promise.resolve([]);
        }
        deepEqual(await cluster.settled(), texts);
        equal(blocked.size, doLoadsFail ? 2 : 0);
      },
    ));
}
