/**
 * Nodes in cgroups whose memory limit the kernel enforces.
 *
 * @module
 */
import { deepEqual, doesNotMatch, match, ok } from "node:assert/strict";
import { certificates, hasOpenssl } from "../support/certificates.ts";
import { MemoryCgroup } from "../support/memory_cgroup.ts";
import { isSweep } from "../support/share.ts";
import { until } from "./cluster_life.ts";
import { ClusterProcesses } from "./cluster_processes.ts";
import { memoryLoads, runLoad } from "./memory_loads.ts";
import type { NodeProcess } from "./node_process.ts";

const ignore = !isSweep || !hasOpenssl || !MemoryCgroup.isAvailable();
/** A busy machine adds timeouts to the refusals. */
const statuses = ["200", "204", "404", "408", "429", "503", "504"];
/** The status of those requests of a load that are too large for the node. */
const tooLarge: Record<string, string> = { transactionReads: "400", keyedReads: "400" };

for (const limitMebibytes of [256, 512]) {
  for (const isSecured of [false, true]) {
    const setup = isSecured ? "TLS and an archive" : "plain HTTP";
    Deno.test({
      name:
        `nodes of ${limitMebibytes} MiB with ${setup} survive large values, and answer every request`,
      ignore,
      sanitizeOps: false,
      sanitizeResources: false,
      async fn() {
        await using stack = new AsyncDisposableStack();
        const cluster = await start(stack, { limitMebibytes, isSecured });
        const leader = await cluster.leader();
        const [late, follower] = cluster.nodes.filter((node) => node !== leader);
        await until("a write", () => follower.takesWrite());
        const watches = await Promise.all(
          [leader, follower].map((node) => node.ask("/v1/watch?key=last")),
        );
        await late.kill();
        await check(cluster, "puts");
        late.start();
        await late.whenReady();
        for (const name of Object.keys(memoryLoads)) {
          await check(cluster, name as keyof typeof memoryLoads);
        }
        await until(
          "the last write",
          () => succeeds(late, "/v1/kv/last", { method: "PUT", body: "1" }),
        );
        await until(
          "the follower to catch up",
          () => succeeds(late, "/v1/kv/last?consistency=eventual"),
        );
        // A dropped connection fails the read.
        for (const watch of watches) {
          match(await readUntil(watch, '"last"'), /"last"/);
        }
        doesNotMatch(cluster.nodes.flatMap(({ lines }) => lines).join("\n"), /connections_dropped/);
      },
    });
  }
}

Deno.test({
  name: "five nodes of 256 MiB survive what they and nodes without a limit forward",
  ignore,
  sanitizeOps: false,
  sanitizeResources: false,
  async fn() {
    await using stack = new AsyncDisposableStack();
    const cluster = await start(stack, { limitMebibytes: 256, isSecured: false, nodeCount: 5 });
    const small = cluster.running;
    // A router forwards over HTTP, and a learner over the peer protocol.
    const router = await cluster.join(small[0], ["--role", "router"]);
    const learner = await cluster.join(small[0], ["--role", "learner"]);
    for (const node of [router, learner]) await until("a write", () => node.takesWrite());
    await check(cluster, "puts", [learner]);
    await check(cluster, "keyedReads", [...small, router]);
    await check(cluster, "batchedSets", [...small, router, learner, learner, learner]);
  },
});

Deno.test({
  name: "a follower of 256 MiB survives what leaders without a limit replicate",
  ignore,
  sanitizeOps: false,
  sanitizeResources: false,
  async fn() {
    await using stack = new AsyncDisposableStack();
    const isSmall = (index: number) => index === 3;
    const cluster = await start(stack, { limitMebibytes: 256, isSecured: true, isSmall });
    const large = cluster.running;
    const small = await cluster.join(large[0], ["--role", "learner"]);
    await until("a write", () => small.takesWrite());
    await check(cluster, "puts", large);
    await small.kill();
    await check(cluster, "puts", large);
    small.start();
    await small.whenReady();
    await check(cluster, "batchedSets", large);
    await until("the follower to catch up", () => succeeds(small, "/v1/kv?keys_only"));
    deepEqual(small.crashCodes, []);
  },
});

async function check(
  cluster: ClusterProcesses,
  name: keyof typeof memoryLoads,
  through: readonly NodeProcess[] = cluster.running,
): Promise<void> {
  const outcomes = await runLoad(through, memoryLoads[name]);
  const report = `${name}: ${JSON.stringify(outcomes)}`;
  deepEqual(cluster.nodes.flatMap(({ crashCodes }) => crashCodes), [], report);
  const allowed = [...statuses, tooLarge[name]];
  ok(outcomes[200] > 0 && Object.keys(outcomes).every((one) => allowed.includes(one)), report);
}

/** By default, nodes that join later have no limit. */
async function start(
  stack: AsyncDisposableStack,
  { limitMebibytes, isSecured, nodeCount = 3, isSmall = (index) => index < nodeCount }: {
    limitMebibytes: number;
    isSecured: boolean;
    nodeCount?: number;
    isSmall?: (index: number) => boolean;
  },
): Promise<ClusterProcesses> {
  const directory = Deno.makeTempDirSync({ prefix: "ankylo_memory_" });
  const flags = ["--election-timeout", "2s"];
  const tls = isSecured ? await certificates("memory", "IP:127.0.0.1") : undefined;
  for (const [name, text] of Object.entries(tls ?? {})) {
    Deno.writeTextFileSync(`${directory}/${name}`, text);
    flags.push(`--peer-tls-${name}`, `${directory}/${name}`);
    if (name !== "ca") flags.push(`--tls-${name}`, `${directory}/${name}`);
  }
  if (isSecured) flags.push("--archive", `file://${directory}/archive`);
  // Removed after the cluster, also those of nodes that join later.
  const cgroups = stack.use(new DisposableStack());
  const cluster = await ClusterProcesses.start({
    directory,
    nodeCount,
    shardCount: isSecured ? 4 : 1,
    isDirect: true,
    arguments: flags,
    tlsClient: tls && stack.use(Deno.createHttpClient({ caCerts: [tls.ca] })),
    wrapperOf: (index) =>
      isSmall(index) ? cgroups.use(new MemoryCgroup(limitMebibytes * 2 ** 20)).wrapper : [],
  });
  return stack.adopt(cluster, () => cluster.remove());
}

async function succeeds(node: NodeProcess, path: string, init?: RequestInit): Promise<boolean> {
  const response = await node.ask(path, init);
  await response.bytes();
  return response.ok;
}

async function readUntil(watch: Response, wanted: string): Promise<string> {
  let text = "";
  const signal = AbortSignal.timeout(120_000);
  for await (const more of watch.body?.pipeThrough(new TextDecoderStream(), { signal }) ?? []) {
    if ((text += more).includes(wanted)) break;
  }
  return text;
}
