import { deepEqual, equal, match } from "node:assert/strict";
import { nodeOptions } from "../../../server/assembly/node_options.ts";
import { createServer, readConfig } from "../../../server/mod.ts";
import { isLongRun } from "../../support/share.ts";

Deno.test("Data threads share the memory and the speed of VACUUM", () => {
  const flags = { memoryBudget: "96MiB", blockCache: "64MiB", vacuumIoMax: "8MiB", dataThreads: 4 };
  const { memoryBudgetBytes, blockCacheBytes, tree } = nodeOptions(readConfig({ flags })) ?? {};
  const parts = [memoryBudgetBytes, blockCacheBytes, tree?.vacuumIoBytesPerSecond];
  deepEqual(parts, [24, 16, 2].map((mebibytes) => mebibytes * 2 ** 20));
});

Deno.test(
  "A data thread that fails is fatal, and holds up no stop",
  { ignore: !isLongRun },
  async () => {
    const dataDir = Deno.makeTempDirSync({ prefix: "ankylo_threads_" });
    const workers: Worker[] = [];
    const { Worker: Real } = globalThis;
    globalThis.Worker = class extends Real {
      constructor(...args: ConstructorParameters<typeof Worker>) {
        super(...args);
        workers.push(this);
      }
    };
    const fatal = Promise.withResolvers<unknown>();
    const flags = {
      dataDir,
      listen: "127.0.0.1:0",
      logLevel: "error",
      httpWorkers: "0",
      dataThreads: 2,
    };
    const server = createServer({ config: readConfig({ flags }), onFatal: fatal.resolve });
    try {
      await server.start();
      equal(workers.length, 1);
      workers[0].postMessage("no end of a port");
      match(String(await fatal.promise), /^Error: node1\.2: /);
    } finally {
      globalThis.Worker = Real;
      await server.stop();
      Deno.removeSync(dataDir, { recursive: true });
    }
  },
);
