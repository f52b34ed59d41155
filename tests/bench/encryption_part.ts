/**
 * The cost of encryption at rest: one block, and puts and gets in turns with a node that has no keys.
 *
 * @module
 */
import { ByteWriter, KeyRing, secureRandom } from "../../storage/env/mod.ts";
import { AnkyloNode } from "./ankylo_node.ts";
import { addLoad, runMeteredLoad } from "./load_process.ts";
import { valueSizeBytes } from "./protocols.ts";
import { type RunSettings, type Samples, unencrypted } from "./samples.ts";

const blockSizeBytes = 16_384;
const blockCount = 10_000;
const loads = [["gets", { kind: "get" }], ["puts", { kind: "put", valueSizeBytes }]] as const;

/** Measures the cipher, then loads both nodes in turns. */
export async function runEncryptionPart(settings: RunSettings, samples: Samples): Promise<void> {
  const { directory, loadedKeyCount: keyCount, warmUpMs, loadMs: durationMs } = settings;
  const bytes = secureRandom.bytes(32).slice();
  const cipher = new KeyRing([{ id: "k1", bytes }], { random: secureRandom }).newCipher("bench");
  const out = new ByteWriter(2 * blockSizeBytes);
  for (let repetition = 1; repetition <= settings.repetitionCount; repetition++) {
    const startMs = performance.now();
    for (let position = 0; position < blockCount; position++) {
      out.truncate(0);
      out.reserve(blockSizeBytes);
      cipher.encrypt(out, { start: 0, position });
    }
    const value = (performance.now() - startMs) * 1_000 / blockCount;
    samples.add({ metric: "16 KiB encrypted", system: "ankylo", value, unit: "µs" });
  }
  // A node may read its own folder only.
  const keyFile = `${directory}/encrypted/keys`;
  Deno.mkdirSync(`${directory}/encrypted`);
  Deno.writeTextFileSync(keyFile, `k1:${bytes.toHex()}\n`);
  const nodes: AnkyloNode[] = [];
  try {
    nodes.push(
      await AnkyloNode.start(`${directory}/encrypted`, ["--encryption-key-file", keyFile]),
    );
    nodes.push(await AnkyloNode.start(`${directory}/unencrypted`, []));
    for (const node of nodes) {
      await node.fill({ firstKey: 0, keyCount, valueSizeBytes });
      // Gets then come from the cache of blocks, not from the memtable.
      await node.api.job("/v1/admin/vacuum");
    }
    for (const [name, operation] of loads) {
      for (let repetition = 1; repetition <= settings.repetitionCount; repetition++) {
        for (const node of repetition % 2 === 1 ? nodes : nodes.toReversed()) {
          const result = await runMeteredLoad(node.peer, {
            ...{ operation, connectionCount: 64, firstKey: 0, keyCount },
            ...{ isFill: false, warmUpMs, durationMs },
          });
          await node.settle();
          const system = node === nodes[0] ? "ankylo" : unencrypted;
          const line = addLoad(samples, result, { load: `${name}, encrypted`, system });
          settings.onStep(`${repetition}: ${line}`);
        }
      }
    }
  } finally {
    for (const node of nodes) await node.remove();
  }
}
