import { deepStrictEqual as same, ok, throws } from "node:assert/strict";
import {
  ByteReader,
  MalformedBytesError,
  SeededRandom,
  UnknownFormatError,
} from "../../../../storage/env/mod.ts";
import { contentTypeU64 } from "../../../../sharding/shard/model/kv_number.ts";
import { checkWrite } from "../../../../sharding/shard/conflicts/check.ts";
import { decodeWrite, type Write } from "../../../../sharding/shard/conflicts/write.ts";
import { numbersTo, withShare } from "../../../support/share.ts";
import { bytesOf, envelopeOf, meet, sites, writeOf } from "./fixture.ts";

const wrong: Record<string, Partial<Write>> = {
  "the identity 0, which records give to own writes": { identity: 0 },
  "too great an identity": { identity: 2 ** 48 + 1 },
  "the version 0": { version: 0 },
  "too great a version": { version: 2 ** 52, rank: 1 },
  "too great a rank": { rank: 2 ** 52 },
  "no envelope": { envelope: new Uint8Array(0) },
  "an unknown content type": { envelope: Uint8Array.of(0x3e) },
  "a cut expiry": { envelope: Uint8Array.of(0x42, 1) },
  "the expiry 1": { envelope: envelopeOf("1", { expiry: 1 }) },
  "a delete with bytes": { kind: "none" },
  "a maximum that is no number": { kind: "max", envelope: envelopeOf("{}") },
  "a stamp of nobody": { fields: { stamps: [{ identity: 0, version: 1, rank: 1 }], open: [] } },
  "a long root": { kind: "sum", root: "x".repeat(65) },
};
for (const [name, more] of Object.entries(wrong)) {
  Deno.test(`checkWrite() refuses ${name}`, () => {
    checkWrite(writeOf([1, 5], "1"));
    throws(() => checkWrite(writeOf([1, 5], "1", more)), MalformedBytesError);
  });
}

/** Returns writes of all kinds. */
function samples(): Write[] {
  const [east, west] = sites({ kind: "merge" });
  const u64 = { contentType: contentTypeU64 };
  const steps = [
    () => east.put('{"a":{"b":[1,"x"]},"c":1}', { writer: "n/t" }),
    () => west.put('{"a":{"b":[2]},"c":2}', { expiry: 9_000 }),
    () => meet(east, west),
    () => east.put('{"a":3}', { contentType: "application/json; charset=utf-8" }),
    () => west.put(undefined),
    () => west.add(1.5),
    () => east.put("7", { intent: { kind: "max", delta: undefined } }),
    () => meet(east, west),
    () => east.put("4"),
    () => east.add(1e308, { expiry: 8_000 }),
    () => east.put("\x05\0\0\0\0\0\0\0", { ...u64, intent: { kind: "sum", delta: 5n } }),
    () => east.put("\x06\0\0\0\0\0\0\0", { ...u64, intent: { kind: "max", delta: undefined } }),
  ];
  return steps.flatMap((step) => (step(), [...east.record.writes, ...west.record.writes]));
}

Deno.test(
  "checkWrite() passes no write on which a join, a write or a tidy throws",
  withShare({ few: 10, sweep: 500 }, (share) => {
    const all = samples().map(bytesOf);
    let passedCount = 0;
    for (const seed of share.of(numbersTo(5_000))) {
      const random = new SeededRandom(seed);
      const [site] = sites({ kind: "merge", keepMicros: 1 });
      const fresh = new Map<string, Write>();
      for (let round = 0; round < 40; round++) {
        const bytes = all[random.below(all.length)].slice();
        for (let count = random.below(4); count > 0; count--) {
          bytes[random.below(bytes.length)] ^= 1 << random.below(8);
        }
        try {
          const write = decodeWrite(new ByteReader(bytes));
          checkWrite(write);
          if (write.identity !== 1) fresh.set(`${write.identity} ${write.version}`, write);
        } catch (error) {
          ok(error instanceof MalformedBytesError || error instanceof UnknownFormatError);
        }
        if (random.below(4) > 0) continue;
        passedCount += fresh.size;
        site.change({ known: [], fresh: [...fresh.values()], seen: new Map(), isTold: false });
        fresh.clear();
        same(site.record.shown?.bytes, site.view.envelope);
        site.takeLost();
        if (random.below(2) === 0) site.put(["{}", "[1]", "1", undefined][random.below(4)]);
        site.clock.now += random.below(2_000);
        site.change({ met: new Map(), awayMicros: 1 });
      }
    }
    ok(passedCount > 0);
  }),
);
