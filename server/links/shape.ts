/**
 * Shapes of JSON. Each returns a value with nothing else in it than it names, or throws `MalformedBytesError`.
 *
 * @module
 */
import { MalformedBytesError } from "../../storage/env/mod.ts";
import { keySizeBytesMax } from "../../storage/mod.ts";
import type { KeyRange } from "../../sharding/shard/model/key_codec.ts";
import type { Seen } from "../../sharding/shard/conflicts/write.ts";
import type { Knowledge } from "./knowledge.ts";

/** Checks a value, and gives it its type. */
export type Shape<Value> = (value: unknown) => Value;

/** Above all versions and ranks. Twice as much is still a safe integer. */
export const versionEnd = 2 ** 52;

/** Refuses what is not sound. */
export function need(isSound: boolean, what: string): asserts isSound {
  if (!isSound) throw new MalformedBytesError(`it has ${what}`);
}

export const whole = (min: number, max: number): Shape<number> => (value) => {
  need(
    Number.isInteger(value) && Number(value) >= min && Number(value) <= max,
    "an invalid number",
  );
  return Number(value);
};

/** One character a byte. */
export const text = (lengthMax: number): Shape<string> => (value) => {
  need(typeof value === "string" && value.length <= lengthMax, "an invalid string");
  need(!/[\u0100-\uffff]/.test(value), "an invalid character");
  return value;
};

export const oneOf = <const Value>(...all: Value[]): Shape<Value> => (value) => {
  need(all.includes(value as Value), "an unknown enum value");
  return value as Value;
};

export const maybe = <Value>(shape: Shape<Value>): Shape<Value | undefined> => (value) =>
  value === undefined ? undefined : shape(value);

export const list =
  <Value>(shape: Shape<Value>, countMax: number): Shape<readonly Value[]> => (value) => {
    need(Array.isArray(value) && value.length <= countMax, "an invalid list");
    return value.map((one) => shape(one));
  };

/** Fields that it does not name are left out, so later versions may add some. */
export function object<Value>(
  shapes: { readonly [Name in keyof Value]-?: Shape<Value[Name]> },
): Shape<Value> {
  const all = Object.entries<Shape<unknown>>(shapes);
  return (value) => {
    need(typeof value === "object" && value !== null, "a missing field");
    const given = value as Record<string, unknown>;
    return Object.fromEntries(all.map(([name, shape]) => [name, shape(given[name])])) as Value;
  };
}

export const flag: Shape<boolean> = oneOf(true, false);
export const count: Shape<number> = whole(0, versionEnd);
export const identity: Shape<number> = whole(0, 2 ** 48);
export const offset: Shape<number> = whole(-versionEnd / 2, versionEnd / 2);
export const key: Shape<string> = text(keySizeBytesMax);

/** As the API takes it: else no operator could name the link. */
export const name: Shape<string> = (value) => {
  need(/^[A-Za-z0-9][\w.-]*$/.test(text(63)(value)), "an invalid name");
  return String(value);
};

/** They do not overlap. */
export const prefixes: Shape<readonly string[]> = (value) => {
  const all = list(text(256), 64)(value);
  const isApart = all.every((one, at) =>
    at === 0 || (all[at - 1] < one && !one.startsWith(all[at - 1]))
  );
  need(all.length > 0 && isApart, "prefixes that overlap");
  return all;
};

export const seen: Shape<Seen> = (value) =>
  new Map(list(list(count, 2), 1_024)(value).map(([one, upTo]) => [identity(one), count(upTo)]));

/** In order, and apart. */
export const ranges =
  <Range extends KeyRange>(shape: Shape<Range>): Shape<readonly Range[]> => (value) => {
    const all = list(shape, 2_048)(value);
    for (const [at, { start = "", end }] of all.entries()) {
      const next = all.at(at + 1)?.start;
      const isSound = end === undefined ? next === undefined : start < end && end <= (next ?? end);
      need(isSound, "ranges out of order");
    }
    return all;
  };

export const knowledge: Shape<Knowledge> = ranges(object({ start: key, end: maybe(key), seen }));

/** Returns the JSON of a value. A map becomes a list of pairs. */
export function jsonOf(value: unknown): string {
  return JSON.stringify(value, (_name, one) => one instanceof Map ? [...one] : one);
}

/** Returns the value of JSON in UTF-8. @throws {MalformedBytesError} */
export function parsed<Value>(bytes: Uint8Array, shape: Shape<Value>): Value {
  try {
    return shape(JSON.parse(new TextDecoder().decode(bytes)));
  } catch (error) {
    need(!(error instanceof SyntaxError), "invalid JSON");
    throw error;
  }
}
