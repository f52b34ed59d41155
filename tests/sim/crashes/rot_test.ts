import { ok } from "node:assert/strict";
import { withShare } from "../../support/share.ts";
import { ringOf } from "../../support/storage/key_fixture.ts";
import { judge, makeSpecimen, type RotOutcome, rotsOf } from "./rot.ts";

/** Returns the kind of a file, for the counts. */
function kindOf(path: string): string {
  const name = path.slice(path.lastIndexOf("/") + 1);
  return name.replace(/^.*\.(sst|log)$/, "$1").replace(/-\d+$/, "");
}

for (const isClosed of [true, false]) {
  const how = isClosed ? "closed" : "killed";
  // Guarantee: DUR-5
  Deno.test(
    `rot in the folder of a node that was ${how} never shows as a wrong value`,
    withShare({ few: 100, sweep: 1_000 }, async (share) => {
      const specimen = await makeSpecimen({ seed: 34, commandCount: 90, isClosed });
      const strideBytes = (path: string) => /\.(sst|log)$/.test(path) ? 11 : 1;
      const rots = rotsOf(specimen.image, { strideBytes });
      ok(rots.length > 2_500, `${rots.length} cases`);
      const counts = new Map<string, Record<RotOutcome, number>>();
      for (const rot of share.of(rots)) {
        const outcome = await judge(specimen, rot);
        const kind = `${kindOf(rot.path)} ${rot.kind}`;
        const count = counts.get(kind) ??
          { detected: 0, harmless: 0, tail_lost: 0, segment_lost: 0 };
        counts.set(kind, count);
        count[outcome]++;
      }
      const found = JSON.stringify([...counts]);
      // In a closed folder every frame but the last mark is known to have been durable.
      const lostCount = [...counts.values()].reduce((sum, count) => sum + count.tail_lost, 0);
      if (isClosed) ok(lostCount === 0, found);
      const kinds = ["sst flip", "sst cut", "sst lost", "NODE flip", "CURRENT flip"];
      for (const kind of kinds) ok(!counts.get(kind)?.harmless, `${kind}: ${found}`);
      ok(counts.get("sst flip")?.detected, found);
      // The other kinds have so few cases that a sample may miss them.
      if (!share.isWhole) return;
      ok(isClosed || lostCount > 0, found);
      for (const kind of kinds) ok(counts.get(kind)?.detected, `${kind}: ${found}`);
    }),
  );
}

Deno.test(
  "rot in an encrypted folder never shows as a wrong value, nor as a missing key",
  withShare({ few: 20, sweep: 200 }, async (share) => {
    const keys = ringOf("a");
    const specimen = await makeSpecimen({ seed: 34, commandCount: 90, isClosed: true, keys });
    for (const rot of share.of(rotsOf(specimen.image, { strideBytes: () => 11 }))) {
      const outcome = await judge(specimen, rot);
      ok(outcome === "detected" || outcome === "harmless", `${outcome}: ${JSON.stringify(rot)}`);
    }
  }),
);
