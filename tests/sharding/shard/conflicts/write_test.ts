import { deepStrictEqual as same, equal, throws } from "node:assert/strict";
import { covers, decodeWrite, type Write } from "../../../../sharding/shard/conflicts/write.ts";
import {
  ByteReader,
  MalformedBytesError,
  UnknownFormatError,
} from "../../../../storage/env/mod.ts";
import { bytesOf, sent, writeOf } from "./fixture.ts";

const stamp = { identity: 3, version: 4, rank: 5 };
const noted = new Map([["b", { amount: 0.5, version: 4 }]]);
const defined = (write: Write) =>
  Object.fromEntries(Object.entries(write).filter(([, one]) => one !== undefined));

// On disk and between clusters: these bytes never change.
const rows: [Partial<Write>, string][] = [
  [{}, "010400020231"],
  [{ kind: "add", birth: "b", floor: { amount: 7, version: 1 } }, "0105020162013701020231"],
  [{ kind: "add", birth: "b" }, "0105020162013000020231"],
  [{ kind: "max", rank: 9, noted }, "0104330901016203302e3504020231"],
  [{ kind: "min", past: new Map([[3, 4]]) }, "010444010304020231"],
  [{ kind: "sum", root: "r" }, "0104850172020231"],
  [
    { kind: "fields", fields: { stamps: [stamp, stamp], open: [0] } },
    "010406010304050200000100000000020231",
  ],
];
for (const [more, hex] of rows) {
  Deno.test(`encodeWrite() keeps the bytes of kind ${more.kind ?? "value"}${more.floor ? " with a floor" : ""}`, () => {
    const write = writeOf([1, 2], "1", more);
    equal(bytesOf(write).toHex(), hex);
    same(defined(sent(write)), write);
    for (let length = 0; length < hex.length; length += 2) {
      const cut = new ByteReader(Uint8Array.fromHex(hex.slice(0, length)));
      throws(() => decodeWrite(cut), MalformedBytesError);
    }
  });
}

Deno.test("decodeWrite() refuses an unknown kind, a wrong name, and a field of nobody", () => {
  const read = (hex: string) => () => decodeWrite(new ByteReader(Uint8Array.fromHex(hex)));
  throws(read("01040f020231"), UnknownFormatError);
  throws(read("010500020231"), /invalid name/);
  throws(read("01040600010000020231"), /names no write/);
});

Deno.test("covers() includes the version that is known", () => {
  const names: [number, number][] = [[1, 5], [1, 6], [2, 1]];
  same(names.map((name) => covers(new Map([[1, 5]]), writeOf(name, ""))), [true, false, false]);
});
