/**
 * The gets of one token while another one has opened 4,200 bodies that it never finishes.
 *
 * @module
 */
import { until } from "../cluster/cluster_life.ts";
import { UnfinishedBodies } from "../server/middleware/unfinished_bodies.ts";
import { AnkyloNode } from "./ankylo_node.ts";
import { type RunSettings, type Samples, undisturbed } from "./samples.ts";
import { percentile } from "./statistics.ts";

const bodyCount = 4_200;
/** Half of the places of a node. */
const takenCount = 2_048;
const metric = "p99 of gets beside 4,200 unfinished bodies of another token";

/** Measures the gets without the bodies, and with them. */
export async function measureBesideBodies(settings: RunSettings, samples: Samples): Promise<void> {
  const node = await AnkyloNode.start(`${settings.directory}/access`, ["--access-token", "greedy"]);
  const url = `http://127.0.0.1:${node.peer.port}`;
  const authorization = "Bearer greedy";
  try {
    const made = await fetch(`${url}/v1/admin/tokens`, {
      method: "POST",
      headers: { authorization, "content-type": "application/json" },
      body: JSON.stringify({ name: "modest", rights: [{ prefix: "a", can: "write" }] }),
    });
    const headers = { authorization: `Bearer ${(await made.json()).token}` };
    const ask = async (method: string) => {
      const answer = await fetch(`${url}/v1/kv/a`, { method, headers });
      const text = await answer.text();
      if (!answer.ok) throw new Error(`The other token was refused: ${text}`);
    };
    const measure = async (system: string) => {
      const timesMs: number[] = [];
      for (const endMs = performance.now() + settings.loadMs; performance.now() < endMs;) {
        const startMs = performance.now();
        await ask("GET");
        timesMs.push(performance.now() - startMs);
      }
      const value = percentile(Float64Array.from(timesMs).sort(), 0.99);
      samples.add({ metric, system, value, unit: "ms" });
      settings.onStep(`${metric}, ${system}: ${value.toFixed(2)} ms`);
    };
    await ask("PUT");
    for (let repetition = 1; repetition <= settings.repetitionCount; repetition++) {
      await measure(undisturbed);
      await using bodies = new UnfinishedBodies(url, { count: bodyCount, authorization });
      const isFull = () => Promise.resolve(bodies.statuses.length >= bodyCount - takenCount);
      await until("the bodies", isFull);
      await measure("ankylo");
    }
  } finally {
    await node.remove();
  }
}
