/**
 * Some fields of a JSON object, as another one.
 *
 * The fields are cut out of the text. To print what was parsed would round long numbers, and fail on a value that
 * nests deeply. An element that is selected by position keeps it: the omitted elements before it become null.
 *
 * @module
 */
import {
  jsonName,
  JsonScanner,
  jsonSpaceEnd,
  StepMeter,
  type Steps,
} from "../../../storage/env/mod.ts";
import type { ValuePath } from "../documents/positions.ts";
import { jsonDepthMax } from "../documents/v8_values.ts";

/** Returns a function that leaves only some fields of a valid JSON object. */
export function selector(paths: readonly ValuePath[]): (json: string) => Steps<string> {
  const all = new Wanted(paths);
  return (json) => cutObject(json, all);
}

/** The wanted parts of a value. Those of its members and elements are derived when they are first needed. */
class Wanted {
  readonly isWhole: boolean;
  readonly #paths: readonly ValuePath[];
  readonly #positions = new Set<number>();
  readonly #members = new Map<string, Wanted | ValuePath[]>();
  readonly #elements = new Map<number, Wanted>();

  constructor(paths: readonly ValuePath[]) {
    this.#paths = [...new Map(paths.map((path) => [JSON.stringify(path), path])).values()];
    this.isWhole = paths.some(({ length }) => length === 0);
    for (const [first, ...rest] of this.isWhole ? [] : this.#paths) {
      if (typeof first === "number") this.#positions.add(first);
      const others = this.#members.get(`${first}`);
      if (Array.isArray(others)) others.push(rest);
      else this.#members.set(`${first}`, [rest]);
    }
  }

  member(name: string): Wanted | undefined {
    const known = this.#members.get(name);
    if (!Array.isArray(known)) return known;
    const wanted = new Wanted(known);
    this.#members.set(name, wanted);
    return wanted;
  }

  hasPosition(index: number): boolean {
    return this.#positions.has(index);
  }

  /** Every element is searched for the names, which include the numbers. */
  element(index: number): Wanted {
    if (this.#positions.size === 0) return this;
    const position = this.hasPosition(index) ? index : -1;
    return this.#elements.getOrInsertComputed(position, () =>
      new Wanted(
        this.#paths.flatMap(([first, ...rest]) =>
          first === position ? [[`${first}`, ...rest], rest] : [[`${first}`, ...rest]]
        ),
      ));
  }
}

function* cutObject(json: string, wanted: Wanted): Steps<string> {
  return (yield* new JsonCutter(json).cut(wanted, 0)) ?? "{}";
}

/** Reads valid JSON once, from its start. */
class JsonCutter {
  readonly #json: string;
  readonly #meter = new StepMeter();
  readonly #scanner = new JsonScanner();
  #at = 0;

  constructor(json: string) {
    this.#json = json;
  }

  /** Passes the next value. Returns the wanted parts of it; undefined if it has none. */
  *cut(wanted: Wanted | undefined, depth: number): Steps<string | undefined> {
    const first = this.#peek();
    if (
      wanted === undefined || wanted.isWhole || depth > jsonDepthMax ||
      (first !== "{" && first !== "[")
    ) {
      const whole = this.#pass();
      return wanted?.isWhole ? whole : undefined;
    }
    const parts = new Map<string | number, string>();
    let lastPosition = -1;
    this.#at++;
    for (let index = 0; this.#peek() !== "}" && this.#peek() !== "]"; index++) {
      const name = first === "{" ? this.#pass() : undefined;
      const place: string | number = name === undefined ? index : jsonName(name);
      if (this.#peek() === ":") this.#at++;
      const part = yield* this.cut(
        typeof place === "string" ? wanted.member(place) : wanted.element(index),
        depth + 1,
      );
      // Of a name that comes twice, the last one counts.
      if (part === undefined) parts.delete(place);
      else parts.set(place, name === undefined ? part : `${name}:${part}`);
      if (part !== undefined && name === undefined && wanted.hasPosition(index)) {
        lastPosition = index;
      }
      if (this.#peek() === ",") this.#at++;
      if (this.#meter.isDue()) yield;
    }
    const last = this.#json[this.#at++];
    if (parts.size === 0) return undefined;
    const padded: string[] = [];
    for (let index = 0; index <= lastPosition; index++) {
      padded.push(parts.get(index) ?? "null");
      parts.delete(index);
    }
    return first + [...padded, ...parts.values()].join(",") + last;
  }

  #peek(): string {
    return this.#json[this.#at = jsonSpaceEnd(this.#json, this.#at)];
  }

  /** Passes the next value, and returns its text. */
  #pass(): string {
    const start = this.#at;
    return this.#json.slice(start, this.#at = this.#scanner.scan(this.#json, start));
  }
}
