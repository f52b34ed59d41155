import { deepEqual, equal } from "node:assert/strict";
import {
  itemName,
  newSerial,
  openItem,
  parseItemName,
  pausesOf,
  termsOf,
  withTerms,
} from "../../../../server/queues/formats/queue_item.ts";

Deno.test("itemName() puts items in the order in which they are due", () => {
  const names = [9, 10, 0xff, 2 ** 50].map((due) => {
    const name = { due, serial: newSerial(), tryCount: 3 };
    deepEqual(parseItemName(itemName(name)), name);
    return itemName(name);
  });
  deepEqual(names.toSorted(), names);
  for (const text of ["", "0-put", `${names[0]}x`, names[0].toUpperCase() + "A"]) {
    equal(parseItemName(text), undefined);
  }
});

Deno.test("openItem() undoes withTerms(), and takes other bytes as they are", () => {
  const value = { bytes: Uint8Array.of(0, 0xff), contentType: "image/png" };
  const terms = { pausesMs: [5], undelivered: ["k\xff\0"] };
  deepEqual(openItem(withTerms(value, terms)), { value, terms });
  const { contentType } = withTerms(value, terms);
  for (const bytes of [[], [9], [1, 0x7b], [2, 0x7b, 0x7d], [4, 0x6e, 0x75, 0x6c, 0x6c]]) {
    const odd = { bytes: Uint8Array.from(bytes), contentType };
    deepEqual(openItem(odd).value, odd);
  }
  deepEqual(openItem(value).terms.pausesMs, [100, 1_000, 5_000, 30_000, 60_000]);
});

Deno.test("openItem() follows no terms beyond the limits, which anybody may have written", () => {
  const wrong: readonly object[] = [
    { undelivered: [""] },
    { undelivered: ["k".repeat(2_049)] },
    { undelivered: Array(11).fill("k") },
    { undelivered: Array(10).fill("k"), bytes: new Uint8Array(2_000_000) },
    { pausesMs: null },
    { pausesMs: Array(11).fill(1) },
    ...[-1, 0.0001, 1e300, "x"].map((pauseMs) => ({ pausesMs: [pauseMs] })),
    { retry: null },
    ...[0, 100, 1.5].map((attempts) => ({ retry: { attempts, backoffMs: [1] } })),
    ...[[], [-1], [1e9], "x"].map((backoffMs) => ({ retry: { attempts: 2, backoffMs } })),
    { contentType: 7 },
    { contentType: "a/b\r\nc: d" },
  ];
  const sound = { bytes: Uint8Array.of(1), contentType: "a/b", pausesMs: [], undelivered: [] };
  for (const change of wrong) {
    const given = { ...sound, ...change };
    const item = withTerms(given, given);
    deepEqual(openItem(item).value, item, `case ${wrong.indexOf(change)}`);
  }
});

Deno.test("termsOf() keeps a long retry policy, and a schedule that older releases accept", () => {
  const value = { bytes: Uint8Array.of(1), contentType: "a/b" };
  const policy = termsOf({ attempts: 99, backoffMs: [5, 86_400_000] });
  const { terms } = openItem(withTerms(value, { ...policy, reason: "voll \u{1f4ec}" }));
  deepEqual(pausesOf(terms), [5, ...Array(97).fill(86_400_000)]);
  deepEqual([terms.pausesMs, terms.reason], [[5, ...Array(9).fill(3_600_000)], "voll \u{1f4ec}"]);
});
