/**
 * An operator cancels whatever is running, beside programs of the real client and short faults. Their checkers take a
 * call that fails with `cancelled` as not applied.
 *
 * @module
 */
import { ok } from "node:assert/strict";
import { isLongRun, isSweep, numbersTo } from "../../support/share.ts";
import { drawOne } from "../configuration/configuration.ts";
import { type ClusterStage, sleep } from "./cluster_clients.ts";
import { runningOfNodes } from "./http_door.ts";
import { simulateWorkload } from "./simulate_workload.ts";
import { forkStage } from "./workload_tools.ts";
import { type Workload, workloads } from "./workloads.ts";

const pauseMsMax = 80;

/** Cancels everything through one member after another, and notes the kinds that it has hit. */
async function cancelOften(shared: ClusterStage, hit: Set<string>): Promise<void> {
  const stage = forkStage(shared, "cancellations");
  stage.notes.hasCancellations = true;
  while (!stage.isOver) {
    await sleep(stage, stage.random.below(pauseMsMax));
    const member = drawOne(stage.random, stage.members());
    const running = member.node && !member.isPaused && runningOfNodes.get(member.node);
    if (!running) continue;
    // A member that is killed meanwhile never answers.
    running.cancel({}, member.deadline(500)).then(({ requests }) => {
      for (const { kind, isWrite, waitsFor } of requests) {
        hit.add(kind === "poll" ? kind : isWrite ? `write for ${waitsFor}` : "read");
      }
    });
  }
}

function withCancellations(hit: Set<string>): Workload {
  return {
    start(stage) {
      const parts = [workloads["client calls"], workloads["queue workers"]]
        .map((workload) => workload.start(stage));
      const done = [cancelOften(stage, hit), ...parts.map(({ done }) => done)];
      return {
        done: Promise.all(done).then(() => {}),
        judge: async () => await parts[1].judge?.() ?? {},
      };
    },
  };
}

Deno.test("a cancelled write is not applied, or its outcome is unknown", {
  ignore: !isLongRun,
}, async () => {
  const hit = new Set<string>();
  for (const seed of numbersTo(isSweep ? 24 : 1)) {
    await simulateWorkload(seed, withCancellations(hit));
  }
  for (const wanted of ["read", "poll", "write for client", "write for commit"]) {
    ok(hit.has(wanted), `No ${wanted} was cancelled`);
  }
});
