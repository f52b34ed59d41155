/**
 * A whole node without HTTP: log, group, tree.
 *
 * @module
 */
import { Node } from "../../server/node/lifecycle.ts";
import type { Database } from "../../server/node/mod.ts";
import { nodeOptionsDefault } from "../../server/node/options.ts";
import { DenoDisk, SeededRandom, silentLogger, SystemClock } from "../../storage/env/mod.ts";
import { WorkerCompactionExecutor } from "../../storage/mod.ts";

/** A node, and how to let go of it. */
export interface NodeInProcess {
  readonly database: Database;
  close(): Promise<void>;
}

/** Opens a node in a folder. */
export async function openNode(directory: string): Promise<NodeInProcess> {
  const disk = new DenoDisk();
  disk.createDirectory(directory);
  const executor = new WorkerCompactionExecutor();
  const node = await Node.open({
    disk,
    clock: new SystemClock(),
    random: new SeededRandom(1),
    logger: silentLogger,
    dataDirectory: directory,
    options: nodeOptionsDefault,
    executor,
    onFatal(error) {
      throw error;
    },
    nodeName: "bench",
  });
  return {
    database: node.database,
    async close() {
      await node.close();
      executor.close();
    },
  };
}
