/**
 * Runs HAProxy with the generated configuration, in front of nodes that are frozen, cut off, busy or stopping.
 *
 * @module
 */
import { deepEqual, equal, match, ok } from "node:assert/strict";
import { haproxyFile } from "../../server/cli/tools/gen_haproxy.ts";
import { until } from "../cluster/cluster_life.ts";
import { ClusterProcesses } from "../cluster/cluster_processes.ts";
import { freePorts } from "../support/free_ports.ts";
import { canUse, startListening, untilPasses } from "../support/installed_programs.ts";
import { isSweep } from "../support/share.ts";
import { MockNode } from "./mock_node.ts";

interface Proxy {
  /** Returns the response to a request, or the status 0 if the connection is closed. */
  send(method: string, path: string): Promise<{ status: number; text: string }>;
  /** Returns the status of a server in HAProxy's statistics, such as `UP` or `NOLB 50/60`. */
  statusOf(backend: string, name: string): Promise<string>;
  /** Starts a second process, and waits until the first is stopping softly. */
  reload(): Promise<void>;
  readonly url: string;
}

async function startProxy(
  stack: AsyncDisposableStack,
  nodes: readonly { readonly name: string; readonly url: string }[],
  flags: readonly string[] = [],
): Promise<Proxy> {
  const folder = Deno.makeTempDirSync({ prefix: "ankylo_haproxy_" });
  stack.defer(() => Deno.removeSync(folder, { recursive: true }));
  const [port, statisticsPort] = freePorts(2);
  const members = nodes.map(({ name, url }) => ({ name, url, role: "data", zone: "" }));
  const options = { listen: `127.0.0.1:${port}`, balance: "roundrobin", maxLag: "2s" };
  const statistics = `\nfrontend statistics\n  bind 127.0.0.1:${statisticsPort}\n  stats uri /\n`;
  const shardCount = nodes[0] instanceof MockNode ? 1 : 2;
  Deno.writeTextFileSync(
    `${folder}/cfg`,
    haproxyFile({ members, shardCount }, options) + statistics,
  );
  const command = ["haproxy", "-db", "-f", `${folder}/cfg`, ...flags];
  const process = stack.use(await startListening(command, port));
  const url = `http://127.0.0.1:${port}`;
  return {
    url,
    async reload() {
      stack.use(await startListening([...command, "-sf", String(process.pid)], port));
      await untilPasses(() => match(process.lines.join("\n"), /Proxy ankylo stopped/));
    },
    async send(method, path) {
      try {
        const response = await fetch(url + path, { method, signal: AbortSignal.timeout(120_000) });
        return { status: response.status, text: await response.text() };
      } catch (error) {
        if (error instanceof TypeError) return { status: 0, text: "" };
        throw error;
      }
    },
    async statusOf(backend, name) {
      const rows = (await (await fetch(`http://127.0.0.1:${statisticsPort}/;csv`)).text()).split(
        "\n",
      );
      return rows.find((row) => row.startsWith(`${backend},${name},`))?.split(",")[17] ?? "";
    },
  };
}

/** Starts three mocks behind a proxy, with a write in flight on the first, which leads. */
async function startMocks(
  stack: AsyncDisposableStack,
): Promise<{ nodes: MockNode[]; proxy: Proxy; held: ReturnType<Proxy["send"]> }> {
  const nodes = ["a", "b", "c"].map((name) => stack.use(new MockNode(name)));
  nodes[0].become("leader");
  const proxy = await startProxy(stack, nodes);
  await untilPasses(async () => deepEqual(await answering(proxy, "PUT"), ["a"]));
  const held = proxy.send("PUT", "/held");
  await untilPasses(() => equal(nodes.reduce((sum, { heldCount }) => sum + heldCount, 0), 1));
  return { nodes, proxy, held };
}

/** Returns the mocks that answer some requests. None may fail. */
async function answering(proxy: Proxy, method: string): Promise<string[]> {
  const names = new Set<string>();
  for (let count = 0; count < 6; count++) {
    const { status, text } = await proxy.send(method, "/v1/kv/a");
    names.add(status === 200 ? text : `status ${status}`);
  }
  return [...names].sort();
}

/** Keeps sending requests until a condition holds, and fails if one of them does. */
async function serveUntil(proxy: Proxy, isDone: () => boolean): Promise<void> {
  await until("the probes", async () => {
    for (const method of ["GET", "PUT"]) equal((await proxy.send(method, "/v1/kv/a")).status, 200);
    return isDone();
  }, { waitMsMax: 120_000, pollMs: 100 });
}

const scenarios: Record<string, (stack: AsyncDisposableStack) => Promise<void>> = {
  async "all nodes are too busy for their checks"(stack) {
    const { nodes, proxy, held } = await startMocks(stack);
    for (const node of nodes) node.become("silent");
    // By then a single silent node would have lost its connections.
    await serveUntil(proxy, () => nodes.every(({ probeCounts }) => probeCounts["/livez"] >= 5));
    deepEqual(await answering(proxy, "PUT"), ["a", "b", "c"]);
    // The node with the request recovers last.
    nodes[1].become("follower");
    await untilPasses(async () => deepEqual(await answering(proxy, "PUT"), ["b"]));
    for (const node of nodes) node.become("follower");
    for (const node of nodes) node.release();
    equal((await held).status, 200);
  },
  async "an election takes long, and one node is silent"(stack) {
    const { nodes: [a, b, c], proxy, held } = await startMocks(stack);
    a.become("unready");
    b.become("unready");
    c.become("silent");
    await serveUntil(proxy, () => c.probeCounts["/livez"] >= 4);
    await untilPasses(async () => deepEqual(await answering(proxy, "PUT"), ["a", "b"]));
    for (const node of [a, b, c]) node.release();
    equal((await held).status, 200);
  },
  async "a node is cut off from its peers"(stack) {
    const { nodes, proxy, held } = await startMocks(stack);
    nodes[0].become("unready");
    for (const method of ["PUT", "GET"]) {
      await untilPasses(async () => deepEqual(await answering(proxy, method), ["b", "c"]));
    }
    await serveUntil(proxy, () => nodes[0].probeCounts["/livez"] >= 8);
    for (const node of nodes) node.release();
    equal((await held).status, 200);
  },
  async "a node stops gracefully"(stack) {
    const { nodes, proxy, held } = await startMocks(stack);
    const stopped = nodes[0].stop();
    await untilPasses(async () => ok((await proxy.statusOf("nodes", "a")).startsWith("NOLB ")));
    deepEqual(await answering(proxy, "PUT"), ["b", "c"]);
    for (const node of nodes) node.release();
    equal((await held).status, 200);
    await stopped;
  },
  async "the proxy is reloaded"(stack) {
    const { nodes, proxy, held } = await startMocks(stack);
    await proxy.reload();
    nodes[0].become("unready");
    await untilPasses(async () => deepEqual(await answering(proxy, "PUT"), ["b", "c"]));
    // By then failing checks would have closed the connection.
    await untilPasses(() => ok(nodes[0].probeCounts["/livez"] >= 8));
    for (const node of nodes) node.release();
    equal((await held).status, 200);
  },
  async "a node goes silent while the proxy is at maxconn"(stack) {
    const nodes = ["a", "b", "c"].map((name) => stack.use(new MockNode(name)));
    const proxy = await startProxy(stack, nodes, ["-n", "30"]);
    // Until its second probe begins, a node may count as the leader.
    await untilPasses(() => ok(nodes.every(({ probeCounts }) => probeCounts["/leader"] >= 2)));
    const heldCount = (): number => nodes.reduce((sum, node) => sum + node.heldCount, 0);
    const responses = Array.from(
      { length: 70 },
      () =>
        fetch(`${proxy.url}/held`, { method: "PUT", headers: { connection: "close" } })
          .then(async (response) => (await response.text(), response.status), () => 0),
    );
    await untilPasses(() => equal(heldCount(), 30));
    const [silent] = nodes.toSorted((left, right) => right.heldCount - left.heldCount);
    const lostCount = silent.heldCount;
    silent.become("silent");
    // Waiting clients take the place of its connections.
    await untilPasses(() => equal(heldCount(), 30 + lostCount));
    equal(silent.heldCount, lostCount);
    for (const node of nodes) node.release();
    equal((await Promise.all(responses)).filter((status) => status !== 200).length, lostCount);
  },
  async "a real node is frozen, and another is cut off later"(stack) {
    const directory = Deno.makeTempDirSync({ prefix: "ankylo_haproxy_" });
    const cluster = await ClusterProcesses.start({ directory, nodeCount: 3, shardCount: 2 });
    stack.defer(() => cluster.remove());
    for (const node of cluster.nodes) await until("a write", () => node.takesWrite());
    const members = cluster.nodes.map(({ setting: { name }, url }) => ({ name, url }));
    const proxy = await startProxy(stack, members);
    /** Returns the text of a watch on a node, once it has ended. */
    const watchOn = async (name: string): Promise<{ ended: Promise<unknown> }> => {
      let response = new Response();
      await untilPasses(async () => {
        await response.body?.cancel();
        const init = { headers: { "ankylo-explain": "1" }, signal: AbortSignal.timeout(120_000) };
        response = await fetch(`${proxy.url}/v1/watch?key=signal`, init);
        deepEqual([response.status, response.headers.get("ankylo-node")], [200, name]);
      });
      return { ended: response.text().catch((error) => ok(error instanceof TypeError, error)) };
    };
    const writesSucceed = () =>
      untilPasses(async () => {
        const writes = Array.from({ length: 6 }, (_, at) => proxy.send("PUT", `/v1/kv/k${at}`));
        for (const { status } of await Promise.all(writes)) equal(status, 200);
      });

    const frozen = await cluster.leader();
    const onFrozen = await watchOn(frozen.setting.name);
    frozen.pause();
    const inFlight = Array.from({ length: 3 }, () => proxy.send("PUT", "/v1/kv/a"));
    await Promise.all([onFrozen.ended, ...inFlight]);
    await writesSucceed();
    frozen.resume();

    const onCut = await watchOn("n3");
    await cluster.cut(["0>2", "1>2", "2>0", "2>1"]);
    await untilPasses(async () => ok((await proxy.statusOf("nodes", "n3")).startsWith("NOLB")));
    await writesSucceed();
    await onCut.ended;
  },
};

Deno.test({
  name: "HAProxy avoids half-dead nodes, and closes only the connections of a silent one",
  ignore: !isSweep || !canUse("haproxy"),
  sanitizeOps: false,
  sanitizeResources: false,
  async fn(t) {
    // They mostly wait, so they run side by side.
    await Promise.all(
      Object.entries(scenarios).map(([name, run]) =>
        t.step({
          name,
          sanitizeOps: false,
          sanitizeResources: false,
          sanitizeExit: false,
          async fn() {
            await using stack = new AsyncDisposableStack();
            await run(stack);
          },
        })
      ),
    );
  },
});
