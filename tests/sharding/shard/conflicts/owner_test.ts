import { equal } from "node:assert/strict";
import { ownerOf } from "../../../../sharding/shard/conflicts/owner.ts";
import { withDetails } from "../../../../sharding/shard/model/origin.ts";
import { settingsOf } from "./fixture.ts";

Deno.test("ownerOf() reads only the site of a writer with an origin", () => {
  const ownerAt = (site: string) =>
    ownerOf("k", withDetails("n1/app", { effect: "replace", time: 5 }, site), settingsOf(1));
  equal(ownerAt("west"), "west");
  equal(ownerAt("c1"), undefined);
  equal(ownerAt(""), undefined);
});
