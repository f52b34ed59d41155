import { deepEqual } from "node:assert/strict";
import type { Database } from "../../../../sharding/shard/api/database.ts";
import { readInTurn } from "../../../../sharding/shard/leases/members.ts";
import { Scheduler } from "../../../sim/time/scheduler.ts";
import { SimClock } from "../../../sim/time/sim_clock.ts";

Deno.test("large reads of members take turns, and one that hangs gives up its turn", async () => {
  const scheduler = new Scheduler();
  const clock = new SimClock(scheduler);
  const steps: string[] = [];
  const getMany: Database["getMany"] = async ([name]) => {
    steps.push(`+${name}`);
    await clock.sleep(name === "hung" ? 5_000 : 10);
    steps.push(`-${name}`);
    if (name === "failed") throw new Error("The read has failed");
    return { values: [], version: 1 };
  };
  const context = { database: { getMany } as Database, clock, deadlineMs: Infinity };
  const reads = ["hung", "failed", "last"].map((name) => readInTurn([name, "b", "c"], context));
  await scheduler.until(Promise.allSettled([...reads, readInTurn(["small"], context)]));
  deepEqual(steps, ["+small", "+hung", "-small", "+failed", "-failed", "+last", "-last", "-hung"]);
});
