/**
 * Some fields of a JSON object, as another one.
 *
 * The fields are cut out of the text. To print what was parsed would round long numbers, and fail on a value that
 * nests deeply.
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
import { jsonDepthMax } from "../documents/v8_values.ts";

/** Wanted names; true for a field that is wanted whole. */
type Wanted = Map<string, Wanted | true>;

/** Returns a function that leaves only some fields of a valid JSON object. */
export function selector(paths: readonly (readonly string[])[]): (json: string) => Steps<string> {
  const all: Wanted = new Map();
  for (const path of paths) {
    let wanted: Wanted | true = all;
    for (const [place, name] of path.entries()) {
      if (wanted === true) break;
      const inner: Wanted | true = place === path.length - 1 || (wanted.get(name) ?? new Map());
      wanted.set(name, inner);
      wanted = inner;
    }
  }
  return (json) => cutObject(json, all);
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
  *cut(wanted: Wanted | true | undefined, depth: number): Steps<string | undefined> {
    const first = this.#peek();
    if (typeof wanted !== "object" || depth > jsonDepthMax || (first !== "{" && first !== "[")) {
      const whole = this.#pass();
      return wanted === true ? whole : undefined;
    }
    const parts = new Map<string | number, string>();
    for (this.#at++; this.#peek() !== "}" && this.#peek() !== "]";) {
      const name = first === "{" ? this.#pass() : undefined;
      const place: string | number = name === undefined ? parts.size : jsonName(name);
      if (this.#peek() === ":") this.#at++;
      const part = yield* this.cut(
        typeof place === "string" ? wanted.get(place) : wanted,
        depth + 1,
      );
      // Of a name that comes twice, the last one counts.
      if (part === undefined) parts.delete(place);
      else parts.set(place, name === undefined ? part : `${name}:${part}`);
      if (this.#peek() === ",") this.#at++;
      if (this.#meter.isDue()) yield;
    }
    const last = this.#json[this.#at++];
    return parts.size === 0 ? undefined : first + [...parts.values()].join(",") + last;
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
