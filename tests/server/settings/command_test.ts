/**
 * `ankylo cluster-settings` against real nodes.
 *
 * @module
 */
import { deepEqual, doesNotMatch, equal, match, ok, rejects } from "node:assert/strict";
import { freePorts } from "../../support/free_ports.ts";
import { harness, idleNode } from "../../support/server/harness.ts";
import { isLongRun } from "../../support/share.ts";
import { cliAt, withNode } from "../cli/harness.ts";
import { withKv } from "../api/kv_connect/kv_client.ts";
import { RunningNode, until } from "./running_node.ts";

const path = "/v1/admin/cluster/settings";

async function lastEvent(node: RunningNode): Promise<Record<string, unknown>> {
  const { events } = JSON.parse((await node.call("GET", "/v1/events")).text);
  return events.findLast(({ kind }: { kind: string }) => kind === "settings");
}

Deno.test("a change is previewed, stored, shown with its source, and reset", async () => {
  await using node = await RunningNode.start({ retention: "2h", memtableSize: "64KiB" });
  const shown = (): Promise<string> => node.run("cluster-settings");
  match(await shown(), /--retention +│ 2h +│ the members' own value/);
  match(await shown(), /--vacuum-interval +│ 5s +│ default/);
  for (let round = 0; round < 2; round++) await node.fill("a", 16);
  await node.run("vacuum");

  const preview = await node.run("cluster-settings --retention 0s --dry-run");
  match(preview, /would change --retention from 2h \(not stored\) to 0s/);
  const [, from, to] = /would discard the history from (\S+) to (\S+), about \d/.exec(preview) ??
    [];
  equal(Date.parse(to) - Date.parse(from), 7_200_000, preview);
  doesNotMatch(await node.run("cluster-settings --retention 7d --dry-run"), /discard/);
  equal(await lastEvent(node), undefined);

  match(await node.run("cluster-settings --retention 7d --split-size 1GiB"), /done\n$/);
  match(await shown(), /--retention +│ 7d +│ stored in the cluster; overrides 2h on node1/);
  match(await node.run("cluster-settings --reset retention --dry-run"), /would discard/);
  await node.run("cluster-settings --reset retention,split-size");
  match(await shown(), /--retention +│ 2h /);
  match(await shown(), /--split-size .*default for this cluster's size/);
  deepEqual((await lastEvent(node)).changes, [
    { name: "retention", from: "7d", to: "2h (not stored)" },
    { name: "splitSizeBytes", from: "1GiB", to: "the default" },
  ]);
});

Deno.test("the event of a change names its token, and only an admin can make one", async () => {
  await withNode(async (run) => {
    const as = (token: string, words: string) => run([...words.split(" "), "--token", token]);
    const create = async (words: string): Promise<string> =>
      (await as("root-secret", `token create ${words}`)).stdout.trim();
    const [admin, writer] = [await create("ops --all admin"), await create("app --write a/")];
    equal((await as(writer, "cluster-settings --retention 0s")).exitCode, 1);
    for (const value of ["1h", "3h"]) {
      equal((await as(admin, `cluster-settings --retention ${value}`)).exitCode, 0);
    }
    match((await as(admin, "events")).stdout, /ops \(\w+\) changed retention from 1h to 3h/);
  }, { accessToken: "root-secret" });
});

Deno.test("an invalid change is refused, and changes nothing", async () => {
  await using node = await RunningNode.start({});
  const bodies = [
    { retention: 5 },
    { retention: "" },
    { retention: null },
    { retention: "6M" },
    { retention: "7d", vacuumDeadRatio: 0 },
    { retention: "7d", reset: ["retention"] },
    { retention: "7d", dryrun: true },
    { reset: [] },
    { reset: ["adoptedArchive"] },
    { dataDir: "/" },
    { backupKeep: "1d" },
    { dryRun: true },
  ];
  for (const body of bodies) {
    equal(await node.status("POST", path, body), 400, JSON.stringify(body));
  }
  for (const words of ["--retention 6M", "--autovacuum maybe", "--reset listen", "--dry-run"]) {
    equal((await cliAt(node.server.url, ["cluster-settings", ...words.split(" ")])).exitCode, 2);
  }
  equal(await lastEvent(node), undefined);
});

Deno.test("a limit on values must fit the memory of every member", async () => {
  const memoryLimits = [{ name: "small", nodeId: 2, isReported: true, value: 256 * 1_048_576 }];
  // The small member holds no data.
  const memberValues = (name: string, roles?: readonly string[]) =>
    name === "memoryLimit" && roles?.includes("router") ? memoryLimits : [];
  const h = harness({}, idleNode({ settings: { ...idleNode().settings, memberValues } }));
  for (const dryRun of [true, false]) {
    const response = await h.post(path, { valueSizeMax: "8MiB", dryRun });
    const { reason, detail } = await response.json();
    deepEqual([response.status, reason], [409, "memory_limit"]);
    match(detail, /of small allows/);
  }
  equal((await h.post(path, { valueSizeMax: "4MiB" })).status, 200);
});

Deno.test("a change warns of its effect on other settings", async () => {
  await using node = await RunningNode.start({ etcdListen: "127.0.0.1:0" });
  await until(async () => (await node.call("GET", "/v1/cluster")).text.includes("etcdUrl"));
  const previewed = (words: string): Promise<string> =>
    node.run(`cluster-settings ${words} --dry-run`);
  match(await previewed("--retention 1s"), /warning: etcdHistoryMax keeps up to 1GiB/);
  match(await previewed("--value-size-max 1MiB"), /stay readable.*\n.*etcd clients expect/);
  match(await previewed("--link-retention 1h"), /warning: linkRetention falls to 1h/);
  doesNotMatch(await previewed("--link-retention 30d --value-size-max 2MiB"), /warning/);
});

Deno.test("a stored limit applies to KV Connect", async () => {
  await withKv(async (kv, { url }) => {
    await kv.set(["a"], "x".repeat(3_000));
    const words = ["cluster-settings", "--value-size-max", "1KiB"];
    equal((await cliAt(url, words)).exitCode, 0);
    await rejects(kv.set(["a"], "x".repeat(3_000)), /write error/);
    await kv.set(["a"], "x");
  });
});

Deno.test(
  "one node's shorter retention discards nothing, and a change reaches every node",
  { ignore: !isLongRun },
  async () => {
    const ports = freePorts(3);
    const cluster = ports.map((port, at) => `n${at}=127.0.0.1:${port}`).join(",");
    await using stack = new AsyncDisposableStack();
    const nodes = ["7d", "7d", "0s"].map((retention, at) => {
      const peerListen = `127.0.0.1:${ports[at]}`;
      const own = { retention, ...at === 1 && { slowRequest: "3s" } };
      return stack.use(new RunningNode({ name: `n${at}`, cluster, peerListen, ...own }));
    });
    await Promise.all(nodes.map(({ server }) => server.start()));
    const [first, second, third] = nodes;
    const router = stack.use(
      await RunningNode.start({ name: "router", role: "router", join: `127.0.0.1:${ports[0]}` }),
    );
    await first.run("transfer --to n2");

    equal(await third.status("PUT", "/v1/admin/retention?prefix=brief", { retention: "0s" }), 200);
    const [kept, brief] = [await third.overwrite("kept"), await third.overwrite("brief")];
    await until(async () => {
      await third.put("kept", 3);
      await third.run("vacuum");
      return await third.status("GET", brief) === 410;
    });
    for (const node of [...nodes, router]) equal(await node.status("GET", kept), 200);
    match(
      await router.run("cluster-settings"),
      /7d +│ the largest value of the members; overrides 0s on n2/,
    );
    match(
      await first.run("cluster-settings"),
      /--slow-request +│ 1s +│ this node's own value; 3s on n1/,
    );

    const large = new Uint8Array(2_000_000);
    equal(await router.status("PUT", "/v1/kv/large", large), 413);
    match(await router.run("cluster-settings --value-size-max 2MB --retention 0s"), /discards/);
    for (const node of [...nodes, router]) {
      await until(async () => await node.status("PUT", "/v1/kv/large", large) < 300);
    }
    await second.untilDiscarded("kept", kept);
    ok(!(await second.run("cluster-settings")).includes("not reported"));
  },
);
