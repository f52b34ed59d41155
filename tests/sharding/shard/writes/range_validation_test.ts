import { deepEqual, equal, rejects } from "node:assert/strict";
import { prefixRange } from "../../../../server/node/mod.ts";
import type { DatabaseContext } from "../../../../sharding/shard/reads/dispatcher.ts";
import { validateRanges } from "../../../../sharding/shard/writes/range_validation.ts";
import { SystemClock } from "../../../../storage/env/mod.ts";
import { DrivenReplica, SetClock } from "../../../support/sharding/driven_replica.ts";
import { putText } from "../../../support/sharding/entry_building.ts";

Deno.test("A retention rule between the ranges of a transaction does not fail it", async () => {
  const leader = new DrivenReplica(new SetClock(), undefined, { retentionMs: 3_600_000 });
  const { replica } = leader;
  leader.run({ kind: "retention", prefix: "m/", rule: { kind: "duration", retentionMicros: 0 } });
  leader.run(putText("a/1", "x"));
  // The version of a read can be this old after it has waited for an election in another shard.
  const at = replica.lastVersion;
  const clock = new SystemClock();
  const deadlineMs = clock.monotonicMs() + 60_000;
  const context = { replica, clock, deadlineMs } as unknown as DatabaseContext;
  const validate = (prefixes: string[]) =>
    validateRanges(prefixes.map((prefix) => ({ range: prefixRange(prefix), since: at })), {
      reader: { atVersion: (_options, read) => Promise.try(read, at, context) },
      deadlineMs,
    });
  const pinCount = async (prefixes: string[]) => {
    using validated = await validate(prefixes);
    deepEqual(validated.checks.filter((check) => "range" in check && check.validUntil === 0), []);
    return replica.holders.length;
  };
  equal(await pinCount(["a/", "z/"]), 1);
  leader.clock.micros += 2_000_000;
  leader.run(putText("m/1", "x"));
  replica.drawRuleHorizons();
  equal(await pinCount(["a/", "z/"]), 2);
  await rejects(validate(["a/", "m/"]), { code: "version_vacuumed" });
  deepEqual(replica.holders, []);
});
