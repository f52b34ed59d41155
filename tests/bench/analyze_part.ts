/**
 * Measures `analyze` on a node with many keys, in turns with one that has a tenth of them.
 *
 * @module
 */
import { ok } from "node:assert/strict";
import { AnkyloNode } from "./ankylo_node.ts";
import { type RunSettings, type Samples, tenthOfKeys } from "./samples.ts";

const warmUpCount = 3;
const pollMs = 2;

/** Fills both, and has them draw in turns. */
export async function runAnalyzePart(settings: RunSettings, samples: Samples): Promise<void> {
  await using stack = new AsyncDisposableStack();
  const keyCounts = { ankylo: 10 * settings.manyKeyCount, [tenthOfKeys]: settings.manyKeyCount };
  const nodes = [];
  for (const [system, keyCount] of Object.entries(keyCounts)) {
    const node = await AnkyloNode.start(`${settings.directory}/analyze-${keyCount}`, []);
    stack.defer(() => node.remove());
    await node.fill({ firstKey: 0, keyCount, valueSizeBytes: 100 });
    await node.settle();
    nodes.push({ system, keyCount, api: node.api });
    settings.onStep(`filled with ${keyCount} keys`);
  }
  const between = () => new Promise<void>((resolve) => setTimeout(resolve, pollMs));
  for (let round = -warmUpCount; round < 3 * settings.repetitionCount; round++) {
    for (const { system, keyCount, api } of nodes) {
      const startMs = performance.now();
      await api.job("/v1/admin/analyze", { between });
      const value = performance.now() - startMs;
      if (round >= 0) samples.add({ metric: "analyze", system, value, unit: "ms" });
      const { entries } = await api.json<{ entries: number }>("GET", "/v1/admin/statistics");
      ok(Math.abs(entries / keyCount - 1) < 0.1, `${entries} entries of ${keyCount}`);
    }
  }
}
