import { deepEqual, equal, throws } from "node:assert/strict";
import { Rights } from "../../../../server/requests/access/rights.ts";
import { type Right, rightLevels } from "../../../../server/node/mod.ts";
import { SeededRandom } from "../../../../storage/env/mod.ts";
import { numbersTo, withShare } from "../../../support/share.ts";

/** Neighbours, and the two bytes at which ranges of prefixes are special. */
const letters = ["\0", "a", "b", "\xff"];

function wordsUpTo(length: number, alphabet = letters): string[] {
  if (length === 0) return [""];
  const shorter = wordsUpTo(length - 1, alphabet);
  return ["", ...alphabet.flatMap((letter) => shorter.map((word) => letter + word))];
}

/** With a letter from each gap, so that two ranges that differ do so in one of them. */
const keys = wordsUpTo(3, ["\0", "\x01", "a", "b", "c", "\xff"]);
const bounds = wordsUpTo(2);

function checkAgainstModel(granted: readonly Right[], random: SeededRandom): void {
  const rights = new Rights(granted);
  const may = (level: typeof rightLevels[number], key: string) =>
    granted.some(({ prefix, can }) =>
      key.startsWith(prefix) && can !== "create" &&
      rightLevels.indexOf(can) >= rightLevels.indexOf(level)
    );
  const told = JSON.stringify(granted);
  for (const level of rightLevels) {
    deepEqual(keys.filter((key) => rights.has(level, key) !== may(level, key)), [], told);
  }
  for (let round = 0; round < 20; round++) {
    const [start, last] = [0, 1].map(() => bounds[random.below(bounds.length)]).sort();
    const end = last === start ? undefined : last;
    const where = `${told} ${JSON.stringify([start, end])}`;
    const inside = keys.filter((key) => key >= start && (end === undefined || key < end)).sort();
    for (const level of rightLevels) {
      const first = inside.find((key) => !may(level, key));
      equal(rights.covers(level, { start, end }), first === undefined, where);
      if (first === undefined) rights.checkRange(level, { start, end });
      else throws(() => rights.checkRange(level, { start, end }), { code: "forbidden" }, where);
    }
    const parts = rights.cut({ start, end });
    const found = parts.flatMap((part) =>
      keys.filter((key) => key >= part.start && (part.end === undefined || key < part.end)).sort()
    );
    deepEqual(found, inside.filter((key) => may("read", key)), where);
  }
}

Deno.test("Rights agree with a plain model where prefixes nest, touch or have no end", () => {
  const cases: Record<string, Right["can"]>[] = [
    {},
    { "": "read", a: "admin" },
    { a: "write", b: "write" },
    { a: "read", ab: "write", "a\xff": "admin", b: "admin" },
    { "\xff": "write", "\xff\xff": "admin", "\0": "read" },
  ];
  for (const given of cases) {
    const granted = Object.entries(given).map(([prefix, can]) => ({ prefix, can }));
    checkAgainstModel(granted, new SeededRandom(1));
  }
});

// Guarantee: SEC-1
Deno.test(
  "Rights agree with a plain model for random prefixes",
  withShare(10, (share) => {
    for (const seed of share.of(numbersTo(1_000))) {
      const random = new SeededRandom(seed);
      const granted = numbersTo(1 + random.below(6)).map(() => ({
        prefix: bounds[random.below(bounds.length)],
        can: rightLevels[random.below(rightLevels.length)],
      }));
      checkAgainstModel(granted, random);
    }
  }),
);

Deno.test("Rights name the level that is needed, and the first key outside", () => {
  const rights = new Rights([{ prefix: "a", can: "write" }, { prefix: "b", can: "read" }]);
  const lacks = (check: () => void, details: object) =>
    throws(check, { code: "forbidden", details });
  lacks(() => rights.checkKey("write", "b1"), { key: "b1", needs: "write" });
  lacks(() => rights.checkKey("read", "\xff"), { keyBase64: "/w==", needs: "read" });
  lacks(() => rights.checkPrefix("admin", "a"), { prefix: "a", needs: "admin" });
  lacks(() => rights.checkRange("write", { start: "a1" }), { key: "b", needs: "write" });
  lacks(() => rights.checkRange("read", { start: "0", end: "b" }), { key: "0", needs: "read" });
  equal(rights.isAll, false);
  equal(new Rights([{ prefix: "", can: "write" }]).isAll, false);
});
