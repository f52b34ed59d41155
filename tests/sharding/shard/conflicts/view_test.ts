import { deepStrictEqual as same } from "node:assert/strict";
import { viewOf } from "../../../../sharding/shard/conflicts/view.ts";
import type { Write } from "../../../../sharding/shard/conflicts/write.ts";
import { envelopeOf, textOf, writeOf } from "./fixture.ts";

const amount = (identity: number, text: string, more: Partial<Write> = {}) =>
  writeOf([identity, 5], text, { kind: "add", birth: `b${identity}`, ...more });
const noted = (amount: number, version: number) => ({
  noted: new Map([["b1", { amount, version }]]),
});
const floor = { amount: 5, version: 3 };
const expired = { envelope: envelopeOf("9", { expiry: 100 }) };
const [max, min, none] = [{ kind: "max" }, { kind: "min" }, { kind: "none" }] as const;

/** Each row: the writes, the value at the time 100, and the losers. */
const rows: Record<string, [Write[], string | undefined, ...string[]]> = {
  "shows the highest rank": [[writeOf([1, 1], "1", { rank: 9 }), writeOf([2, 2], "2")], "1", "2"],
  "shows the greater identity of one rank": [
    [writeOf([1, 1], "1"), writeOf([2, 1], "2")],
    "2",
    "1",
  ],
  "lists no equal value": [[writeOf([1, 1], "1"), writeOf([2, 2], "1")], "1"],
  "lists a delete that has lost": [[writeOf([1, 1], "", none), writeOf([2, 2], "2")], "2", ""],
  "uncovers no loser by an expiry": [
    [writeOf([1, 1], "1"), writeOf([2, 2], "", expired)],
    undefined,
    "1",
  ],
  "adds in the order of identities": [
    [amount(1, "0.1"), amount(2, "0.2"), amount(3, "0.3")],
    "0.6000000000000001",
  ],
  "adds what the top has not met": [[amount(1, "7"), writeOf([2, 9], "10", noted(5, 4))], "12"],
  "shows nothing of a deleted amount": [[
    amount(1, "7"),
    writeOf([2, 9], "", { ...none, ...noted(7, 5) }),
  ], undefined],
  "shows later additions that come to 0": [[
    amount(1, "7"),
    writeOf([2, 9], "", { ...none, ...noted(7, 4) }),
  ], "0"],
  "leaves out what a forgotten delete had met": [[amount(1, "7", { floor })], "2"],
  "goes by a floor that is later than the note on top": [[
    amount(1, "7", { floor }),
    writeOf([2, 9], "", { ...none, ...noted(6, 2) }),
  ], "2"],
  "goes by the later note of two deletes, also if it is less": [[
    amount(1, "7"),
    writeOf([2, 9], "", { ...none, ...noted(6, 3) }),
    writeOf([3, 8], "", { ...none, ...noted(4, 4) }),
  ], "3"],
  "goes by the note of an amount as it is, not by one that a setback has left": [[
    amount(1, "7"),
    writeOf([2, 9], "", { ...none, ...noted(7, 5) }),
    writeOf([3, 8], "", { ...none, ...noted(9, 6) }),
  ], undefined],
  "leaves out what an expired value beside a delete had met": [[
    amount(1, "7"),
    writeOf([2, 9], "", none),
    writeOf([3, 8], "", { ...expired, ...noted(7, 5) }),
  ], undefined],
  "leaves out what an equal set had met": [[
    amount(1, "7"),
    writeOf([2, 9], "0"),
    writeOf([3, 8], "0", noted(5, 4)),
  ], "2"],
  "adds what only an equal max had met": [[
    amount(1, "7"),
    writeOf([2, 9], "7"),
    writeOf([3, 8], "7", { ...max, ...noted(7, 5) }),
  ], "14"],
  "leaves out an amount that has expired": [[amount(1, "7"), amount(2, "", expired)], "7"],
  "lists an amount beneath a text": [[amount(1, "7"), writeOf([2, 9], '"a"')], '"a"', "7"],
  "counts one state of an amount": [[amount(1, "7"), amount(2, "6", { birth: "b1" })], "6", "7"],
  "shows the largest": [[writeOf([1, 1], "8", max), writeOf([2, 2], "3", max)], "8"],
  "shows the smallest": [[writeOf([1, 1], "3", min), writeOf([2, 2], "8", min)], "3"],
  "lists a max beneath a min": [[writeOf([1, 1], "3", max), writeOf([2, 2], "8", min)], "8", "3"],
  "stays finite": [[amount(1, "1e308"), amount(2, "1e308")], String(Number.MAX_VALUE)],
};
for (const [name, [writes, ...wanted]] of Object.entries(rows)) {
  Deno.test(`viewOf() ${name}`, () => {
    for (const ordered of [writes, writes.toReversed()]) {
      const { envelope, lost } = viewOf(ordered, 100, {});
      same([envelope, ...lost.map((one) => one.envelope)].map(textOf), wanted);
    }
  });
}
