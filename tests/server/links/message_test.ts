import { deepEqual, equal, throws } from "node:assert/strict";
import { unpackMessage } from "../../../server/formats/message_pack.ts";
import { decodeMessage, encodeMessage, type PageKey } from "../../../server/links/message.ts";

const name = { identity: 5, version: 9, isAmount: false };
const write = { ...name, kind: "value", rank: 9, envelope: Uint8Array.of(3, 120) } as const;
const key: PageKey = { key: "k", isTold: true, known: [], fresh: [write] };
const withKeys = (...keys: PageKey[]) =>
  encodeMessage({ refusal: { reason: "none", detail: "" }, keys });

Deno.test("A message is MessagePack, and gives back its keys", () => {
  const bytes = withKeys(key);
  equal((unpackMessage(bytes) as unknown[]).length, 4);
  const [read] = decodeMessage(bytes).keys ?? [];
  deepEqual([read.key, read.isTold, read.fresh[0].envelope], ["k", true, write.envelope]);
});

Deno.test("decodeMessage() refuses each changed or missing byte", () => {
  const bytes = withKeys(key).slice();
  for (const at of bytes.keys()) {
    throws(() => decodeMessage(bytes.with(at, bytes[at] ^ 1)), { code: "invalid" });
    throws(() => decodeMessage(bytes.subarray(0, at)), { code: "invalid" });
  }
});

Deno.test("decodeMessage() refuses keys that must not enter the log", () => {
  const many = Array.from({ length: 513 }, (_, at) => ({ ...name, version: at + 1 }));
  const cases: PageKey[][] = [
    [key, key],
    [{ ...key, key: "" }],
    [{ ...key, key: "k".repeat(2_049) }],
    [{ ...key, known: [name] }],
    [{ ...key, known: many, fresh: [] }],
    [{ ...key, fresh: [{ ...write, kind: "max" }] }],
    [{ ...key, fresh: [{ ...write, envelope: Uint8Array.of(62) }] }],
  ];
  for (const keys of cases) throws(() => decodeMessage(withKeys(...keys)), { code: "invalid" });
});

Deno.test("The words of a peer come without control characters", () => {
  const bytes = encodeMessage({ refusal: { reason: "none", detail: "a\n\x1b\x9bb" } });
  equal(decodeMessage(bytes).refusal?.detail, "a b");
});

Deno.test("decodeMessage() takes a page with no starts or up to 8 versions, and no others", () => {
  const page = { from: { position: 1 }, version: 2, knowledge: [], hasMore: false };
  const read = (starts: unknown) =>
    decodeMessage(
      encodeMessage({
        refusal: { reason: "none", detail: "" },
        page: { ...page, starts: starts as number[] },
      }),
    ).page?.starts;
  for (const starts of [undefined, [], Array(8).fill(2 ** 52)]) deepEqual(read(starts), starts);
  for (const starts of [null, 1, Array(9).fill(1), [-1], [0.5], ["1"], [2 ** 53]]) {
    throws(() => read(starts), { code: "invalid" });
  }
});
