import { deepEqual, equal, ok, throws } from "node:assert/strict";
import { emptyCatalog } from "../../../storage/model/catalog.ts";
import { SeededRandom } from "../../../storage/env/mod.ts";
import { indexPrefix } from "../../../storage/model/key_space.ts";
import { dropsInside, dropsOver, isPassed, standingDrops } from "../../../storage/mvcc/drops.ts";
import { noHorizons } from "../../../storage/mvcc/retention.ts";
import { numbersTo } from "../../support/share.ts";
import { drop, entryOf, fill, inOrder } from "../../support/storage/drop_fixture.ts";
import {
  applyEntry,
  drain,
  memoryDisk,
  openEngine,
  textAt,
} from "../../support/storage/engine_fixture.ts";
import { countRule, timeRule } from "./rule_fixture.ts";

Deno.test("dropsOver() and dropsInside() find what a look at every drop finds", () => {
  const random = new SeededRandom(1);
  const key = () => `k${numbersTo(random.below(5)).map(() => "\0a\xff"[random.below(3)]).join("")}`;
  for (let round = 0; round < 500; round++) {
    const drops = inOrder(
      numbersTo(random.below(30)).map((version) => ({ prefix: key(), version })),
    );
    const [start, inside, last] = [key(), key(), key()].sort();
    const wanted = drops.filter(({ prefix }) => inside.startsWith(prefix))
      .sort((left, right) => right.version - left.version);
    deepEqual(dropsOver(drops, inside), wanted);
    deepEqual(dropsOver(drops, entryOf(inside)), wanted);
    deepEqual(dropsOver(dropsInside(drops, { start, end: `${last}\0` }), inside), wanted);
  }
});

Deno.test("isPassed() waits for the watermark, and for the rules over and under the prefix", () => {
  const passes = (prefix: string, userVersion: number, rulePrefix: string) =>
    isPassed({ prefix, version: 5 }, { userVersion, rules: [timeRule(rulePrefix, 4)] });
  ok(passes("kab", 5, "kb"));
  ok(!passes("kab", 4, "kb") && !passes("kab", 5, "ka") && !passes("kab", 5, "kabc"));
  ok(!passes(indexPrefix(1), 5, "kb"));
  const drops = [{ prefix: "ka", version: 6 }, { prefix: "kb", version: 5 }];
  const horizons = { ...noHorizons, userVersion: 5, catalog: { ...emptyCatalog, drops } };
  deepEqual(standingDrops(horizons), [drops[0]]);
});

Deno.test("Engine.heedDrops() hides at once, also below the last version, until the entry is taken back", async () => {
  const engine = await openEngine({ disk: memoryDisk() });
  fill(engine, ["ka"], "a");
  fill(engine, ["kb"], "b");
  fill(engine, ["kc"], "c");
  engine.heedDrops([{ prefix: "ka", version: 2 }]);
  deepEqual([1, 2, 4].map((version) => textAt(engine, "ka", version)), ["a", undefined, undefined]);
  deepEqual(drain(engine.cursor({ start: "k", end: "l", version: 4 })), ["kb=b", "kc=c"]);
  engine.retract();
  equal(textAt(engine, "ka", 4), "a");
  await engine.close();
});

Deno.test("A rule that counts keeps no version of a key once its horizon has reached the drop", async () => {
  const engine = await openEngine({ disk: memoryDisk() });
  const raise = (version: number) =>
    applyEntry(engine, [], 0, { rules: [countRule("ka", version, 3)] });
  raise(0);
  const written = fill(engine, ["ka"], "old");
  raise(written + 1);
  const dropped = drop(engine, "ka");
  equal(textAt(engine, "ka", written), "old");
  raise(dropped);
  throws(() => engine.get("ka", written), { code: "version_vacuumed" });
  await engine.close();
});
