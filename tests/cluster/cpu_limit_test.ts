/**
 * The leading node under a CPU limit of the kernel, in a cgroup below that of the test.
 *
 * @module
 */
import { deepEqual, equal, match, ok } from "node:assert/strict";
import { cli } from "../server/cli/harness.ts";
import { CpuCgroup } from "../support/cpu_cgroup.ts";
import { freePorts } from "../support/free_ports.ts";
import { untilPasses } from "../support/installed_programs.ts";
import { launchServer, ServerProcess } from "../support/server_process.ts";
import { isSweep } from "../support/share.ts";
import { withFolder } from "../support/temporary_folder.ts";
import type { ClusterPicture } from "./cluster_processes.ts";

/** Scans cost only the node, so that the limit is the bottleneck even if the machine delays clients and followers. */
async function scanUntil(signal: AbortSignal, url: string): Promise<void> {
  while (!signal.aborted) {
    await fetch(`${url}/v1/kv?where=rank=-1`, { signal })
      .then((response) => response.bytes()).catch(() => {});
  }
}

async function fill(url: string): Promise<void> {
  const mutations = Array.from(
    { length: 900 },
    (_, rank) => ({ op: "set", key: `k${rank}`, value: { rank } }),
  );
  const headers = { "content-type": "application/json" };
  const response = await fetch(`${url}/v1/txn`, {
    method: "POST",
    headers,
    body: JSON.stringify({ mutations }),
  });
  equal(response.status, 200, await response.text());
}

Deno.test("Leaders spread from a node under a CPU limit, and status says why", {
  ignore: !isSweep || !CpuCgroup.isAvailable(),
}, () =>
  withFolder(async (folder) => {
    await using stack = new AsyncDisposableStack();
    const cgroup = stack.use(new CpuCgroup(0.2));
    const names = ["a", "b", "c"];
    const peers = freePorts(3).map((port) => `127.0.0.1:${port}`);
    const nodes = await Promise.all(
      names.map((name, index) =>
        ServerProcess.whenReady(stack.use(launchServer({
          dataDirectory: `${folder}/${name}`,
          // The nodes must not see that other tests keep the machine busy.
          denoFlags: ["-A", "--deny-sys=cpus", "--no-check"],
          arguments: [
            ...[
              "--name",
              name,
              "--peer-listen",
              peers[index],
              "--shards",
              "6",
              "--http-workers",
              "0",
            ],
            ...["--cluster", names.map((one, at) => `${one}=${peers[at]}`).join()],
            // An election must not be what moves the leaders.
            ...["--election-timeout", "5s"],
          ],
        })))
      ),
    );
    const leaders = async (): Promise<(string | null)[]> => {
      const picture: ClusterPicture = await (await fetch(`${nodes[0].url}/v1/cluster`)).json();
      return [...new Set([picture.metaLeader, ...picture.shardLeaders])];
    };
    await untilPasses(() => fill(nodes[0].url));
    let name = "";
    await untilPasses(async () => {
      const [first, ...others] = await leaders();
      ok(first !== null);
      equal(others.length, 0);
      name = first;
    });
    const { url, pid } = nodes[names.indexOf(name)];
    cgroup.add(pid);
    const stopping = new AbortController();
    const clients = Array.from({ length: 64 }, () => scanUntil(stopping.signal, url));
    stack.defer(async () => {
      stopping.abort();
      await Promise.all(clients);
    });

    const status = async (): Promise<string> =>
      (await cli(["status", "--url", url, "-o", "table"])).stdout;
    const advice = new RegExp(`${name}: main is saturated, and waits to run .*CPU limit`);
    await untilPasses(async () => match(await status(), advice));
    const reason = `leaders are spread: the thread of ${name} .* only \\d+% of a core.*CPU limit`;
    await untilPasses(async () => match(await status(), new RegExp(reason)));
    await untilPasses(async () => deepEqual((await leaders()).sort(), names));
  }));
