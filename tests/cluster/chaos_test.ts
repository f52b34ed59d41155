import { ok } from "node:assert/strict";
import { isSweep, numbersTo, withShare } from "../support/share.ts";
import { runChaos } from "./chaos.ts";
import { failureText } from "./chaos_report.ts";

const progress = { nodeCount: 3, shardCount: 4, only: /^overload|disks, and kill/, pauseMs: 20 };
const allFeatures = {
  ...{
    nodeCount: 3,
    shardCount: 3,
    threadCount: 2,
    frontCount: 1,
    pauseMs: 20,
    durationMs: 15_000,
  },
  ...{ hasAllFeatures: true, hasArchive: true, momentCount: 1 },
};

// Guarantee: DUR-2, CON-1, REQ-2
Deno.test({
  name: "nodes lose nothing and answer in one order, whatever happens to them",
  ignore: !isSweep,
  fn: withShare({ few: 1, sweep: 1 }, async (share) => {
    for (const seed of share.of(numbersTo(28))) {
      const report = await runChaos({
        seed,
        nodeCount: seed % 3 === 0 ? 5 : 3,
        ...seed % 6 === 0 && { shardCount: 4 },
        ...seed % 6 === 1 && { shardCount: 4 },
        ...seed % 5 === 0 && { shardCount: 4, threadCount: 2 },
        frontCount: [0, 1, 0, 3][seed % 4],
        directory: Deno.makeTempDirSync({ prefix: "ankylo_chaos_" }),
        clientCount: 8,
        durationMs: 25_000,
        ...seed > 20 && (seed % 2 === 0 ? progress : allFeatures),
      });
      const failure = failureText(report);
      ok(failure === "", failure);
      for (const { subject, count } of report.verdicts) ok(count > 0, `${subject} was judged`);
      ok(report.faults.length > 0, "Faults were made");
    }
  }),
});

// Guarantee: AVL-1
Deno.test({
  name: "every node serves all shards during a lasting partial fault",
  ignore: !isSweep,
  fn: withShare({ few: 1, sweep: 2 }, async (share) => {
    for (const fault of share.of(["broken link", "one-way link", "bridge", "dead minority"])) {
      const report = await runChaos({
        ...progress,
        seed: share.caseNumber,
        nodeCount: fault === "bridge" ? 5 : 3,
        only: new RegExp(`^lasting ${fault}`),
        directory: Deno.makeTempDirSync({ prefix: "ankylo_chaos_" }),
        clientCount: 4,
        durationMs: 1,
      });
      const failure = failureText(report);
      ok(failure === "", failure);
      ok(report.progress?.length === 1, "Progress was checked");
    }
  }),
});
