/**
 * Crosses each kind of stored thing with each event, as `table.ts` states the results.
 *
 * Name events after `--` to run only those: `deno test -A tests/conformance -- undelete link`.
 *
 * @module
 */
import { deepEqual, ok } from "node:assert/strict";
import { isLongRun, isSweep } from "../support/share.ts";
import { isApplicable } from "./cells.ts";
import { type EventName, events } from "./events.ts";
import { Runner } from "./runner.ts";
import type { Way } from "./scene.ts";

Deno.test("conformance: a set with keepTtl has its stated result for every kind", async () => {
  await using runner = new Runner(1);
  const way = events.overwrite.ways.transaction;
  ok(isApplicable<Way>(way));
  await runner.check("overwrite", way);
});

Deno.test("conformance: every event has its stated result for every kind", {
  ignore: !isLongRun && Deno.args.length === 0,
}, async (context) => {
  deepEqual(Deno.args.filter((name) => !(name in events)), [], "Unknown events");
  const names = (Deno.args.length > 0 ? Deno.args : Object.keys(events)) as EventName[];
  await using runner = new Runner(3);
  for (const name of names) {
    let wayCount = 0;
    for (const [wayName, way] of Object.entries(events[name].ways)) {
      if (!isApplicable<Way>(way)) continue;
      await context.step({
        name: `${name}: ${wayName}`,
        ignore: ++wayCount > 1 && !isSweep && Deno.args.length === 0,
        fn: () => runner.check(name, way),
      });
    }
  }
});
