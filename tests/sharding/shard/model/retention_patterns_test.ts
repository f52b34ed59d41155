import { deepEqual, equal, ok } from "node:assert/strict";
import { joinedHorizons } from "../../../../sharding/resharding/shard_copy.ts";
import {
  derivedCountMax,
  type RetentionTerm,
  ruleCountMax,
  withAdvancedRules,
  withDroppedRules,
  withoutRule,
  withoutSpentRules,
  withRule,
} from "../../../../sharding/shard/model/retention_rules.ts";
import { ByteReader, ByteWriter } from "../../../../storage/env/mod.ts";
import {
  decodeHorizons,
  encodeHorizons,
  endOfPrefix,
  horizonOf,
  horizonOver,
  type Horizons,
  isDeclared,
  noHorizons,
  ruleOf,
  withFloors,
  withoutPassedFloors,
} from "../../../../storage/mod.ts";
import { checkHorizonsFollow, withCounts } from "../../../../storage/mvcc/retention.ts";
import * as fc from "../../../support/fast_check.ts";

const timed = (retentionMicros: number): RetentionTerm => ({ kind: "duration", retentionMicros });
const counted = (versionCount: number): RetentionTerm => ({ kind: "versions", versionCount });

/** The horizons of a shard, whose watermark is 10 behind its time. */
class Shard {
  horizons: Horizons = noHorizons;
  #now = 1_000;

  constructor() {
    this.pass(0);
  }

  set(prefix: string, term: RetentionTerm | undefined): this {
    const scope = prefix.includes("*") && { isPattern: true as const };
    const changed = term === undefined
      ? withoutRule(this.horizons, `k${prefix}`)
      : withRule(this.horizons, { prefix: `k${prefix}`, term: { ...term, ...scope } });
    return this.#commit(changed ?? this.horizons);
  }

  drop(prefix: string): this {
    const drop = { prefix: `k${prefix}`, version: ++this.#now };
    return this.#commit(withDroppedRules(this.horizons, drop));
  }

  erase(prefix: string): this {
    return this.#commit(withFloors(this.horizons, [{ prefix: `k${prefix}`, version: this.#now }]));
  }

  pass(time: number): this {
    const now = this.#now += time;
    const advances = this.horizons.rules
      .map(({ prefix, retentionMicros = 0 }) => ({ prefix, version: now - retentionMicros }));
    return this.#commit(withAdvancedRules({ ...this.horizons, userVersion: now - 10 }, advances));
  }

  of(key: string): number {
    return horizonOf(this.horizons, `k${key}`);
  }

  over(prefix: string): number {
    return horizonOver(this.horizons, `k${prefix}`, endOfPrefix(`k${prefix}`));
  }

  #commit(changed: Horizons): this {
    const next = withoutPassedFloors(withoutSpentRules(changed));
    checkHorizonsFollow(next, this.horizons);
    this.horizons = withCounts(next, this.horizons);
    return this;
  }
}

Deno.test("a new pattern leaves each tenant the history that it had", () => {
  const shard = new Shard().set("t/long/", timed(500)).set("t/short/", timed(0)).pass(100);
  shard.set("t/*/audit/", timed(900));
  const horizons = () => ["long", "short", "other"].map((name) => shard.over(`t/${name}/audit/`));
  deepEqual(horizons(), [990, 1_100, 1_090]);
  shard.pass(850);
  deepEqual(horizons(), [1_050, 1_100, 1_090]);
  shard.pass(100).pass(0);
  deepEqual(horizons(), [1_150, 1_150, 1_150]);
  deepEqual(shard.horizons.rules.map(({ prefix }) => prefix), [
    "kt/*/audit/",
    "kt/long/",
    "kt/short/",
  ]);
});

Deno.test("a removed exception costs no neighbor the versions that a pattern counts", () => {
  const shard = new Shard().set("t/*/doc/", counted(5)).pass(100);
  shard.set("t/a/doc/", timed(0)).pass(100).set("t/a/doc/", undefined).pass(100).pass(100);
  const rules = ["a", "b"].map((name) => ruleOf(shard.horizons, `kt/${name}/doc/1`));
  deepEqual(rules.map((rule) => [rule?.versionCount, rule?.countedFrom]), [[5, 1_200], [5, 990]]);
});

Deno.test("a removed exception is forgotten once the horizon has reached a drop of its keys", () => {
  const shard = new Shard().set("t/*/", counted(5)).pass(100);
  for (const name of ["a", "b"]) shard.set(`t/${name}/`, timed(0)).pass(100);
  shard.set("t/a/", undefined).set("t/b/", undefined).drop("t/a/").drop("t/b/part/");
  const state = () => shard.horizons.rules.map(({ prefix, countedFrom }) => [prefix, countedFrom]);
  deepEqual(state(), [["kt/*/", 990], ["kt/a/", 1_300], ["kt/b/", 1_300]]);
  const out = new ByteWriter();
  encodeHorizons(shard.horizons, out);
  const decoded = decodeHorizons(new ByteReader(out.view()));
  deepEqual(decoded.rules, shard.horizons.rules);
  shard.pass(100);
  deepEqual(state(), [["kt/*/", 990], ["kt/b/", 1_300]]);
});

Deno.test("no number of removed exceptions shortens a neighbor's history, and each can be removed", () => {
  const shard = new Shard().set("t/*/", counted(5)).pass(100);
  const countedFrom = () => ruleOf(shard.horizons, "kt/neighbor/1")?.countedFrom;
  let count = 0;
  // Each round fills the limit with exceptions, and removes them.
  for (const wantedCount of [255, 255, 1, 0]) {
    const first = count;
    for (;; count++) {
      const added = withRule(shard.horizons, { prefix: `kt/${count}/`, term: timed(0) });
      if (added === undefined) break;
      shard.horizons = added;
    }
    equal(count - first, wantedCount);
    shard.pass(100);
    for (let at = first; at < count; at++) {
      shard.horizons = withoutRule(shard.horizons, `kt/${at}/`) ?? shard.horizons;
    }
    equal(shard.pass(100).pass(100).horizons.rules.filter(isDeclared).length, 1);
    equal(countedFrom(), 990);
  }
  equal(count, ruleCountMax + derivedCountMax - 1);
  const declared = () => shard.horizons.rules.filter(isDeclared).map(({ prefix }) => prefix);
  shard.set("logs/", timed(0));
  deepEqual(declared(), ["klogs/", "kt/*/"]);
  shard.set("logs/", undefined).drop("t/0/").drop("t/1/").pass(100).set("t/new/", timed(0));
  deepEqual([declared(), countedFrom()], [["kt/*/", "kt/new/"], 990]);
  shard.set("t/new/", undefined);
  shard.set("t/*/", undefined).pass(100).pass(0).set("t/*/", counted(5));
  equal(shard.horizons.rules.length, 1);
});

Deno.test("a range within one tenant depends on neither a neighbor's rule nor a replaced pattern", () => {
  const shard = new Shard().set("t/*/tmp/", timed(0)).set("t/a/tmp/", timed(500)).pass(100);
  shard.erase("t/c/");
  deepEqual(["t/a/", "t/b/", "t/b/user/", "t/c/user/", "t/", "u/"].map((one) => shard.over(one)), [
    1_090,
    1_100,
    1_090,
    1_100,
    1_100,
    1_090,
  ]);
  equal(shard.pass(10).horizons.floors, undefined);
});

Deno.test("removed exceptions cannot add rules without a limit", () => {
  const shard = new Shard().set("t/*/", timed(900)).pass(100);
  for (let count = 0; count < 520; count++) {
    const { horizons } = shard;
    const added = withRule(horizons, { prefix: `kt/${count}/`, term: timed(0) }) ?? horizons;
    const rules = added.rules.map((rule) =>
      rule.retentionMicros === 0
        ? { ...rule, isDerived: true as const, retentionMicros: 900, version: 1_100 }
        : rule
    );
    shard.horizons = { ...added, rules };
  }
  equal(shard.horizons.rules.length, 512);
  equal(ruleOf(shard.set("t/*/", timed(800)).horizons, "kt/a/")?.retentionMicros, 800);
  equal(shard.pass(900).pass(0).set("t/a/", timed(0)).horizons.rules.length, 2);
});

const keys = ["t", "u"].flatMap((first) =>
  ["a", "ab", "b", ""].flatMap((second) =>
    ["", "/", "/x", "/x/1", "/x/y/1", "/y/1"].map((rest) => `${first}/${second}${rest}`)
  )
);
/** None of them ends inside the wildcard's segment of another. */
const wholePrefixes = [
  "t/",
  "t/a/",
  "t/a/x",
  "t/a/x/",
  "t/b/x/y/",
  "t/*/",
  "t/*/x",
  "t/*/x/",
  "t/*/x/y/",
  "*/a/",
  "*/a/x/",
];
const terms = [undefined, undefined, timed(0), timed(30), timed(300), counted(2), counted(5)];

function stepsOver(prefixes: readonly string[]) {
  return fc.array(
    fc.record({
      prefix: fc.constantFrom(...prefixes),
      term: fc.constantFrom(...terms),
      time: fc.constantFrom(0, 0, 5, 50),
    }),
    { maxLength: 25, size: "max" },
  );
}

Deno.test("no change of patterns lowers a horizon, and ranges, files and joins agree with the keys", async () => {
  await fc.assert(
    fc.property(stepsOver([...wholePrefixes, "t/a", "t", "t/ab/", "t/a/*/"]), (steps) => {
      const shard = new Shard();
      for (const [place, { prefix, term, time }] of steps.entries()) {
        const before = shard.horizons;
        shard.set(prefix, term).pass(time);
        if (place % 7 === 6) shard.erase("t/b/");
        const joined = joinedHorizons([before, shard.horizons]);
        for (const key of keys) {
          ok(shard.of(key) >= horizonOf(before, `k${key}`), key);
          ok(horizonOf(joined, `k${key}`) >= shard.of(key), key);
          equal(horizonOver(shard.horizons, `k${key}`, `k${key}\0`), shard.of(key), key);
          for (const length of [1, 2, 3, 4, 5]) {
            ok(shard.over(key.slice(0, length)) >= shard.of(key));
          }
          const [was, is] = [before, shard.horizons].map((one) => ruleOf(one, `k${key}`));
          const isCountedOn = was !== undefined && was.versionCount >= (is?.versionCount ?? 0);
          const gap = isCountedOn ? was.countedFrom ?? 0 : was?.version ?? before.userVersion;
          ok((is?.countedFrom ?? Infinity) >= gap, key);
        }
      }
      const out = new ByteWriter();
      encodeHorizons(shard.horizons, out);
      deepEqual(decodeHorizons(new ByteReader(out.view())), shard.horizons);
      for (const { prefix } of shard.horizons.rules.filter(isDeclared)) {
        shard.set(prefix.slice(1), undefined);
      }
      const { rules, floors } = shard.pass(20).pass(0).horizons;
      deepEqual([rules, floors], [[], undefined]);
    }),
  );
});

Deno.test("setting a rule moves no horizon until the leader advances it", async () => {
  await fc.assert(fc.property(stepsOver(wholePrefixes), (steps) => {
    const shard = new Shard();
    for (const { prefix, term = timed(100), time } of steps) {
      const before = keys.map((key) => shard.of(key));
      shard.set(prefix, term);
      deepEqual(keys.map((key) => shard.of(key)), before);
      shard.pass(time);
    }
  }));
});
