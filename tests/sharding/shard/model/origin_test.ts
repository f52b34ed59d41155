import { deepEqual, equal } from "node:assert/strict";
import {
  attributionOf,
  joinedOrigins,
  originTimeOf,
  withDetails,
  withoutDetails,
} from "../../../../sharding/shard/model/origin.ts";

Deno.test("a writer keeps its origins, and all that follows its node is as in release 0.6.0", () => {
  const west = withDetails("w1/app\nrefund", { effect: "add", time: 50, increment: "-7" }, "west");
  const local = withDetails("e1/script", { effect: "merge", time: 40, earliest: 30 });
  const afterNode = (writer: string) => writer.slice(writer.indexOf("/"));
  for (const origins of [[west], [west, local], [west, west, local]]) {
    equal(afterNode(joinedOrigins(origins)), "/app\nrefund\nwest");
    equal(withoutDetails(joinedOrigins(origins)), "w1/app\nrefund\nwest");
  }
  equal(afterNode(joinedOrigins([local, west])), "/script");
  const names = { node: "w1", token: "app", label: "refund", cluster: "west" };
  deepEqual(attributionOf(joinedOrigins([west, local]), 99), {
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
  for (const writer of ["e1/app", "w1/app\n\nwest", "w1~z,1,1/app\n\nwest", sumOfOlderRelease]) {
    equal(timeIn(writer), undefined, writer);
  }
});

Deno.test("an origin from a clock that is ahead still stands for several writes", () => {
  const writer = withDetails("w1/app", { effect: "replace", time: 500, earliest: 480 }, "west");
  const { time, earliest } = attributionOf(writer, 99).origins?.[0] ?? {};
  deepEqual([earliest, time], [79, 99]);
});

Deno.test("the names of an origin may contain the separators of its details", () => {
  const details = { effect: "add", time: 50, increment: "-1.5e+21" } as const;
  const cases = [
    ["", { node: "", token: "" }],
    ["w1", { node: "w1", token: "" }],
    ["w1\n~a/b", { node: "w1", token: "", label: "~a/b" }],
    ["  w1/a~v,1,/b\n~c", { node: "w1", token: "a~v,1,/b", label: "~c" }],
  ] as const;
  for (const [writer, names] of cases) {
    deepEqual(attributionOf(writer, 99), names);
    const sent = withDetails(writer, { effect: "replace", time: 7 }, "west");
    const relayed = withDetails(sent, details, "east");
    const origin = { ...names, cluster: "west", ...details };
    deepEqual(attributionOf(joinedOrigins([relayed, relayed]), 99).origins, [origin, origin]);
  }
});
