/**
 * Measures the build of an index: its time on an idle node, and puts and gets beside it.
 *
 * The puts change keys of the index. They are compared with the same puts once it is whole, so both pay for its entries.
 *
 * @module
 */
import { AnkyloNode, until } from "./ankylo_node.ts";
import { addLoad, runMeteredLoad } from "./load_process.ts";
import { keyText, randomPlace } from "./protocols.ts";
import { type RunSettings, type Samples, undisturbed } from "./samples.ts";

const connectionCount = 64;
const [prefix, field] = ["bench/", "lat"];
const operations = { puts: { kind: "place" }, gets: { kind: "get" } } as const;

/** Builds two indexes on a new node for each repetition. */
export async function runBuildPart(settings: RunSettings, samples: Samples): Promise<void> {
  // The build has to outlast both loads.
  const keyCount = Math.max(settings.manyKeyCount, 300_000);
  for (let repetition = 1; repetition <= settings.repetitionCount; repetition++) {
    const node = await AnkyloNode.start(`${settings.directory}/build`, []);
    try {
      await node.fillWith(keyCount, (key) => ({ key: keyText(key), value: randomPlace() }));
      const startMs = performance.now();
      await node.declareIndex(prefix, "country");
      await until("the build", () => node.isBuilt());
      const value = keyCount / (performance.now() - startMs) * 1_000;
      samples.add({ metric: "keys of a build, idle node", system: "ankylo", value, unit: "1/s" });
      settings.onStep(`${repetition}: an idle node builds ${Math.round(value)} keys/s`);
      await node.api.json("DELETE", `/v1/admin/indexes?prefix=${prefix}&fields=country`);
      await node.settle();
      await loadBeside(node, { settings, samples, repetition });
    } finally {
      await node.remove();
    }
  }
}

async function loadBeside(
  node: AnkyloNode,
  { settings, samples, repetition }: {
    settings: RunSettings;
    samples: Samples;
    repetition: number;
  },
): Promise<void> {
  const { loadedKeyCount: keyCount, warmUpMs, loadMs: durationMs } = settings;
  const load = (name: keyof typeof operations) =>
    runMeteredLoad(node.peer, {
      ...{ operation: operations[name], connectionCount, firstKey: 0, keyCount },
      ...{ isFill: false, warmUpMs, durationMs },
    });
  const measure = async (system: string) => {
    for (const name of ["puts", "gets"] as const) {
      const line = addLoad(samples, await load(name), { load: `${name} beside a build`, system });
      settings.onStep(`${repetition}: ${line}`);
    }
  };
  // The first loads must not meet colder code and caches than the second.
  await load("gets");
  await node.declareIndex(prefix, field);
  await measure("ankylo");
  if (await node.isBuilt()) throw new Error("Cannot compare: the build ended before the loads");
  await until("the build", () => node.isBuilt());
  await node.settle();
  await measure(undisturbed);
}
