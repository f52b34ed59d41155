import { equal } from "node:assert/strict";
import { settlementJudge } from "./settled_leaders.ts";

const led = (...shardLeaders: (string | null)[]) => ({ metaLeader: "n1", shardLeaders });

Deno.test("leaders have settled once all are beside the oracle, or if there is one shard", () => {
  equal(settlementJudge()(led("n1", "n1"), 0), true);
  equal(settlementJudge()(led("n2"), 0), true);
  equal(settlementJudge()(led("n2", "n2"), 0), false);
});

Deno.test("spread leaders have settled once none has moved for ten seconds", () => {
  const isSettled = settlementJudge();
  equal(isSettled(led("n1", "n2"), 50_000), false);
  equal(isSettled(led("n1", "n3"), 59_000), false);
  equal(isSettled(led("n1", "n3"), 68_000), false);
  equal(isSettled(led("n1", "n3"), 69_000), true);
});

Deno.test("leaders never settle while one is missing or the node does not respond", () => {
  for (const leaders of [led("n1", null), led(), undefined]) {
    const isSettled = settlementJudge();
    equal(isSettled(leaders, 0) || isSettled(leaders, 60_000), false);
  }
});
