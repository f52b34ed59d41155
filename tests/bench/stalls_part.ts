/**
 * Measures the longest event-loop stall that each of the most expensive requests causes, on the node that receives it
 * and on another replica. The nodes have no HTTP workers, so one thread does all the work.
 *
 * @module
 */
import { ok } from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { createInterface } from "node:readline";
import { freePorts } from "../support/free_ports.ts";
import { until } from "./ankylo_node.ts";
import type { RunSettings, Samples } from "./samples.ts";
import { type StallRequest, stallRequests } from "./stall_requests.ts";

/** Runs all requests on one shard and on four. With `--before`, it measures that version instead. */
export async function runStallsPart(settings: RunSettings, samples: Samples): Promise<void> {
  for (let repetition = 1; repetition <= settings.repetitionCount; repetition++) {
    for (const shardCount of [1, 4]) await measure(settings, samples, shardCount);
  }
}

async function measure(settings: RunSettings, samples: Samples, shardCount: number): Promise<void> {
  await using stack = new AsyncDisposableStack();
  const directory = Deno.makeTempDirSync({ dir: settings.directory });
  stack.defer(() => Deno.removeSync(directory, { recursive: true }));
  // A node listens for peers on the port after that of its API.
  const ports = [0, 1].map(() => freePorts(2)[0]);
  const peers = [0, 1].map((at) => `n${at}=127.0.0.1:${ports[at] + 1}`).join(",");
  const nodes = [0, 1].map((at) =>
    stack.use(startNode(settings.sourceDirectory ?? ".", [
      ...["--name", `n${at}`, "--data-dir", `${directory}/${at}`],
      ...["--listen", `127.0.0.1:${ports[at]}`, "--cluster", peers],
      ...["--shards", `${shardCount}`, "--fronts", "0", "--log-level", "error"],
      // A stall is to be measured, and not to cause an election.
      ...["--election-timeout", "5s"],
    ]))
  );
  // A linearizable read of all shards waits until the node has applied everything.
  const caughtUp = () =>
    Promise.all([0, 1].map((at) => send(ports[at], { method: "GET", path: "/v1/kv?prefix=none" })));
  await until("the cluster", async () => {
    // Fails at once if a node has exited.
    for (const node of nodes) await node.takeStall();
    return await caughtUp().then(() => true, () => false);
  });
  for (const request of stallRequests) {
    for (const node of nodes) await node.takeStall();
    await send(ports[0], request);
    await caughtUp();
    if (request.name === undefined) continue;
    const metric = `stall, ${
      shardCount === 1 ? "1 shard" : `${shardCount} shards`
    }: ${request.name}`;
    const [first, second] = await Promise.all(nodes.map((node) => node.takeStall()));
    const figures = Object.entries({
      "receiving node, CPU": first[0],
      "other replica, CPU": second[0],
      "either, wall": Math.max(first[1], second[1]),
    });
    for (const [system, value] of figures) samples.add({ metric, system, value, unit: "ms" });
    settings.onStep(`${metric}: ${figures.map(([, ms]) => ms.toFixed(0)).join(" / ")} ms`);
  }
}

async function send(port: number, { method, path, body, headers }: StallRequest): Promise<void> {
  const response = await fetch(`http://127.0.0.1:${port}${path}`, {
    method,
    body: body?.(),
    headers: {
      "content-type": "application/json",
      "accept-encoding": "identity",
      "ankylo-timeout": "120s",
      ...headers,
    },
  });
  const text = await response.text();
  // A batch reports failures in its body.
  ok(response.ok && !/"status":[45]/.test(text), `${method} ${path}: ${text.slice(0, 300)}`);
}

function startNode(cwd: string, flags: readonly string[]) {
  const meter = new URL("./stall_meter.ts", import.meta.url).pathname;
  const child = spawn(Deno.execPath(), [
    ...["run", "-A", "--v8-flags=--max-semi-space-size=8", meter],
    ...["serve", ...flags],
  ], { cwd, stdio: ["pipe", "pipe", "inherit"] });
  const ended = once(child, "exit");
  const lines = createInterface(child.stdout)[Symbol.asyncIterator]();
  return {
    /** Returns the longest stall since the last call: CPU time, then wall time. */
    async takeStall(): Promise<number[]> {
      child.stdin.write("\n");
      for (;;) {
        const { done, value } = await lines.next();
        ok(!done, "The node has exited");
        if (value.startsWith("stall ")) return value.split(" ").slice(1).map(Number);
      }
    },
    async [Symbol.asyncDispose]() {
      child.kill("SIGKILL");
      await ended;
    },
  };
}
