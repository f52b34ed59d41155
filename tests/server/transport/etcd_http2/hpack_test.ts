import { deepEqual, equal, ok, throws } from "node:assert/strict";
import { ErrorCode } from "../../../../server/transport/etcd_http2/frames.ts";
import {
  encodeFields,
  type Field,
  HeaderDecoder,
  listSizeOf,
} from "../../../../server/transport/etcd_http2/hpack.ts";
import examples from "./hpack_examples.json" with { type: "json" };

const malformed = { code: ErrorCode.compression };

function decode(hex: string, decoder = new HeaderDecoder()): Field[] {
  // The bytes around the block must not be read.
  return decoder.decode(Uint8Array.fromHex(`ff${hex}00ffff`), 1, 1 + hex.length / 2);
}

for (const [name, blocks] of Object.entries(examples.sequences)) {
  Deno.test(`HeaderDecoder decodes ${name}`, () => {
    const decoder = new HeaderDecoder();
    // The examples of eviction have a table of 256 bytes.
    decode("3fe101", decoder);
    for (const { hex, fields, tableCount } of blocks) {
      deepEqual(decode(hex, decoder).map((field) => field.join(" ")), fields);
      const last = 0x80 + 61 + tableCount;
      equal(decode(last.toString(16), decoder).length, 1);
      throws(() => decode((last + 1).toString(16), decoder), malformed);
    }
  });
}

Deno.test("HeaderDecoder knows the Huffman code of every byte, as hpack.js encodes it", () => {
  equal(decode(`01${examples.allBytes}`)[0][1], String.fromCharCode(...Array(256).keys()));
});

Deno.test("HeaderDecoder rejects malformed blocks", () => {
  const blocks = {
    "index 0": "80",
    "an unknown name": "7e00",
    "a field that was not indexed": "010161be",
    "a field that is never indexed": "110161be",
    "a field that does not fit the table": "3f01410161be",
    "a truncated integer": "ff80",
    "an endless integer": "ff808080808000",
    "a missing value": "01",
    "a truncated string": "010261",
    "padding of zeros": "018118",
    "a byte of padding": "01821fff",
    "EOS": "0184ffffffff",
    "a table of 4,097 bytes": "3fe21f",
    "a late table size": "8220",
  };
  for (const [name, hex] of Object.entries(blocks)) throws(() => decode(hex), malformed, name);
});

Deno.test("encodeFields() encodes lengths at the bounds of each byte", () => {
  for (const length of [0, 126, 127, 128, 254, 255, 16_510, 16_511]) {
    const fields: Field[] = [["a", "\xe9".repeat(length)]];
    const out = new Uint8Array(listSizeOf(fields));
    const end = encodeFields(fields, out, 0);
    ok(end <= out.length);
    deepEqual(new HeaderDecoder().decode(out, 0, end), fields);
  }
});
