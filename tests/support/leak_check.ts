/**
 * Fails every test of the isolate that leaves a resource of a server behind (`held_resources.ts`).
 *
 * It finds servers and nodes itself, so a test needs no particular fixture. The suites load it through `together.ts`.
 * Those on a simulated clock are left to `sim/checkers/leak_judge.ts`, because their time may end at any point.
 *
 * @module
 */
import { setTimeout } from "node:timers/promises";
import { Node } from "../../server/node/node.ts";
import { SystemClock } from "../../storage/env/mod.ts";
import { heldByNode, heldByPipeline, pipelineObservers } from "./held_resources.ts";

/** Describes what is still held. It may also move a manual clock. */
type Probe = () => readonly string[];

/** Half a minute on an idle machine, and longer on a busy one. Only a failing test waits that long. */
const pollCountMax = 350;

const probes = new Set<Probe>();

/** Adds a check to the end of the current test. */
export function checkAfterTest(probe: Probe): void {
  probes.add(probe);
}

/** Waits until nothing is held. Rejects with what remains. */
export async function untilReleased(probe: Probe, countMax: number = pollCountMax): Promise<void> {
  for (let count = 0, held = probe(); held.length > 0; count++, held = probe()) {
    if (count === countMax) throw new Error(`Resources were not released: ${held.join(", ")}`);
    await setTimeout(Math.min(count, 100));
  }
}

pipelineObservers.add((pipeline) => {
  const { clock, closing } = pipeline.context;
  if (!(clock instanceof SystemClock)) return;
  closing.addEventListener("abort", () => checkStopped(() => heldByPipeline(pipeline)));
});

const { close } = Node.prototype;
Node.prototype.close = function (options): Promise<void> {
  const replicas = { trees: [...this.parts.trees], shards: [...this.parts.shards] };
  const closed = close.call(this, options);
  if (this.parts.clock instanceof SystemClock) {
    closed.then(() => checkStopped(() => heldByNode(this, replicas)), () => {});
  }
  return closed;
};

/** Keeps no reference to a server that is already empty, because a test may start hundreds. */
function checkStopped(probe: Probe): void {
  if (probe().length > 0) checkAfterTest(probe);
}

Deno.test.afterEach(async () => {
  const due = [...probes];
  probes.clear();
  await untilReleased(() => due.flatMap((probe) => probe()));
});
