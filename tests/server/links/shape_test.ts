import { deepEqual, throws } from "node:assert/strict";
import * as is from "../../../server/links/shape.ts";
import { MalformedBytesError } from "../../../storage/env/mod.ts";

const bytesOf = (text: string) => new TextEncoder().encode(text);

Deno.test("parsed() gives back what jsonOf() has written, and no other field", () => {
  const knowledge = [{ start: "a", end: "\xff", seen: new Map([[7, 9]]) }];
  const json = is.jsonOf({ knowledge, later: 1 });
  deepEqual(is.parsed(bytesOf(json), is.object({ knowledge: is.knowledge })), { knowledge });
});

Deno.test("Shapes refuse what is not sound", () => {
  const range = (start: string, end?: string) => ({ start, end, seen: [] });
  const cases: [is.Shape<unknown>, unknown][] = [
    [is.count, 1.5],
    [is.count, "1"],
    [is.count, 2 ** 53],
    [is.key, "\u0100"],
    [is.name, "a\nb"],
    [is.name, "a/b"],
    [is.name, "a".repeat(64)],
    [is.prefixes, ["a", "ab"]],
    [is.prefixes, []],
    [is.seen, [[1]]],
    [is.knowledge, [range("b", "a")]],
    [is.knowledge, [range("a", "c"), range("b", "d")]],
    [is.knowledge, [range("a"), range("b")]],
    [is.knowledge, [null]],
  ];
  for (const [shape, value] of cases) throws(() => shape(value), MalformedBytesError);
  throws(() => is.parsed(bytesOf("{"), is.count), MalformedBytesError);
});
