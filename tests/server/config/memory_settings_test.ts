import { silentLogger } from "../../../storage/env/mod.ts";
import process from "node:process";
import { createServer } from "../../../server/mod.ts";
import { withFolder } from "../../support/temporary_folder.ts";
import { until } from "../../cluster/cluster_life.ts";
import { deepEqual, equal, match } from "node:assert/strict";
import { nodeOptions } from "../../../server/assembly/node_options.ts";
import { readConfig } from "../../../server/config/config.ts";
import { memorySettings } from "../../../server/config/memory_settings.ts";

const mebibyte = 1_048_576;

/** Returns the sizes of memtables, blocks, metadata and Raft entries, and their total. All are in MiB. */
function sizesOf(host: number, given: Record<string, number> = {}): number[] {
  const sizes = memorySettings((name) => given[name] && given[name] * mebibyte, host * mebibyte);
  return Object.values(sizes).map((sizeBytes) => sizeBytes / mebibyte);
}

Deno.test("The default memory budget follows the memory limit up to a cap", () => {
  deepEqual(sizesOf(256), [6, 4, 4, 2, 16]);
  deepEqual(sizesOf(704), [48, 32, 32, 16, 128]);
  deepEqual(sizesOf(1_024), [96, 64, 64, 32, 256]);
  deepEqual(sizesOf(65_536, { memoryLimit: 512 }), sizesOf(512));
  deepEqual(sizesOf(2_048), [96, 64, 320, 32, 512]);
  deepEqual(sizesOf(65_536), [96, 64, 832, 32, 1_024]);
});

Deno.test("Explicit memory settings win", () => {
  deepEqual(sizesOf(512, { storageMemory: 800 }), [300, 200, 200, 100, 800]);
  deepEqual(sizesOf(512, { storageMemory: 600, memoryBudget: 100 }), [100, 200, 200, 100, 600]);
  deepEqual(sizesOf(704, { blockCache: 1_000 }), [48, 1_000, 32, 16, 1_096]);
  const config = readConfig({ flags: { storageMemory: "64MiB", blockCache: "100MiB" } });
  equal(config.number("blockCache"), 100 * mebibyte);
  match(config.settings.flatMap(({ notice }) => notice ?? []).join(), /106MiB/);
});

Deno.test("Data threads share every component of the memory budget", () => {
  const { memoryBudgetBytes, blockCacheBytes, metadataCacheBytes, raftCacheBytes } =
    nodeOptions(readConfig({ flags: { storageMemory: "320MiB", dataThreads: 4 } })) ?? {};
  deepEqual(
    [memoryBudgetBytes, blockCacheBytes, metadataCacheBytes, raftCacheBytes],
    [30, 20, 20, 10].map((size) => size * mebibyte),
  );
});

Deno.test("a running node adopts a changed memory limit", async () => {
  const { constrainedMemory } = process;
  using stack = new DisposableStack();
  stack.defer(() => process.constrainedMemory = constrainedMemory);
  process.constrainedMemory = () => 2 ** 30;
  await withFolder(async (dataDir) => {
    const flags = {
      dataDir,
      listen: "127.0.0.1:0",
      peerListen: "127.0.0.1:0",
      httpWorkers: "0",
      raftCache: "9MiB",
    };
    const server = createServer({ config: readConfig({ flags }), parts: { logger: silentLogger } });
    await server.start();
    try {
      const sizes = async (): Promise<number[]> => {
        const text = await (await server.fetch(new Request("http://localhost/metrics"))).text();
        return [
          "limit_bytes",
          'pool_bytes_max.pool="work".',
          "memtable_bytes_max",
          "raft_cache_bytes_max",
        ]
          .map((name) => Number(new RegExp(`memory_${name} (\\d+)`).exec(text)?.[1]) >> 20);
      };
      // The other request pools keep their guarantees, about 24% of the pooled memory.
      deepEqual(await sizes(), [1_024, 316, 96, 9]);
      process.constrainedMemory = () => 2 ** 29;
      await until("the new limit", async () => (await sizes())[0] === 512);
      deepEqual(await sizes(), [512, 176, 19, 9]);
    } finally {
      await server.stop();
    }
  });
});
