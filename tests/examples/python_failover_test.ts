/**
 * Runs the Python example against three nodes. The leader dies while the program holds a lock, watches and runs a job.
 *
 * @module
 */
import { equal, ok } from "node:assert/strict";
import { freePorts } from "../support/free_ports.ts";
import { canUse, untilPasses } from "../support/installed_programs.ts";
import { sh } from "../support/programs.ts";
import { launchServer, ServerProcess } from "../support/server_process.ts";
import { isSweep } from "../support/share.ts";
import { examplesFolder } from "./proxies.ts";

/** Renews the lock and each job lease before their first use, so that every run covers renewals. */
const program = `
import sys, python
renewing = python.renewing
python.renewing = lambda renew, seconds: (renew(), renewing(renew, 1))[1]
python.shop(python.Client(sys.argv[1:]))`;

Deno.test("the Python example applies each write once, although the leader dies", {
  ignore: !isSweep || !canUse("python3"),
}, async () => {
  await using stack = new AsyncDisposableStack();
  const nodes = await startCluster(stack);
  let ackCount = 0;
  let killed: ServerProcess | undefined;
  const commits = new Set<string | null>();
  // Each proxy loses the first response to every commit.
  const proxyOf = (node: ServerProcess) =>
    stack.use(Deno.serve({
      hostname: "127.0.0.1",
      port: 0,
      onListen() {},
      onError: () => new Response(null, { status: 502 }),
    }, async (request) => {
      const { method, headers, url } = request;
      const { pathname, search } = new URL(url);
      // The stream then comes from the leader itself, and breaks when that dies.
      if (pathname === "/v1/watch") return Response.redirect(watched.url + pathname + search, 307);
      const body = await request.text() || undefined;
      const response = await fetch(node.url + pathname + search, { method, headers, body });
      const key = headers.get("idempotency-key");
      if (!response.ok || !body?.includes('"op"') || commits.has(key)) return response;
      commits.add(key);
      await response.body?.cancel();
      if (body.includes('"ack"') && ++ackCount === 2) {
        killed = await leaderOf(nodes);
        await killed.kill();
        watched = nodes.filter((one) => one !== killed)[0];
      }
      throw new Error("The response is lost");
    }));
  let watched = await leaderOf(nodes);
  const urls = nodes.map((node) => `http://127.0.0.1:${proxyOf(node).addr.port}`);
  const output = await sh(`timeout 180 python3 -B -S -c '${program}' ${urls.join(" ")}`, {
    cwd: examplesFolder,
    env: { no_proxy: "127.0.0.1" },
  });
  ok(killed);
  equal(output, "paid: 5 4 3 2 1\nafter the lock: 409\nstock: 0 revenue: 4950\n");
});

function startCluster(stack: AsyncDisposableStack): Promise<ServerProcess[]> {
  const folder = Deno.makeTempDirSync({ prefix: "ankylo_python_" });
  stack.defer(() => Deno.removeSync(folder, { recursive: true }));
  const ports = freePorts(6).filter((_, at) => at % 2 === 0);
  const peers = ports.map((port) => `n${port}=127.0.0.1:${port + 1}`).join();
  return Promise.all(ports.map((port) =>
    ServerProcess.whenReady(stack.use(launchServer({
      dataDirectory: `${folder}/${port}`,
      listen: `127.0.0.1:${port}`,
      arguments: [
        "--name",
        `n${port}`,
        "--cluster",
        peers,
        "--bootstrap-wait",
        "0s",
        "--shards",
        "1",
      ],
    })))
  ));
}

async function leaderOf(nodes: readonly ServerProcess[]): Promise<ServerProcess> {
  let at = 0;
  await untilPasses(async () => {
    at = (at + 1) % nodes.length;
    ok((await fetch(`${nodes[at].url}/leader`, { method: "HEAD" })).ok);
  });
  return nodes[at];
}
