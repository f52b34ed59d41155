/**
 * The cost of `--audit writes`: puts in turns with a node that has the default, where they get no line.
 *
 * The turns are short and many: the speed of a shared machine changes within seconds, and by more than that cost.
 *
 * @module
 */
import { AnkyloNode } from "./ankylo_node.ts";
import { addLoad, runMeteredLoad } from "./load_process.ts";
import { valueSizeBytes } from "./protocols.ts";
import { type RunSettings, type Samples, unaudited } from "./samples.ts";

/** Pairs of turns in each repetition. */
const pairCount = 6;

/** Measures puts with and without a line for each. */
export async function runAuditPart(settings: RunSettings, samples: Samples): Promise<void> {
  const { directory, loadedKeyCount: keyCount } = settings;
  const [warmUpMs, durationMs] = [settings.warmUpMs / 4, settings.loadMs / pairCount];
  const operation = { kind: "put", valueSizeBytes } as const;
  const nodes: AnkyloNode[] = [];
  try {
    nodes.push(await AnkyloNode.start(`${directory}/audited`, ["--audit", "writes"]));
    nodes.push(await AnkyloNode.start(`${directory}/unaudited`, []));
    for (const node of nodes) {
      await node.fill({ firstKey: 0, keyCount, valueSizeBytes });
      await node.settle();
    }
    for (let pair = 1; pair <= settings.repetitionCount * pairCount; pair++) {
      for (const node of pair % 2 === 1 ? nodes : nodes.toReversed()) {
        const result = await runMeteredLoad(node.peer, {
          ...{ operation, connectionCount: 64, firstKey: 0, keyCount },
          ...{ isFill: false, warmUpMs, durationMs },
        });
        // Its compactions must not run in the turn of the other.
        await node.settle();
        const system = node === nodes[0] ? "ankylo" : unaudited;
        const line = addLoad(samples, result, { load: "puts, audited", system });
        settings.onStep(`${pair}: ${line}`);
      }
    }
  } finally {
    for (const node of nodes) await node.remove();
  }
}
