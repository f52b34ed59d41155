import { equal, notEqual } from "node:assert/strict";
import { explore } from "./explore.ts";
import { type RangeMistake, rangeMistakes, ranges, type RangesScenario } from "./ranges.ts";

const booking = (home: number) => ({ home, writes: [home], checksRange: true });

const scenarios = {
  skew: {
    about: "two transactions insert into the range that both have listed",
    shardCount: 3,
    operations: [booking(0), booking(2)],
  },
  writers: {
    about: "a put and a cross-shard transaction write into a checked range",
    shardCount: 2,
    operations: [
      { home: 0, writes: [], checksRange: true },
      { home: 1, writes: [1], checksRange: false },
      { home: 0, writes: [1], checksRange: false },
    ],
  },
  expiry: {
    about: "a key of the range expires",
    shardCount: 2,
    operations: [booking(0), { home: 1, writes: [], checksRange: true }],
    due: 2,
  },
  lostHome: {
    about: "a put enters the range of a transaction whose home shard has no leader",
    shardCount: 2,
    operations: [
      { ...booking(0), mayLoseHome: true, isSlow: true },
      { home: 1, writes: [1], checksRange: false },
    ],
  },
  slow: {
    about: "the read locks of a slow transaction expire before it is settled",
    shardCount: 2,
    operations: [{ home: 0, writes: [1], checksRange: true, isSlow: true }, booking(1)],
  },
} satisfies Record<string, RangesScenario>;

const shownBy: Record<RangeMistake, RangesScenario> = {
  range_not_locked: scenarios.writers,
  prepared_ignored: scenarios.writers,
  read_not_closed: scenarios.writers,
  gap_ignored: scenarios.skew,
  expiry_at_prepare: scenarios.expiry,
  locks_in_any_order: scenarios.skew,
  lock_never_expires: scenarios.lostHome,
  decided_after_expiry: scenarios.lostHome,
  write_lock_expires: scenarios.slow,
};

for (const scenario of Object.values<RangesScenario>(scenarios)) {
  Deno.test(`ranges() holds: ${scenario.about}`, () => {
    const { violation, trace } = explore(ranges(scenario));
    equal(violation, undefined, [...trace, violation].join("\n"));
  });
}

for (const mistake of Object.keys(rangeMistakes) as RangeMistake[]) {
  Deno.test(`ranges() breaks if ${rangeMistakes[mistake]}`, () => {
    notEqual(explore(ranges(shownBy[mistake], mistake)).violation, undefined);
  });
}
