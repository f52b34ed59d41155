import { deepEqual } from "node:assert/strict";
import { WriteRates } from "../../../server/node/write_rates.ts";
import type { ApplyCounts } from "../../../sharding/shard/commands/apply.ts";
import { commandNames } from "../../../sharding/shard/commands/command.ts";
import { ManualClock } from "../../support/manual_clock.ts";

type Counts = { -readonly [Name in keyof ApplyCounts]: number };

function open(shardCount: number) {
  const clock = new ManualClock();
  const counts = Array.from(
    { length: shardCount },
    () =>
      Object.fromEntries(
        [...commandNames, "conflict", "remembered"].map((name) => [name, 0]),
      ) as Counts,
  );
  const replicas = counts.map((counts) => ({ counts }));
  const rates = new WriteRates({ clock, replicas: () => replicas });
  rates.start();
  return { clock, counts, perSecond: () => replicas.map((replica) => rates.perSecondOf(replica)) };
}

Deno.test("WriteRates counts what changes keys, by shard", () => {
  const { clock, counts: [first, second], perSecond } = open(2);
  clock.advance(2_000);
  first.put = 10;
  first.conflict = 2;
  first.advance = 100;
  second.settle = 6;
  deepEqual(perSecond(), [4, 3]);
});

Deno.test("WriteRates forgets what is more than ten seconds ago", () => {
  const { clock, counts: [only], perSecond } = open(1);
  only.put = 1_000;
  for (let count = 0; count < 3; count++) clock.advance(5_000);
  deepEqual(perSecond(), [0]);
  only.delete = 50;
  deepEqual(perSecond(), [10]);
});

Deno.test("WriteRates takes a write just after the start for no load", () => {
  const { clock, counts: [only], perSecond } = open(1);
  clock.advance(1);
  only.put = 1;
  deepEqual(perSecond(), [1]);
});
