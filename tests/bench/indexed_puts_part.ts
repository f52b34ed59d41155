/**
 * Measures puts of JSON under two indexes, in turns with a node that has none, and with the version before.
 *
 * A new place writes two entries. A changed one has other values in both fields, which is the most work: it reads the
 * old value, removes two entries and writes two.
 *
 * @module
 */
import { equal } from "node:assert/strict";
import { AnkyloNode, until } from "./ankylo_node.ts";
import { addLoad, runMeteredLoad } from "./load_process.ts";
import { keyText, randomPlace } from "./protocols.ts";
import { noIndex, type RunSettings, type Samples } from "./samples.ts";

const connectionCount = 64;
/** So many that hardly one is drawn twice. */
const newKeyCount = 1e11;

/** Loads the nodes in turns. In the end the indexes must agree with their keys. */
export async function runIndexedPutsPart(settings: RunSettings, samples: Samples): Promise<void> {
  const { directory, sourceDirectory, loadedKeyCount, warmUpMs, loadMs: durationMs } = settings;
  const nodes: AnkyloNode[] = [];
  const start = async (options: { sourceDirectory?: string } = {}) => {
    const node = await AnkyloNode.start(`${directory}/indexed-${nodes.length}`, [], options);
    nodes.push(node);
    await node.fillWith(loadedKeyCount, (key) => ({ key: keyText(key), value: randomPlace() }));
    return node;
  };
  try {
    const indexed = await start();
    for (const field of ["country", "lat"]) await indexed.declareIndex("bench/", field);
    await until("the indexes", () => indexed.isBuilt());
    const plain = await start();
    const before = sourceDirectory === undefined ? undefined : await start({ sourceDirectory });
    for (const [kind, keyCount] of [["changed", loadedKeyCount], ["new", newKeyCount]] as const) {
      const load = `puts of ${kind} places`;
      for (let repetition = 1; repetition <= settings.repetitionCount; repetition++) {
        for (const node of repetition % 2 === 1 ? nodes : nodes.toReversed()) {
          const result = await runMeteredLoad(node.peer, {
            ...{ operation: { kind: "place" }, connectionCount, firstKey: 0, keyCount },
            ...{ isFill: false, warmUpMs, durationMs },
          });
          // Its merges must not take a core from the next one.
          await node.settle();
          if (node === plain) {
            addLoad(samples, result, { load: `${load}, indexed`, system: noIndex });
          }
          const line = addLoad(samples, result, {
            load: node === indexed ? `${load}, indexed` : load,
            system: node === before ? "before" : "ankylo",
          });
          settings.onStep(`${repetition}: ${line}`);
        }
      }
    }
    equal((await indexed.api.job("/v1/admin/indexes/check")).faultCount, 0);
  } finally {
    for (const node of nodes) await node.remove();
  }
}
