import { equal } from "node:assert/strict";
import { explore } from "../shards/explore.ts";
import { barrier } from "./barrier.ts";
import { firstCopy } from "./first_copy.ts";

Deno.test("a barrier returns, and only once the receiver has every earlier write", () => {
  const { violation, trace } = explore(barrier());
  equal(violation, undefined, [...trace, violation].join("\n"));
});

Deno.test("a barrier needs each of its rules", () => {
  for (const mistake of ["any_head", "same_id_after_election", "local_version"] as const) {
    equal(explore(barrier(mistake)).violation, "the receiver lacks a write", mistake);
  }
});

Deno.test("every empty site becomes ready, and only with the data of all sites upstream", () => {
  const shapes = ["ab", "ab bc ca", "Ab bc cd", "Ab Ac bc", "Ab bc cD"];
  for (const shape of shapes) {
    const { violation, trace } = explore(firstCopy(shape.split(" ")));
    equal(violation, undefined, [shape, ...trace, violation].join("\n"));
  }
});

Deno.test("a first copy needs each of its rules", () => {
  for (const mistake of ["neighbors_only", "any_version_of_a_source"] as const) {
    const { violation } = explore(firstCopy(["Ab", "bc"], mistake));
    equal(violation, "a ready site lacks data", mistake);
  }
});
