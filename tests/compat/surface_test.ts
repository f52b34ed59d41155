import { deepEqual } from "node:assert/strict";
import { currentSurface, recordedSurface } from "./surface.ts";

Deno.test("no entry of the public surface has disappeared", async () => {
  const recorded = recordedSurface();
  const current = await currentSurface();
  deepEqual(recorded.filter((entry) => !current.has(entry)), []);
  // An emptied list would pass the comparison above.
  const kindsOf = (entries: readonly string[]) =>
    new Set(entries.map((entry) => entry.split(" ")[0]));
  deepEqual(kindsOf(recorded), kindsOf([...current]));
});
