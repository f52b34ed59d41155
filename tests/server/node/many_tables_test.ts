import { equal, ok } from "node:assert/strict";
import { treeKeyOf } from "../../../sharding/shard/model/key_codec.ts";
import { findInTables } from "../../../storage/lsm/engine_reads.ts";
import { SstableWriter } from "../../../storage/sstable/sstable_writer.ts";
import { levelCount, treeOptionsDefault } from "../../../storage/model/options.ts";
import { recoverTree } from "../../../storage/lsm/recovery.ts";
import { putText } from "../../support/sharding/entry_building.ts";
import { dataDirectory, TestNode } from "../../support/sharding/test_node.ts";
import { isSweep } from "../../support/share.ts";
import { configOf } from "../../support/storage/engine_fixture.ts";
import type { MemoryDisk } from "../../support/storage/memory_disk.ts";
import { spawnLimited } from "../../support/server_process.ts";
import { withFolder } from "../../support/temporary_folder.ts";

const tableCount = 10_000;
const keyOf = (number: number) => `k/${tableCount + number}`;

/** Returns the disk of a stopped node whose last level has a table for each key. */
async function diskWithTables(): Promise<MemoryDisk> {
  const test = await TestNode.open();
  const version = await test.commit(putText("template", "value"));
  await test.node.flush();
  await test.node.close();
  const { disk } = test;
  const directory = `${dataDirectory}/groups/0000000000000002`;
  const files = await recoverTree(configOf({ disk, directory }));
  const entry = findInTables(files.current, { key: treeKeyOf("template"), version });
  ok(entry);
  const { kind, source, valueStart, valueEnd } = entry;
  const added = [];
  for (let number = 0; number < tableCount; number++) {
    const tableNumber = files.reserveTableNumbers(1);
    const path = files.pathOf(tableNumber);
    const writer = new SstableWriter({
      disk,
      path,
      tableNumber,
      options: treeOptionsDefault.table,
    });
    writer.add(treeKeyOf(keyOf(number)), version, kind, source, valueStart, valueEnd);
    added.push({ level: levelCount - 1, meta: await writer.finish() });
  }
  await files.install({ added });
  await files.finish();
  return disk;
}

function copyOut(disk: MemoryDisk, directory: string, root: string): void {
  Deno.mkdirSync(root + directory);
  for (const { name, isDirectory } of disk.list(directory)) {
    const path = `${directory}/${name}`;
    if (isDirectory) {
      copyOut(disk, path, root);
      continue;
    }
    const file = disk.open(path, "read");
    const bytes = new Uint8Array(file.sizeBytes());
    file.readSync(bytes, 0);
    file.close();
    Deno.writeFileSync(root + path, bytes);
  }
}

Deno.test("A node with 10,000 tables reads, writes and compacts under ulimit -n 1024", {
  ignore: !isSweep,
}, () =>
  withFolder(async (folder) => {
    copyOut(await diskWithTables(), dataDirectory, folder);
    const node = await spawnLimited(folder, 1_024, ["--name", "node1", "--retention", "0s"]);
    const call = async (path: string, init?: RequestInit) => {
      const response = await fetch(node.url + path, {
        ...init,
        headers: { "ankylo-timeout": "5m" },
      });
      const text = await response.text();
      ok(response.ok, `${path}: ${text}`);
      return text;
    };
    try {
      const liveTables = async () =>
        (await call("/metrics")).matchAll(/^ankylo_tree_level_tables\S* (\d+)/gm).reduce(
          (sum, [, count]) => sum + Number(count),
          0,
        );
      const keyCount = async () => JSON.parse(await call("/v1/kv?prefix=k/&count_only")).count;
      ok(await liveTables() >= tableCount);
      const sample = Array.from({ length: 200 }, (_, at) => `/v1/kv/${keyOf(50 * at)}`);
      await Promise.all(sample.map(async (path) => equal(await call(path), "value")));
      equal(await keyCount(), tableCount);
      // These span more tables than the process may open.
      await Promise.all(sample.slice(0, 30).map((path) => call(path, { method: "DELETE" })));
      let job = JSON.parse(await call("/v1/admin/vacuum", { method: "POST" }));
      while (job.state === "running") job = JSON.parse(await call(`/v1/admin/jobs/${job.id}`));
      equal(job.state, "done", JSON.stringify(job));
      ok(await liveTables() < tableCount);
      equal(await keyCount(), tableCount - 30);
    } finally {
      await node.kill();
    }
  }));
