/**
 * The invariant that disk use follows the data: left alone, the tables of a node fall to twice its retained data plus
 * a constant for each shard. It is measured with the exact report, not with the estimates that autovacuum uses.
 * A dead ratio above the default raises that bound.
 *
 * @module
 */
import { fail } from "node:assert/strict";
import type { Node } from "../../../server/node/mod.ts";
import type { NodeOptions } from "../../../server/node/options.ts";
import { StorageError } from "../../../storage/mod.ts";
import { treeOptionsDefault } from "../../../storage/model/options.ts";
import type { Scheduler } from "../time/scheduler.ts";
import { shardProgress } from "../../support/server/node_inspection.ts";

/** A node, if it runs, and the options with which it was started. */
interface Measured {
  readonly node: Node | undefined;
  readonly options?: Partial<NodeOptions>;
}

const slackBytesPerShard = 1_024;
/** Twelve of the longest autovacuum intervals. */
const settleMsMax = 60_000;
const pollMs = 2_000;

/** Waits until all nodes meet the invariant. Rejects if that takes too long. */
export async function checkSpace(
  scheduler: Scheduler,
  nodes: readonly Measured[],
): Promise<void> {
  const endMs = scheduler.nowMs + settleMsMax;
  for (;;) {
    // A short retention ends meanwhile.
    await scheduler.run(pollMs);
    const excesses = await scheduler.until(
      Promise.all(nodes.map((node) => excessOf(node).catch(unreadable))),
    );
    const excess = excesses.find((one) => one !== undefined);
    if (excess === undefined) return;
    if (scheduler.nowMs > endMs) fail(`Autovacuum leaves ${excess}`);
  }
}

/** The report may be the first to read injected damage, which is then repaired. */
function unreadable(error: unknown): string {
  if (!(error instanceof StorageError)) throw error;
  return `a table that cannot be read: ${error.message}`;
}

/** Autovacuum tolerates a dead fraction of 4/3 of the ratio (`space_bound.ts`). The margin above that is constant. */
function deadFractionMax(deadRatio: number = 0): number {
  return 1 / 2 + 4 / 3 * Math.max(0, deadRatio - treeOptionsDefault.autovacuumDeadRatio);
}

async function excessOf({ node, options }: Measured): Promise<string | undefined> {
  const shardCount = node?.cluster.holdsData === true ? shardProgress(node).length : 0;
  if (node === undefined || shardCount === 0) return undefined;
  const { totals, memory, levels } = await node.vacuumReport();
  const retainedBytes = totals.liveBytes + totals.heldBytes;
  const storedBytes = levels.reduce(
    (sum, level) => sum + level.liveBytes + level.heldBytes + level.deadBytes,
    0,
  );
  const deadRatio = options?.tree?.autovacuumDeadRatio;
  const allowedBytes = retainedBytes / (1 - deadFractionMax(deadRatio));
  if (storedBytes <= allowedBytes + shardCount * slackBytesPerShard) return undefined;
  return `${storedBytes} bytes in tables for ${retainedBytes} retained: ` +
    JSON.stringify({
      deadRatio,
      memory,
      levels: levels.filter(({ tableCount }) => tableCount > 0),
    });
}
