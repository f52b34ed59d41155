import { deepEqual, equal } from "node:assert/strict";
import { viewOf } from "../../../../sharding/shard/conflicts/view.ts";
import { envelopeOf, meet, type Site, sites, writeOf } from "./fixture.ts";

const touch = { kind: "sum", delta: undefined } as const;

function current(): Site[] {
  const all = sites({ kind: "merge" });
  for (const site of all) site.links = { ...site.links, mergeRules: "shared" };
  return all;
}

Deno.test("A touch that has lost stays listed beneath a write that has seen only its value", () => {
  const all = current();
  const [east, west, north] = all;
  east.put('{"n":1}');
  meet(...all);
  east.put(undefined);
  west.put('{"n":1}', { expiry: 1e9, intent: touch });
  east.hear(west);
  east.put('{"n":2}');
  north.put('{"n":2}');
  meet(...all);
  for (const site of all) deepEqual([site.text, site.lost], ['{"n":2}', ['{"n":1}']]);
});

Deno.test("A derived write does not conflict with itself under another identity", () => {
  const rules = { mergeRules: "shared", name: "east" } as const;
  const own = writeOf([1, 5], "90", { isDerived: true });
  const from = (cluster: string) =>
    writeOf([2, 5], "90", {
      isDerived: true,
      envelope: envelopeOf("90", { writer: `\n\n${cluster}` }),
    });
  equal(viewOf([own, from("east")], 10, rules).lost.length, 0);
  equal(viewOf([own, from("west")], 10, rules).lost.length, 1);
});
