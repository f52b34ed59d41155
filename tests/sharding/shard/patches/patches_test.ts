/**
 * Patches of random documents, compared with `fast-json-patch`, the algorithm in RFC 7396, and `JSON.parse`.
 *
 * @module
 */
import { deepEqual, equal, ok } from "node:assert/strict";
import jsonPatch, { type Operation } from "npm:fast-json-patch@3.2.2";
import { evaluateEdit, type Patch } from "../../../../sharding/shard/commands/edit.ts";
import { isInvalidJson } from "../../../../sharding/shard/documents/fields.ts";
import { decodeValue, encodeValue } from "../../../../sharding/shard/model/value.ts";
import { scanJson } from "../../../../sharding/shard/patches/json_scan.ts";
import { PatchBudget } from "../../../../sharding/shard/patches/limits.ts";
import { ByteWriter, finishSteps, SeededRandom } from "../../../../storage/env/mod.ts";
import { numbersTo, withShare } from "../../../support/share.ts";

const encoder = new TextEncoder();
const names = ["a", "b", "", "0", "-", "a/b", "~1", "é", '"', "😀"];
const scalars = [null, true, false, 0, 1, -2.5, 1e21, "", "1", "a,]}\\", "é\n", "\ud800"];
const seeds = numbersTo(10_000);

function stepsOf(op: Patch["op"], document: string, patch: string) {
  const current = new ByteWriter();
  encodeValue(current, { bytes: encoder.encode(document), contentType: "application/json" });
  return evaluateEdit({ op, key: "k", patch: encoder.encode(patch) }, current.view(), {
    ...{ version: 1, writer: "", valueSizeBytesMax: 2 ** 20, budget: new PatchBudget() },
    before: { get: () => undefined },
    written: new Set(),
  });
}

/** Returns the new text, or the reason and the index of the failed operation. */
function apply(op: Patch["op"], document: string, patch: string): string | unknown[] {
  const outcome = finishSteps(stepsOf(op, document, patch));
  if (outcome.kind === "value") {
    return new TextDecoder().decode(decodeValue(outcome.envelope, 1).bytes);
  }
  ok(outcome.result.outcome === "patch_failed");
  return [outcome.result.reason, outcome.result.operation?.index];
}

function pick<Item>(random: SeededRandom, items: readonly Item[]): Item {
  return items[random.below(items.length)];
}

function randomValue(random: SeededRandom, depth: number): unknown {
  const kind = depth === 0 ? 0 : random.below(4);
  if (kind === 0) return pick(random, scalars);
  const items = Array.from({ length: random.below(4) }, () => randomValue(random, depth - 1));
  return kind === 1 ? items : Object.fromEntries(items.map((item) => [pick(random, names), item]));
}

/** Prints a value with random white space, escapes, spellings of numbers and overridden members. */
function spelled(random: SeededRandom, value: unknown): string {
  const space = () => pick(random, ["", "", " ", "\r\n\t"]);
  const list = (items: string[]) => items.join(",") + space();
  let text = JSON.stringify(value);
  if (Array.isArray(value)) text = `[${list(value.map((item) => spelled(random, item)))}]`;
  else if (isObject(value)) {
    const members = Object.entries(value);
    // An operation must have exactly one of each.
    const repeatable = members.filter(([name]) => name !== "op" && name !== "path");
    const all = [
      ...repeatable.filter(() => random.below(8) === 0).map(([name]) => [name, [7]]),
      ...members,
    ];
    text = `{${list(all.map((member) => member.map((one) => spelled(random, one)).join(":")))}}`;
  } else if (random.below(3) === 0) {
    if (typeof value === "string") text = text.replace("a", "\\u0061").replace("/", "\\/");
    if (/^-?\d$/.test(text)) text += pick(random, [".0", "e0", ".00E+0"]);
  }
  return space() + text + space();
}

function isObject(value: unknown): value is Record<string, unknown> {
  return typeof value === "object" && value !== null && !Array.isArray(value);
}

function placesIn(value: unknown, path = ""): [path: string, value: unknown][] {
  const members = typeof value === "object" && value !== null ? Object.entries(value) : [];
  return [
    [path, value],
    ...members.flatMap(([name, item]) =>
      placesIn(item, `${path}/${jsonPatch.escapePathComponent(name)}`)
    ),
  ];
}

/** The library accepts some paths that RFC 6902 forbids, such as `-` in `remove`. The tests of the route have those. */
function randomOperation(random: SeededRandom, document: unknown): Operation {
  const places = placesIn(document);
  const [path, found] = pick(random, places);
  const [from] = pick(random, places);
  const value = randomValue(random, 2);
  const step = Array.isArray(found)
    ? pick(random, ["-", String(random.below(found.length + 1))])
    : isObject(found) && jsonPatch.escapePathComponent(pick(random, names));
  const inside = step === false ? path : `${path}/${step}`;
  const missing = `${path}/9`;
  // Removing an element shifts the paths of its siblings, which the library validates too early.
  const shifted = /\/\d+$/.test(from) ? from.replace(/\d+$/, "") : `${from}/`;
  const canMove = from !== "" && !inside.startsWith(`${from}/`) &&
    (!inside.startsWith(shifted) || inside === `${shifted}0`);
  const operations: (Operation | false)[] = [
    { op: "add", path: inside, value },
    { op: "add", path, value },
    { op: "replace", path, value },
    path !== "" && { op: "remove", path },
    { op: "copy", from, path: inside },
    canMove && { op: "move", from, path: inside },
    { op: "test", path, value: random.below(4) === 0 ? value : found },
    typeof found === "object" && found !== null && random.below(4) === 0 &&
    pick<Operation>(random, [
      { op: "remove", path: missing },
      { op: "replace", path: missing, value },
      { op: "add", path: `${missing}/a`, value },
    ]),
  ];
  return structuredClone(pick(random, operations.filter((one) => one !== false)));
}

Deno.test(
  "JSON Patch agrees with fast-json-patch",
  withShare({ few: 500, sweep: 10_000 }, (share) => {
    for (const seed of share.of(seeds)) {
      const random = new SeededRandom(seed);
      let expected = randomValue(random, 3);
      const document = spelled(random, expected);
      const operations: Operation[] = [];
      let failure: unknown[] | undefined;
      while (failure === undefined && operations.length < 1 + seed % 12) {
        const operation = randomOperation(random, expected);
        try {
          expected =
            jsonPatch.applyOperation(expected, structuredClone(operation), true, false).newDocument;
        } catch (error) {
          if (!(error instanceof jsonPatch.JsonPatchError)) throw error;
          failure = [operation.op === "test" ? "test_failed" : "path_not_found", operations.length];
        }
        operations.push(operation);
      }
      const result = apply("patch", document, spelled(random, operations));
      const message = `${document} ${JSON.stringify(operations)} ${result}`;
      if (failure !== undefined) deepEqual(result, failure, message);
      else deepEqual(JSON.parse(String(result)), expected, message);
    }
  }),
);

function merged(target: unknown, patch: unknown): unknown {
  if (!isObject(patch)) return patch;
  const result = isObject(target) ? { ...target } : {};
  for (const [name, value] of Object.entries(patch)) {
    if (value === null) delete result[name];
    else result[name] = merged(result[name], value);
  }
  return result;
}

Deno.test(
  "A merge patch follows the algorithm of RFC 7396",
  withShare({ few: 500, sweep: 10_000 }, (share) => {
    for (const seed of share.of(seeds)) {
      const random = new SeededRandom(seed);
      const [target, patch] = [randomValue(random, 4), randomValue(random, 4)];
      const result = apply("merge", spelled(random, target), spelled(random, patch));
      deepEqual(JSON.parse(String(result)), merged(target, patch));
    }
  }),
);

Deno.test(
  "scanJson() accepts the same damaged bytes as JSON.parse",
  withShare({ few: 2_000, sweep: 10_000 }, (share) => {
    const bytes = [
      ...encoder.encode('{}[],:"\\u0-+.eE \0\f'),
      0x7f,
      0x80,
      0xa0,
      0xc0,
      0xe0,
      0xed,
      0xf4,
      0xf5,
    ];
    for (const seed of share.of(seeds)) {
      const random = new SeededRandom(seed);
      const text = [...encoder.encode(spelled(random, randomValue(random, 2)))];
      text.splice(
        random.below(text.length),
        random.below(2),
        ...seed % 4 ? [pick(random, bytes)] : [],
      );
      const damaged = Uint8Array.from(text);
      equal(scanJson(damaged, 64) === "invalid", isInvalidJson(damaged, "json"), String(text));
    }
  }),
);

Deno.test("scanJson() accepts exactly the valid sequences of UTF-8", () => {
  for (let first = 0x80; first <= 0xff; first++) {
    for (const second of [0x7f, 0x80, 0x8f, 0x90, 0x9f, 0xa0, 0xbf, 0xc0]) {
      for (const rest of [[], [0x80], [0x80, 0xbf]]) {
        const bytes = Uint8Array.of(0x22, first, second, ...rest, 0x22);
        equal(scanJson(bytes, 0) === "invalid", isInvalidJson(bytes, "json"), String(bytes));
      }
    }
  }
});

Deno.test("An edit of a container with many members pauses while it indexes them", () => {
  const document = JSON.stringify({ l: Array(50_000).fill(1) });
  const steps = stepsOf("patch", document, '[{"op":"add","path":"/l/-","value":2}]');
  ok([...steps].length > 40);
});

Deno.test("test compares numbers by all their digits", () => {
  const holds = (left: string, right: string) =>
    apply("patch", left, `[{"op":"test","path":"","value":${right}}]`) === left;
  for (
    const [left, right] of [["100", "1e2"], ["0.010", "1E-2"], ["-0", "0.0"], ["1e400", "10e399"]]
  ) {
    ok(holds(left, right), left);
  }
  for (
    const [left, right] of [
      ["9007199254740993", "9007199254740992"],
      ["1", "10"],
      ["1", "-1"],
      ["1", '"1"'],
    ]
  ) {
    ok(!holds(left, right), left);
  }
});

Deno.test("move reads its path after the removal, and a copy is independent of its source", () => {
  const move = (path: string) =>
    apply("patch", "[1,[2],[3]]", `[{"op":"move","from":"/0","path":"${path}"}]`);
  deepEqual(["/1/0", "/2", "/3", "/0"].map(move), ["[[2],[1,3]]", "[[2],[3],1]", [
    "path_not_found",
    0,
  ], "[1,[2],[3]]"]);
  const operations = [
    { op: "add", path: "/a/-", value: 1 },
    { op: "copy", from: "/a", path: "/b" },
    { op: "add", path: "/b/-", value: 2 },
  ];
  equal(apply("patch", '{"a":[]}', JSON.stringify(operations)), '{"a":[1],"b":[1,2]}');
});
