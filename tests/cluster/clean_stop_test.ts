/**
 * SIGTERM with an archive, as real processes. All are long tests.
 *
 * @module
 */
import { deepEqual, equal, match } from "node:assert/strict";
import { cli } from "../server/cli/harness.ts";
import { spawnServe } from "../support/server_process.ts";
import { withFolder } from "../support/temporary_folder.ts";
import { isLongRun, isSweep } from "../support/share.ts";
import { put, until } from "./cluster_life.ts";
import { ClusterProcesses } from "./cluster_processes.ts";
import type { NodeProcess } from "./node_process.ts";

const long = { ignore: !isLongRun };

/** Writes through a node until it no longer accepts connections, and notes the acknowledged keys. */
async function writeUntilGone(node: NodeProcess, acknowledged: string[]): Promise<void> {
  for (let count = 0;; count++) {
    const key = `w/${node.setting.name}-${count}`;
    try {
      const response = await node.ask(`/v1/kv/${key}`, { method: "PUT", body: "1" });
      if (response.ok) acknowledged.push(key);
      await response.bytes();
    } catch {
      return;
    }
  }
}

function untilProtected(nodes: readonly NodeProcess[]): Promise<void> {
  const isProtected = (): boolean =>
    nodes.some(({ lines }) => lines.some((line) => line.includes('"protected"')));
  return until("the first backup", () => Promise.resolve(isProtected()), { waitMsMax: 120_000 });
}

// Guarantee: BAK-9
Deno.test(
  "SIGTERM of all nodes under load archives every acknowledged write",
  { ignore: !isSweep },
  async () => {
    await withFolder(async (folder) => {
      const archive = `file://${folder}/archive`;
      const cluster = await ClusterProcesses.start({
        directory: `${folder}/nodes`,
        nodeCount: 3,
        shardCount: 2,
        threadCount: 2,
        isDirect: true,
        // With this interval, only the stop ships the writes.
        arguments: ["--archive", archive, "--archive-every", "1m", "--stop-timeout", "2m"],
      });
      const acknowledged: string[] = [];
      try {
        const { nodes } = cluster;
        await untilProtected(nodes);
        const writers = nodes.map((node) => writeUntilGone(node, acknowledged));
        await until("some writes", () => Promise.resolve(acknowledged.length >= 100));
        deepEqual(await Promise.all(nodes.map((node) => node.stop())), [0, 0, 0]);
        await Promise.all(writers);
        const lines = nodes.flatMap((node) => node.lines);
        deepEqual(lines.filter((line) => line.includes("archive_incomplete")), []);
      } finally {
        await cluster.remove();
      }
      const restore = await cli([
        "restore",
        "--from",
        archive,
        "--to",
        "latest",
        "--data-dir",
        `${folder}/data`,
      ]);
      equal(restore.exitCode, 0, restore.stderr);
      const restored = await spawnServe(folder);
      try {
        for (const key of acknowledged) {
          equal(await (await fetch(`${restored.url}/v1/kv/${key}`)).text(), "1", key);
        }
      } finally {
        await restored.kill();
      }
    });
  },
);

Deno.test("SIGTERM names the archive that it cannot complete, and exits with 3", long, async () => {
  await withFolder(async (folder) => {
    const archive = `file://${folder}/archive`;
    const cluster = await ClusterProcesses.start({
      directory: `${folder}/nodes`,
      nodeCount: 1,
      isDirect: true,
      arguments: ["--archive", archive, "--stop-timeout", "1s"],
    });
    try {
      const [node] = cluster.nodes;
      await untilProtected([node]);
      Deno.renameSync(`${folder}/archive`, `${folder}/unmounted`);
      Deno.writeTextFileSync(`${folder}/archive`, "not a directory");
      await put(node, "key", "value");
      equal(await node.stop(), 3);
      const line = JSON.parse(node.lines.find((one) => one.includes("archive_incomplete")) ?? "{}");
      deepEqual([line.level, line.archive], ["error", archive]);
      match(`${line.from} ${line.to}`, /^\d{4}-\S+Z \d{4}-\S+Z$/);
    } finally {
      await cluster.remove();
    }
  });
});
