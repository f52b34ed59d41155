import { deepEqual, equal } from "node:assert/strict";
import {
  attributionOf,
  originTimeOf,
  withDetails,
} from "../../../../sharding/shard/model/origin.ts";

Deno.test("a writer keeps its origins, and its first three lines are those of release 0.6.0", () => {
  const west = withDetails("w1/app\nrefund", { effect: "add", time: 50, increment: "-7" }, "west");
  const local = withDetails("e1/script", { effect: "merge", time: 40, earliest: 30 });
  deepEqual(west.split("\n").slice(0, 3), ["w1/app", "refund", "west"]);
  const names = { node: "w1", token: "app", label: "refund", cluster: "west" };
  deepEqual(attributionOf(`${west}\n${local}`, 99), {
    ...names,
    origins: [
      { ...names, effect: "add", time: 50, increment: "-7" },
      { node: "e1", token: "script", effect: "merge", time: 40, earliest: 30 },
    ],
  });
});

Deno.test("the time of an origin is at most its arrival, and unknown in older or invalid writers", () => {
  const timeIn = (writer: string) => originTimeOf(attributionOf(writer, 99));
  equal(timeIn(withDetails("w1/app", { effect: "replace", time: 500 }, "west")), 99);
  for (const time of [1_799_429_007_705_181, 36 ** 9, 2 ** 51]) {
    const writer = withDetails("w1/app", { effect: "replace", time }, "west");
    equal(originTimeOf(attributionOf(writer, Infinity)), time);
  }
  const sumOfOlderRelease = withDetails("w1/app", { effect: "add", time: 50 }, "west");
  for (const writer of ["e1/app", "w1/app\n\nwest", "w1/app\n\nwest\nz 1 1", sumOfOlderRelease]) {
    equal(timeIn(writer), undefined, writer);
  }
});
