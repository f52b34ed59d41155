import { deepEqual, equal } from "node:assert/strict";
import { linkTo, readPlace } from "../../../../../server/api/dashboard/core/place.js";

Deno.test("readPlace() reads what linkTo() has written", () => {
  const name = "a b/ü?#%/c";
  const link = linkTo("cluster", name, { at: "2026-12-17T13:52:07.000Z", none: "" });
  deepEqual(readPlace(link), {
    name: "cluster",
    rest: name,
    query: { at: "2026-12-17T13:52:07.000Z" },
  });
});

Deno.test("readPlace() goes to the overview from an unknown address, and takes a broken escape", () => {
  equal(readPlace("").name, "overview");
  equal(readPlace("#/nowhere/x").name, "overview");
  equal(readPlace("#/cluster/50%").rest, "50%");
});
