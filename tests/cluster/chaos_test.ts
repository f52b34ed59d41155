import { ok } from "node:assert/strict";
import { isLongRun, numbersTo, withShare } from "../share.ts";
import { runChaos } from "./chaos.ts";
import { failureText } from "./chaos_report.ts";

Deno.test({
  name: "nodes lose nothing and answer in one order, whatever happens to them",
  ignore: !isLongRun,
  fn: withShare(1, async (share) => {
    for (const seed of share.of(numbersTo(20))) {
      const report = await runChaos({
        seed,
        nodeCount: seed % 3 === 0 ? 5 : 3,
        ...seed % 6 === 0 && { shardCount: 4 },
        ...seed % 5 === 0 && { shardCount: 4, threadCount: 2 },
        frontCount: [0, 1, 0, 3][seed % 4],
        directory: Deno.makeTempDirSync({ prefix: "ankylo_chaos_" }),
        clientCount: 8,
        durationMs: 25_000,
      });
      const failure = failureText(report);
      ok(failure === "", failure);
      for (const { subject, count } of report.verdicts) ok(count > 0, `${subject} was judged`);
      ok(report.faults.length > 0, "Faults were made");
    }
  }),
});
