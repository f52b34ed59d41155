import { equal, ok, throws } from "node:assert/strict";
import { MalformedBytesError } from "../../../storage/env/mod.ts";
import { BloomFilter, BloomFilterBuilder } from "../../../storage/sstable/bloom_filter.ts";
import { keyArbitrary } from "./table_fixture.ts";
import * as fc from "../../support/fast_check.ts";

async function filterBytes(keys: readonly string[], bitsPerKey: number): Promise<Uint8Array> {
  const builder = new BloomFilterBuilder(bitsPerKey);
  for (const key of keys) builder.add(key);
  const bytes = await builder.finish();
  equal(bytes.length, builder.sizeBytes);
  return bytes;
}

Deno.test("BloomFilter.mayContain() never denies a key that was added", async () => {
  const bits = fc.integer({ min: 1, max: 64 });
  await fc.assert(
    fc.property(fc.array(keyArbitrary), bits, async (keys, bitsPerKey) => {
      const filter = new BloomFilter(await filterBytes(keys, bitsPerKey));
      for (const key of keys) ok(filter.mayContain(key), JSON.stringify(key));
    }),
  );
});

for (
  const { bitsPerKey, falseMax } of [
    { bitsPerKey: 10, falseMax: 0.013 },
    { bitsPerKey: 16, falseMax: 0.002 },
  ]
) {
  Deno.test(`BloomFilter.mayContain() of ${bitsPerKey} bits a key is wrong at most ${falseMax} of the time`, async () => {
    const count = 40_000;
    const keys = Array.from({ length: count }, (_, index) => `kuser/${index * 2}`);
    const filter = new BloomFilter(await filterBytes(keys, bitsPerKey));
    for (const key of keys) ok(filter.mayContain(key));
    let falseCount = 0;
    for (let index = 0; index < count; index++) {
      if (filter.mayContain(`kuser/${index * 2 + 1}`)) falseCount++;
    }
    ok(falseCount / count < falseMax, `${falseCount} of ${count}`);
  });
}

Deno.test("BloomFilter.mayContain() denies keys that differ in order or in one bit", async () => {
  const filter = new BloomFilter(await filterBytes(["ab"], 64));
  for (const key of ["ba", "a", "b", "abb", "aab", "\x00ab", "ab\x00", "aB", "\xe1b", ""]) {
    equal(filter.mayContain(key), false, JSON.stringify(key));
  }
});

Deno.test("BloomFilterBuilder.finish() pauses between steps, and returns the same filter", async () => {
  const builder = new BloomFilterBuilder(10);
  const keys = Array.from({ length: 40_000 }, (_, index) => `k${index}`);
  for (const key of keys) builder.add(key);
  let pauseCount = 0;
  const filter = await builder.finish(() => Promise.resolve(void pauseCount++));
  equal(pauseCount, 3);
  equal(filter.toHex(), (await filterBytes(keys, 10)).toHex());
});

Deno.test("BloomFilterBuilder.finish() makes the bytes of format 1", async () => {
  // A change here makes keys of older files disappear: it needs a new format version.
  const filter = await filterBytes(["kapple", "kpear", "", "\xff\x00"], 10);
  equal(filter.toHex(), "07b30c163ac7d04821");
});

Deno.test("BloomFilter refuses bytes without bits or with a wrong number of probes", () => {
  for (const bytes of [[], [7], [0, 1], [31, 1]]) {
    throws(() => new BloomFilter(new Uint8Array(bytes)), MalformedBytesError);
  }
  new BloomFilter(new Uint8Array([30, 1]));
});
