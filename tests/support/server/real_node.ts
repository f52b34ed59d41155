/**
 * A real node on a disk in memory, for tests of the whole way below the routes.
 *
 * @module
 */
import type { Hono } from "npm:hono@5.0.10";
import { appConfig } from "../../../server/requests/context/context.ts";
import { Node } from "../../../server/node/lifecycle.ts";
import { openScratch } from "../../../server/node/mod.ts";
import { InlineCompactionExecutor } from "../../../storage/merge/executor.ts";
import { SeededRandom, silentLogger, SystemClock } from "../../../storage/env/mod.ts";
import { MemoryDisk } from "../storage/memory_disk.ts";
import { application } from "./application.ts";

/** A node with its adapters. */
export interface RealNode {
  readonly node: Node;
  readonly disk: MemoryDisk;
  readonly clock: SystemClock;
}

/** Opens a node, calls `use`, and closes the node. */
export async function withNode(
  use: (open: RealNode) => Promise<void>,
  disk: MemoryDisk = new MemoryDisk(),
  shardCount?: number,
  peerProtocol?: number,
): Promise<void> {
  const clock = new SystemClock();
  const node = await Node.open({
    disk,
    clock,
    random: new SeededRandom(1),
    logger: silentLogger,
    dataDirectory: "/data",
    executor: new InlineCompactionExecutor({ disk, clock }),
    nodeName: "node1",
    peerProtocol,
    layout: shardCount === undefined ? {} : { shardCount },
    onFatal(error) {
      throw error;
    },
  });
  try {
    await use({ node, disk, clock });
  } finally {
    await node.close();
  }
}

/** Opens a node with its application, calls `use`, and closes both. */
export async function withApp(
  disk: MemoryDisk,
  use: (app: Hono, open: RealNode) => Promise<void>,
  shardCount?: number,
): Promise<void> {
  await withNode(
    async (open) => {
      // As `assemble()` does before it serves requests.
      await open.node.cluster.created;
      const closing = new AbortController();
      const { app } = application({
        database: open.node.database,
        cluster: open.node.cluster,
        peers: open.node.peers,
        node: Object.assign(open.node, {
          scratch: () => openScratch({ disk, directory: "/scratch" }),
        }),
        clock: open.clock,
        logger: silentLogger,
        config: appConfig(),
        closing: closing.signal,
        onFatal(error) {
          throw error;
        },
      });
      try {
        await use(app, open);
      } finally {
        closing.abort();
      }
    },
    disk,
    shardCount,
  );
}
