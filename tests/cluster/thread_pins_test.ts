import { deepEqual, equal, ok } from "node:assert/strict";
import { isSweep } from "../support/share.ts";
import { withFolder } from "../support/temporary_folder.ts";
import { untilHolds } from "./cluster_life.ts";
import { ClusterProcesses } from "./cluster_processes.ts";

Deno.test({
  name: "each data thread tells another node of its pins, and takes its releases",
  ignore: !isSweep,
  fn: () =>
    withFolder(async (folder) => {
      const directory = await Deno.makeTempDir({ dir: folder });
      const options = { directory, nodeCount: 2, shardCount: 4, threadCount: 2, isDirect: true };
      const cluster = await ClusterProcesses.start(options);
      try {
        const [, other] = cluster.nodes;
        const json = async (path: string, init?: RequestInit) =>
          await (await other.ask(path, init)).json();
        await untilHolds(async () => {
          const { nodes = [] } = await json("/v1/overview");
          deepEqual(nodes.map(({ threadCount }: { threadCount?: number }) => threadCount), [2, 2]);
          const { holders, missingNodes } = await json("/v1/admin/holders");
          ok(holders.length > 0);
          equal(missingNodes, undefined);
        });
        // A thread that did not respond would make this `refused`.
        const headers = { "content-type": "application/json" };
        const init = { method: "POST", headers, body: '{"release":"n1.2/9"}' };
        equal((await json("/v1/admin/vacuum", init)).code, "not_found");
      } finally {
        await cluster.remove();
      }
    }),
});
