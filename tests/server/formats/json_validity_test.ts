import { equal, ok } from "node:assert/strict";
import { isInvalidJson } from "../../../server/node/mod.ts";
import { isValidJson, isValidJsonInSteps } from "../../../server/formats/json_validity.ts";
import { finishSteps } from "../../../storage/env/mod.ts";

const encoder = new TextEncoder();

Deno.test("JSON validation agrees with JSON.parse on every one-character change of a text", () => {
  const text = '\ufeff { "a" : [1,-2.5e3,{},[ ],"é\\n\\u00e9"], "b":{"c":null,"d":[true]} } ';
  for (let at = 0; at <= text.length; at++) {
    const [head, tail] = [text.slice(0, at), text.slice(at)];
    const changed = [...'{}[],:"10-+.eu\\ \n'].flatMap((one) => [one + tail, one + tail.slice(1)]);
    for (const rest of ["", tail.slice(1), ...changed]) {
      const bytes = encoder.encode(head + rest);
      const isValid = !isInvalidJson(bytes, "json");
      equal(isValidJson(bytes), isValid, head + rest);
    }
  }
});

Deno.test("JSON validation accepts only whole scalars and well-formed UTF-8", () => {
  const texts = [
    "",
    " ",
    "0",
    "-0",
    "-",
    "01",
    "1.",
    "1.5",
    "1e",
    "1e+5 ",
    "1,",
    "1 1",
    "nul",
    "false",
    '"',
  ];
  const sequences = [0x7f, 0x80, 0xc1, 0xc2, 0xe0, 0xe1, 0xed, 0xef, 0xf0, 0xf3, 0xf4, 0xf5]
    .flatMap((first) =>
      [0x7f, 0x80, 0x8f, 0x90, 0x9f, 0xa0, 0xbf, 0xc0].flatMap((second) =>
        [[], [0x80], [0x80, 0xbf]].map((rest) => Uint8Array.of(0x22, first, second, ...rest, 0x22))
      )
    );
  for (const bytes of [...texts.map((text) => encoder.encode(text)), ...sequences]) {
    equal(isValidJson(bytes), !isInvalidJson(bytes, "json"), bytes.toHex());
  }
});

Deno.test("JSON validation accepts any depth, and pauses in a long text", () => {
  const deep = '[{"a":'.repeat(50_000) + "1" + "}]".repeat(50_000);
  ok(isValidJson(encoder.encode(deep)));
  ok(!isValidJson(encoder.encode(`${deep}]`)));
  ok(finishSteps(isValidJsonInSteps(encoder.encode(deep))));
  equal(isValidJsonInSteps(encoder.encode(deep)).next().done, false);
});
