import { equal, match } from "node:assert/strict";
import { type History, whyNotGone, whyNotHeld, type Written } from "./oracle.ts";

/** Returns an acknowledged write. Its id is its cluster and its second. */
function write(id: string, more: Partial<Written> = {}): Written {
  const startMs = 1_000 * Number(id.slice(1));
  const deed = { site: id[0], key: "k", startMs, endMs: startMs + 10, version: startMs };
  return { ...deed, id, op: "set", saw: null, isLinked: true, isSpoken: true, ...more };
}

function historyOf(writes: Written[], more: Partial<History> = {}): History {
  return { writes, sights: [], undoings: [], hasForgotten: false, ...more };
}

const open = { version: undefined, endMs: Infinity };
const two = [write("a1"), write("b3")];
const deleted = [write("a1"), write("b2", { op: "delete", saw: "a1" })];
const adds = [write("a1", { op: "add", operand: 1 }), write("b1", { op: "add", operand: 3 })];
const reset = [...adds, write("a2", { op: "reset", saw: "1" })];
const maxima = [write("a1", { op: "max", operand: 7 }), write("b3", { op: "max", operand: 5 })];
const fields = [write("a1", { op: "field", operand: 1 }), write("b3", { op: "field", operand: 2 })];
const increments = ["a1", "b1"].map((id) => write(id, { op: "field add" }));
const cases: [string, Written[], string | null, string[], RegExp?][] = [
  ["the later of two, and the other listed", two, "b3", ["a1"]],
  ["the earlier of two", two, "a1", ["b3"], /b3 is more than a second later/],
  ["a loser that is not listed", two, "b3", [], /a1 is gone/],
  ["no trace of a write without an answer", [write("a1", open), write("b3")], "b3", []],
  ["a listed write that was seen", [two[0], write("b3", { saw: "a1" })], "b3", ["a1"], /replaced/],
  ["a deleted key", deleted, null, []],
  ["a deleted value", deleted, "a1", [], /b2 has replaced a1/],
  ["a lost delete that is not listed", [...deleted, write("a5", { saw: "a1" })], "a5", [], /b2 is/],
  ["a value that has expired", [write("a1", { expiry: [5, 5] })], "a1", [], /expired/],
  ["all additions", adds, "4", []],
  ["an addition twice", adds, "5", [], /twice/],
  ["a missing addition", adds, "3", [], /a1 does not count/],
  ["the addition that a reset has not met", reset, "3", []],
  ["the addition that a reset has met", reset, "4", [], /counts again/],
  ["the later and smaller maximum", maxima, "5", [], /larger/],
  ["both fields", fields, '{"a":1,"b":2}', []],
  ["one field", fields, '{"b":2}', [], /field of a1/],
  ["both increments of a field", increments, '{"n":2}', []],
  ["a listed increment of a field", increments, '{"n":1}', ["a1"]],
  ["an unlisted increment of a field", increments, '{"n":1}', [], /without a conflict/],
];

for (const [name, writes, shown, lost, wrong] of cases) {
  Deno.test(`whyNotHeld() ${wrong ? "refuses" : "takes"} ${name}`, () => {
    const place = { site: "a", key: "k", sources: new Set("ab"), version: 9, versionMax: 9 };
    match(whyNotHeld({ ...place, shown, lost }, historyOf(writes)) ?? "", wrong ?? /^$/);
  });
}

Deno.test("whyNotGone() finds a value that is back, unless its cluster was undone", () => {
  const sights = ["a1", null, "a1"].map((id, place) => {
    const startMs = 2_000 + 1_000 * place;
    return { site: "b", key: "k", id, startMs, endMs: startMs, version: startMs };
  });
  match(whyNotGone(historyOf([write("a1")], { sights })) ?? "", /a1 is back/);
  const undoings = [{ site: "b", fromMs: 2_500, toMs: 3_500, isRestore: true }];
  equal(whyNotGone(historyOf([write("a1")], { sights, undoings })), undefined);
});
