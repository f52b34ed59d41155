import { deepEqual, equal, rejects } from "node:assert/strict";
import { type TreeRead, Trees } from "../../../server/links/trees.ts";
import { retry } from "../../../sharding/shard/rpc/retry.ts";
import { SystemClock } from "../../../storage/env/mod.ts";
import { TestCluster } from "../../support/sharding/test_cluster.ts";
import { keysOf, LinkedData } from "./linked_data.ts";

Deno.test("Trees.read() holds its version, reads again if the tree was replaced, and ends with its node", async () => {
  const clock = new SystemClock();
  const held = new Set<{ version: number; isEnded: boolean }>();
  const replica = {
    closedVersion: 9,
    hold(_: unknown, { version }: { version: number }) {
      const hold = { version, isEnded: false, release: () => held.delete(hold) };
      held.add(hold);
      return hold;
    },
  };
  const closing = new AbortController();
  const trees = new Trees({
    router: { replica } as never,
    database: {
      withRepair: (limits: object, read: (context: object) => unknown) =>
        read({ ...limits, replica }),
    } as never,
    calls: { retry: (run, options) => retry(run, { ...options, clock, isClosing: () => false }) },
    clock,
    signal: closing.signal,
  }, []);
  let count = 0;
  const kind: TreeRead<{ after: number; at: number }, number> = {
    name: "test",
    async read(_, tree) {
      deepEqual([...held].map(({ version }) => version), [3]);
      for (const hold of held) hold.isEnded = ++count === 1;
      await tree.task.pause();
      return count;
    },
  };
  const read = () => trees.read(kind, { after: 3, at: 9 }, { deadlineMs: Infinity });
  deepEqual(await read(), [2]);
  closing.abort();
  await rejects(read(), { code: "stopped" });
  equal(held.size, 0);
});

Deno.test("Trees.read() has damage mended", async () => {
  await using cluster = await TestCluster.open();
  const [name] = await cluster.followers();
  const data = await LinkedData.open({ node: cluster.node(name), clock: cluster.clock });
  await data.set(keysOf("a/", 600));
  await data.present();
  await cluster.node(name).flush();
  await cluster.stop(name);
  cluster.damage(name);
  await cluster.start(name);
  const again = new LinkedData({ node: cluster.node(name), clock: cluster.clock });
  const found = await again.reads.lastCommit(2 ** 52, again.soon);
  equal(await again.reads.hasCommit(found ?? 0, again.soon), true);
  equal(Object.keys(await again.writeCounts()).length, 600);
  equal(
    cluster.node(name).cluster.events({ limit: 99 }).some(({ kind }) => kind === "damage"),
    true,
  );
});
