/**
 * Random entries and queries, and their answers by the words of the API reference. It uses nothing of the source.
 *
 * @module
 */
import { Buffer } from "node:buffer";
import { serialize } from "node:v8";
import type { SeededRandom } from "../../../../../storage/env/mod.ts";

type Plain = string | number | boolean;
/** Names of a field, or the number of a segment. */
export type Path = readonly string[] | number;

/** A value as it is written, and the object that it is to a query. */
export interface Written {
  readonly bytes: Uint8Array;
  readonly contentType: string;
  readonly object?: object;
}

/** An entry as a query sees it. */
export interface Seen {
  readonly key: string;
  readonly object?: object;
}

/** A condition: a test of a field or, with `anyOf`, alternatives in place of that. */
export interface Clause {
  readonly path: Path;
  readonly sign: string;
  readonly operands: Plain[];
  readonly isFolded?: boolean;
  readonly anyOf?: readonly (readonly Clause[])[];
}

/** A query as data. */
export interface Asked {
  readonly where: readonly Clause[];
  readonly order: readonly { path: Path; isFalling: boolean; isFolded?: boolean }[];
  readonly select?: readonly (readonly string[])[];
  readonly group?: Path;
}

const names = ["a", "a", "a", "b", "b", "c", "é", "x y", "a.b", "length", "constructor"];
const texts = [
  ...["", "a", "ab", "b", "1", "true", "null", "a,b", 'say "a":1', "\\", "é", "a&b=c"],
  // The Kelvin sign folds to a shorter text.
  ...["A", "aB", "É", "k", "\u212a", "a or (b"],
  // In UTF-16 these two have the other order.
  ...["\uffee", "😀"],
  // Entries of indexes escape the first, and have no room for the second.
  ...["a\0\x01\x02", "a".repeat(300)],
];
const plains: Plain[] = [...texts, true, false, 0, 1, 1, 2, -1, 1.5, 10, 1e21];
const segments = ["a", "ab", "1", "10", "2", "é", "", "a-1", "A"];
/** Fields that never have arrays, with few values: so indexes have many ties, and give orders. */
const flatNames = ["p", "q"];
const flatPlains: Plain[] = [0, 1, 1, 1, 2, "a", "ab", "A", true];
const signs = ["=", "=", "!=", "<", "<=", ">", ">=", "^=", "*=", ":", "there", "absent"];

/** The fields of a value of Deno KV that lists show as bytes. */
export const inexactFields = { a: 1, b: "1970-01-01T00:00:00.000Z" };

/** Draws entries and queries. */
export class Drawer {
  readonly random: SeededRandom;

  constructor(random: SeededRandom) {
    this.random = random;
  }

  pick<Item>(items: readonly Item[]): Item {
    return items[this.random.below(items.length)];
  }

  some<Item>(countMin: number, countMax: number, draw: () => Item): Item[] {
    return Array.from({ length: countMin + this.random.below(countMax - countMin + 1) }, draw);
  }

  key(): string {
    return [this.pick(["k", "k", "m"]), ...this.some(1, 3, () => this.pick(segments))].join("/");
  }

  written(): Written {
    const flat = this.some(0, 6, () => [this.pick(flatNames), this.pick(flatPlains)]);
    const object = { ...this.#object(0), ...Object.fromEntries(flat) };
    const json = JSON.stringify(object, null, this.pick([0, 0, 1]));
    const of = (text: string, contentType = "application/json") => (
      { bytes: new TextEncoder().encode(text), contentType }
    );
    switch (this.random.below(12)) {
      case 0:
        return this.pick([of(json, "text/plain"), of(`${json}x`), of(`[${json}]`), of("1")]);
      case 1:
        return { ...of(json.replaceAll('"a"', '"\\u0061"').replaceAll("é", "\\u00e9")), object };
      case 2:
        return { ...of(json, "Application/JSON; charset=utf-8"), object };
      case 3:
      case 4:
        return { bytes: serialize(object), contentType: "application/x-deno-v8", object };
      case 5:
        return {
          bytes: serialize({ a: 1n, b: new Date(0) }),
          contentType: "application/x-deno-v8",
          object: inexactFields,
        };
      default:
        return { ...of(json), object };
    }
  }

  asked(): Asked {
    const where = this.some(0, this.pick([1, 1, 3]), () => this.#clause(() => this.path()));
    const order = this.some(0, this.pick([0, 1, 4]), () => (
      { path: this.path(), isFalling: this.pick([true, false]), isFolded: this.#isFolded() }
    ));
    const select = this.pick([0, 0, 1]) ? this.some(1, 3, () => this.#names()) : undefined;
    return { where, order, select };
  }

  /** Returns the fields of an index. */
  indexPaths(): Path[] {
    const common = () =>
      this.pick<Path>([["a"], ["a"], ["b"], ["p"], ["p"], ["q"], 2, this.path()]);
    return [
      ...new Map(this.some(1, this.pick([1, 2, 4]), common).map((one) => [`${one}`, one])).values(),
    ];
  }

  /** Returns a query that an index over some fields can serve, more or less. @param folded Those that ignore case. */
  askedOf(paths: readonly Path[], folded: readonly Path[]): Asked {
    const fitted = <Part extends { readonly path: Path }>(part: Part): Part =>
      paths.includes(part.path) && this.random.below(8) > 0
        ? { ...part, isFolded: folded.includes(part.path) }
        : part;
    const count = this.random.below(paths.length + 1);
    const { where, order, select } = this.asked();
    const own = paths.slice(count - this.pick([0, 0, Math.min(1, count)]));
    return {
      where: [
        ...paths.slice(0, count).map((path) => this.#condition(path, ["=", "=", ":", "absent"])),
        ...this.some(
          0,
          this.pick([0, 2]),
          () => this.#condition(paths[count] ?? this.pick([2, paths[0]])),
        ),
        ...where.slice(0, this.pick([0, 0, 1])),
        ...this.some(0, this.pick([0, 1]), () => this.#alternatives(() => this.pick(paths))),
      ].map(fitted),
      order: [
        ...own.slice(0, this.pick([0, 1, 4, 4]))
          .map((path) => ({ path, isFalling: this.pick([true, false]) })),
        ...order.slice(0, this.pick([0, 0, 1])),
      ].slice(0, 4).map(fitted),
      select,
    };
  }

  path(): Path {
    return this.random.below(6) === 0 ? 1 + this.random.below(4) : this.#names();
  }

  /** Returns the parameters of a query. Text has quotes where it needs them, and sometimes elsewhere. */
  parameters({ where, order, select, group }: Asked): string[][] {
    const textOf = ({ path, sign, operands, isFolded, anyOf }: Clause): string => {
      if (anyOf) return `(${anyOf.map((all) => all.map(textOf).join(" and ")).join(" or ")})`;
      if (sign === "there" || sign === "absent") {
        return (sign === "there" ? "" : "!") + fieldOf(path);
      }
      const isAlwaysText = sign === "^=" || sign === "*=" || typeof path === "number";
      const written = operands.map((one) => {
        const isBare = typeof one === "string" && (isAlwaysText || !/^(\d+|true)$/.test(one)) &&
          /^[\p{L}\p{N}\p{Emoji_Presentation}]+$/u.test(one) && one !== "null";
        return isBare && this.pick([true, false]) ? one : JSON.stringify(one);
      });
      return comparedOf(path, isFolded) + sign + written.join(",");
    };
    const conditions = where.map(textOf);
    const orderText = order.map(({ path, isFalling, isFolded }) =>
      (isFalling ? "-" : "") + comparedOf(path, isFolded)
    );
    return [
      ...conditions.map((condition) => ["where", condition]),
      ...order.length > 0 ? [["order", orderText.join(",")]] : [],
      ...select ? [["select", select.map(fieldOf).join(",")]] : [],
      ...group === undefined ? [] : [["group", fieldOf(group)]],
    ];
  }

  #clause(pathOf: () => Path, depth = 0): Clause {
    return depth < 2 && this.random.below(5) === 0
      ? this.#alternatives(pathOf, depth)
      : this.#condition(pathOf());
  }

  #alternatives(pathOf: () => Path, depth = 0): Clause {
    const one = () =>
      this.pick([true, false]) ? this.#condition(pathOf(), ["="]) : this.#clause(pathOf, depth + 1);
    const anyOf = this.some(1, 3 - depth, () => this.some(1, this.pick([1, 1, 1, 2]), one));
    return { path: [], sign: "or", operands: [], anyOf };
  }

  #isFolded(): boolean {
    return this.random.below(5) === 0;
  }

  #condition(path: Path, among = signs): Clause {
    const sign = this.pick(among);
    const values = flatNames.includes(`${path}`) ? flatPlains : plains;
    const pool = typeof path === "number"
      ? segments
      : sign === "^="
      ? texts
      : sign === "*="
      ? texts.filter(({ length }) => length < 256)
      : values;
    const operands = this.some(1, sign === ":" ? 4 : 1, () => this.pick<Plain>(pool));
    return { path, sign, operands, isFolded: this.#isFolded() };
  }

  #names(): string[] {
    return this.some(1, this.pick([1, 1, 3]), () => this.pick(names));
  }

  #object(depth: number): object {
    return Object.fromEntries(this.some(0, 6, () => [this.pick(names), this.#item(depth + 1)]));
  }

  #item(depth: number): unknown {
    const kind = this.random.below(depth > 2 ? 6 : 10);
    if (kind < 6) return kind === 0 ? null : this.pick(plains);
    return kind < 8 ? this.#object(depth) : this.some(0, 3, () => this.#item(depth + 1));
  }
}

/** Returns the text of a field. */
export function fieldOf(path: Path): string {
  if (typeof path === "number") return `/${path}`;
  return path.map((name) => /[ .]/.test(name) ? `"${name}"` : name).join(".");
}

/** Returns the text of a field that may ignore case. */
export function comparedOf(path: Path, isFolded = false): string {
  return isFolded ? `nocase(${fieldOf(path)})` : fieldOf(path);
}

function isObject(item: unknown): item is Record<string, unknown> {
  return typeof item === "object" && item !== null && !Array.isArray(item);
}

function found({ key, object }: Seen, path: Path): unknown[] {
  if (typeof path === "number") return key.split("/").filter((_, at) => at === path - 1);
  let items: unknown[] = [object];
  for (const name of path) {
    items = items.filter(isObject).flatMap((item) => Object.entries(item))
      .filter(([own]) => own === name).map(([, value]) => value).flat(Infinity);
  }
  return items.filter((item) => item !== null);
}

function plainsOf(entry: Seen, path: Path): Plain[] {
  return found(entry, path).filter((item) => !isObject(item)) as Plain[];
}

/** The order of all values. */
export function compare(left: Plain, right: Plain): number {
  const types = ["boolean", "number", "string"];
  if (typeof left === "string" && typeof right === "string") {
    return Buffer.compare(Buffer.from(left), Buffer.from(right));
  }
  return types.indexOf(typeof left) - types.indexOf(typeof right) || Number(left) - Number(right);
}

/** For the texts that are drawn, this equals case folding. */
function lowered(values: readonly Plain[], isFolded = false): Plain[] {
  return values.map((value) => isFolded && typeof value === "string" ? value.toLowerCase() : value);
}

function holds(entry: Seen, { path, sign, isFolded, anyOf, ...clause }: Clause): boolean {
  if (anyOf) return anyOf.some((all) => all.every((one) => holds(entry, one)));
  const operands = lowered(clause.operands, isFolded);
  const [operand] = operands;
  const values = lowered(plainsOf(entry, path), isFolded);
  const signs = values.filter((value) => typeof value === typeof operand)
    .map((value) => compare(value, operand));
  const answers: Record<string, boolean> = {
    "there": found(entry, path).length > 0,
    "absent": found(entry, path).length === 0,
    "=": signs.includes(0),
    "!=": !signs.includes(0),
    "<": signs.some((sign) => sign < 0),
    "<=": signs.some((sign) => sign <= 0),
    ">": signs.some((sign) => sign > 0),
    ">=": signs.some((sign) => sign >= 0),
    "^=": values.some((value) => typeof value === "string" && value.startsWith(`${operand}`)),
    "*=": values.some((value) => typeof value === "string" && value.includes(`${operand}`)),
    ":": values.some((value) => operands.includes(value)),
  };
  return answers[sign];
}

/** Returns all matches, in order. */
export function matchesOf<Entry extends Seen>(entries: readonly Entry[], asked: Asked): Entry[] {
  const matches = entries.filter((entry) => asked.where.every((one) => holds(entry, one)))
    .sort((left, right) => compare(left.key, right.key));
  // The sort is stable: the last field goes first.
  return asked.order.reduceRight((sorted, { path, isFalling, isFolded }) => {
    const way = (left: Plain, right: Plain) => (isFalling ? -1 : 1) * compare(left, right);
    const firsts = sorted.map((entry) => ({
      entry,
      first: lowered(plainsOf(entry, path), isFolded).sort(way)[0],
    }));
    return [
      ...firsts.filter(({ first }) => first !== undefined).sort((a, b) => way(a.first, b.first)),
      ...firsts.filter(({ first }) => first === undefined),
    ].map(({ entry }) => entry);
  }, matches);
}

/** Returns the groups of some entries. */
export function groupsOf(entries: readonly Seen[], path: Path): object[] {
  const lists = entries.map((entry) => plainsOf(entry, path));
  const groups = [...new Set(lists.flat())].sort(compare)
    .map((value) => ({ value, count: lists.filter((list) => list.includes(value)).length }));
  const count = lists.filter(({ length }) => length === 0).length;
  return count === 0 ? groups : [...groups, { value: null, count }];
}

/** Returns some fields of an item; undefined if it has none of them. */
export function selected(item: unknown, paths: readonly (readonly string[])[]): unknown {
  if (paths.some(({ length }) => length === 0)) return item;
  if (Array.isArray(item)) {
    const parts = item.map((one) => selected(one, paths)).filter((part) => part !== undefined);
    return parts.length > 0 ? parts : undefined;
  }
  const parts = Object.entries(isObject(item) ? item : {}).map(([name, value]) => {
    const rests = paths.filter(([first]) => first === name).map((path) => path.slice(1));
    return [name, selected(value, rests)];
  }).filter(([, part]) => part !== undefined);
  return parts.length > 0 ? Object.fromEntries(parts) : undefined;
}
