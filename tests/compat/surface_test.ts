import { deepEqual } from "node:assert/strict";
import { readChangelog } from "./changelog.ts";
import { unexplainedRemovals } from "./removals.ts";
import { currentSurface, recordedSurface } from "./surface.ts";

Deno.test("the changelog names every public name of the previous release that is gone", async () => {
  const recorded = recordedSurface();
  const current = await currentSurface();
  deepEqual(unexplainedRemovals(recorded, { current, changes: readChangelog().changes }), []);
  // An emptied list would pass the comparison above.
  const kindsOf = (entries: readonly string[]) =>
    new Set(entries.map((entry) => entry.split(" ")[0]));
  deepEqual(kindsOf(recorded), kindsOf([...current]));
});

Deno.test("a removal is explained by its whole name in a code span, and so are its parts", () => {
  const cases: readonly (readonly [string, ...string[]])[] = [
    ["ankylo old", "command ankylo old", "command ankylo old list", "flag ankylo old list --all"],
    ["--old", "flag ankylo serve --old"],
    ["ANKYLO_OLD", "setting old ANKYLO_OLD", "setting old=on"],
    ["--mode old", "setting mode=old"],
    ["Old", "export ./client Old", "member Old.size", "member Old.size(0)"],
    ["db.old()", "member Client.old(2)"],
    ['"old"', 'member Change.type "old"'],
    ["GET /v1/old/{key}", "route GET /v1/old/{}", "parameter GET /v1/old/{} limit"],
    ["old", "parameter GET /v1/kv old"],
    ["Ankylo-Old", "header ankylo-old"],
    ["old", "error old 409"],
    ["ankylo_old_total", "metric ankylo_old_total counter"],
    ["old=", "ankylo.Client.get(old=)"],
    ["Client.old", "ankylo.Client.old", "ankylo.Client.old(1)"],
  ];
  for (const [name, ...recorded] of cases) {
    const unexplained = (changes: string): string[] =>
      unexplainedRemovals(recorded, { current: new Set(), changes });
    deepEqual(unexplained(`Replace \`${name}\`.`), [], name);
    const longer = name.replace(/old/i, "$&er");
    deepEqual(unexplained(`\`a\`, ${name} and \`${longer}\``), [recorded[0]], name);
    deepEqual(unexplainedRemovals(recorded, { current: new Set(recorded), changes: "" }), []);
  }
});

Deno.test("a removed command explains no other whose name begins alike", () => {
  const recorded = ["command ankylo promote", "flag ankylo promote-standby --force"];
  const changes = "`ankylo promote`";
  deepEqual(unexplainedRemovals(recorded, { current: new Set(), changes }), [recorded[1]]);
});
