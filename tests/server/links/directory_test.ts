import { deepEqual, equal, throws } from "node:assert/strict";
import {
  checkJoining,
  type Edge,
  joinedRows,
  metByAll,
  middleClock,
  type Row,
} from "../../../server/links/directory.ts";
import { seenOf } from "../../../server/links/knowledge.ts";

const edge = (name: string, more: Partial<Edge> = {}): Edge => (
  { name, prefixes: [""], direction: "both", ...more }
);

function row(name: string, ...links: (string | Edge)[]): Row {
  const root = name.charCodeAt(0);
  const edges = links.map((one) => typeof one === "string" ? edge(one) : one);
  return { name, root, identity: root, stamp: 1, links: edges };
}

Deno.test("joinedRows() keeps the newest row of each cluster that links lead to", () => {
  const newer = { ...row("b", "a", "c"), stamp: 2 };
  const others = [newer, row("b", "a", "d"), row("c", "b"), row("d", "b")];
  deepEqual(joinedRows(row("a", "b"), others), [row("a", "b"), newer, row("c", "b")]);
  equal(joinedRows(row("a", "b"), [{ ...row("a"), stamp: 8 }])[0].stamp, 9);
});

Deno.test("metByAll() waits for the last cluster of a chain, and for none of other keys", () => {
  const [x, y] = [{ prefixes: ["x"] }, { prefixes: ["y"] }];
  const rows = [
    row("a", edge("b", x)),
    row("b", edge("a", x), edge("c", x), edge("d", y)),
    row("c", edge("b", x)),
    row("d", edge("b", y)),
  ];
  const met = (at: number, upTo: number) => (
    { identity: rows[at].identity, knowledge: [{ start: "", seen: new Map([[1, upTo]]) }] }
  );
  equal(seenOf(metByAll(rows, [met(1, 9), met(2, 5)]), "x1").get(1), 5);
  equal(seenOf(metByAll(rows, [met(1, 9)]), "x1").get(1), undefined);
});

Deno.test("middleClock() finds the middle of a chain, and the slower of two", () => {
  const to = (name: string, aheadMicros: number) => edge(name, { aheadMicros });
  const chain = [row("a", to("b", 50)), row("b", to("a", -50), to("c", -20)), row("c", "b")];
  equal(middleClock(chain), 30);
  equal(middleClock([row("a", to("b", 50))]), 0);
  equal(middleClock([row("a", to("b", -50))]), -50);
  equal(middleClock([row("a", "b")]), undefined);
});

Deno.test("checkJoining() refuses names, rings and crowds", () => {
  const refuses = (reason: string, link: Edge, mine: Row[], theirs: Row[]) =>
    throws(() => checkJoining(link, { mine, theirs }), { code: "refused", reason });
  const pair = [row("a", "c"), row("c", "a")];
  refuses("name_taken", edge("b"), pair, [row("b", "c"), { ...row("c", "b"), root: 1 }]);
  refuses("same_cluster", edge("b"), pair, [{ ...row("b"), root: pair[1].root }]);
  const chain = [row("a", "c"), row("c", "a", "b"), row("b", "c")];
  checkJoining(edge("b"), { mine: chain, theirs: chain.toReversed() });
  refuses("one_way_ring", edge("b", { direction: "out" }), chain, chain.toReversed());
  const oneWay = chain.with(2, row("b", edge("c", { direction: "in" })));
  refuses("one_way_ring", edge("b"), oneWay, oneWay.toReversed());
  checkJoining(edge("b", { prefixes: ["z"], direction: "out" }), { mine: chain, theirs: [] });
  const star = (count: number) => [row("a", ..."cdefghijklmnopq".slice(0, count))];
  checkJoining(edge("b"), { mine: star(14), theirs: [row("b")] });
  refuses("too_many_clusters", edge("b"), star(15), [row("b")]);
});
