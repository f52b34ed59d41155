/**
 * Fields of request bodies and queries.
 *
 * One description of a field reads its value, tells a client what the value must be, and stands in
 * the OpenAPI document.
 *
 * @example
 * ```ts ignore
 * const removeFields = { name: required(memberName), force: boolean };
 * const { name, force = false } = readFields(removeFields, { name: "node2" });
 * ```
 *
 * @module
 */
import { ignoring } from "../../storage/env/mod.ts";
import { parseBoolean } from "./booleans.ts";
import {
  durationHint,
  durationText,
  keepHint,
  keepText,
  parseDurationMs,
  parseKeepMs,
} from "./durations.ts";
import { RequestError } from "./errors.ts";
import { ttlMsMax, ttlMsMin } from "./limits.ts";
import { momentHint, parseVersionstamp } from "./times.ts";
import { percentDecode } from "./url.ts";
import { isCommitTimeText, type TimeSource, versionOfMoment } from "./wall_times.ts";

/** A JSON Schema, as OpenAPI 3.1 uses it. */
export type JsonSchema = Readonly<Record<string, unknown>>;

/** Description of a field. */
export interface Field<Value = unknown> {
  /** End of the sentence "it must be …". */
  readonly rule: string;
  readonly schema: JsonSchema;
  /** Limit that the rule names, as a number for programs. */
  readonly limit?: number;
  /** Returns the limit for a value that breaks another one than `limit`. */
  otherLimitOf?(given: unknown): number | undefined;
  /** Returns the end of the error message for ambiguous text, or "". */
  hintOf?(given: string): string;
  readonly isRequired?: true;
  /** Set if null stands for an omitted field. */
  readonly isNullOmitted?: true;
  /** Set for a parameter that may come several times. `parse` gets the list of all. */
  readonly isRepeated?: true;
  /** Returns the value; `undefined` if it breaks the rule. @param times Translates wall times. */
  parse(given: unknown, times?: TimeSource): Value | undefined;
}

/** Fields by name. */
export type Fields = Readonly<Record<string, Field>>;

type RequiredNames<Shape extends Fields> = {
  [Name in keyof Shape]: Shape[Name] extends { readonly isRequired: true } ? Name : never;
}[keyof Shape];
type ValueOf<Described> = Described extends Field<infer Value> ? Value : never;

/** Values of fields. */
export type ValuesOf<Shape extends Fields> =
  & { readonly [Name in RequiredNames<Shape>]: ValueOf<Shape[Name]> }
  & { readonly [Name in Exclude<keyof Shape, RequiredNames<Shape>>]?: ValueOf<Shape[Name]> };

/** Place of a value in a request. Problem bodies contain it as it is. */
export type Place =
  /** Path in the body, such as `mutations[3].key`. */
  | { readonly field: string }
  | { readonly parameter: string }
  | { readonly header: string };

/** An error quotes no more of a name, and looks for no hint in a longer text. */
const quotedLengthMax = 256;

/** Returns the error for a value that cannot be read. */
export function unreadable(place: Place, reason: string): RequestError {
  const [[kind, given]] = Object.entries(place);
  // An unknown field's name can be as large as the body.
  const name = given.length > quotedLengthMax ? `${given.slice(0, quotedLengthMax)}...` : given;
  return new RequestError("invalid_request", `Cannot read ${name}: ${reason}`, {
    ...place,
    [kind]: name,
  });
}

/** Returns the error for a value that breaks the rule of its field. */
export function ruleBroken(place: Place, field: Field, given?: unknown): RequestError {
  const isScalar = typeof given === "string" || typeof given === "number";
  const hasHint = isScalar && String(given).length <= quotedLengthMax;
  const nullHint = given === null && !field.isRequired ? ", or be omitted instead of null" : "";
  const rule = field.rule + (hasHint ? field.hintOf?.(String(given)) ?? "" : nullHint);
  const limit = field.otherLimitOf?.(given) ?? field.limit;
  const [name] = Object.values(place);
  const details = limit === undefined ? place : { ...place, limit };
  return new RequestError("invalid_request", `Cannot read ${name}: it must be ${rule}`, details);
}

/**
 * Reads an object of a body.
 *
 * @param where Path of the object; empty for the body itself.
 * @throws {RequestError} `invalid_request` if a field is unknown, missing or breaks its rule.
 */
export function readFields<Shape extends Fields>(
  shape: Shape,
  object: unknown,
  where = "",
): ValuesOf<Shape> {
  if (
    typeof object !== "object" || object === null || Array.isArray(object) ||
    object instanceof Uint8Array
  ) throw unreadable({ field: where === "" ? "the body" : where }, "it must be an object");
  const placeOf = (name: string) => ({ field: where === "" ? name : `${where}.${name}` });
  const values: Record<string, unknown> = {};
  for (const name in object) {
    if (!Object.hasOwn(shape, name)) {
      throw unreadable(placeOf(name), `there is no such field${spellingHint(shape, name)}`);
    }
    const given = (object as Record<string, unknown>)[name];
    const value = shape[name].parse(given);
    if (value !== undefined) values[name] = value;
    else if (given !== null || !shape[name].isNullOmitted) {
      throw ruleBroken(placeOf(name), shape[name], given);
    }
  }
  for (const name in shape) {
    if (shape[name].isRequired && !(name in values)) {
      throw unreadable(placeOf(name), "it is missing");
    }
  }
  return values as ValuesOf<Shape>;
}

/**
 * Reads a query. Names and values are percent-decoded to
 * bytes, one character a byte.
 *
 * @throws {RequestError} `invalid_request` if a parameter is unknown, missing, given twice or breaks its rule.
 */
export function readQuery<Shape extends Fields>(
  shape: Shape,
  query: string,
  { times, isWrite }: { readonly times?: TimeSource; readonly isWrite?: boolean } = {},
): ValuesOf<Shape> {
  const values: Record<string, unknown> = {};
  let repeated: Record<string, string[]> | undefined;
  for (const part of query.split("&")) {
    if (part === "") continue;
    const mark = part.indexOf("=");
    const name = percentDecode(mark < 0 ? part : part.slice(0, mark), "the name of a parameter");
    const place = { parameter: name };
    if (!Object.hasOwn(shape, name)) {
      throw unreadable(place, `there is no such parameter${spellingHint(shape, name)}`);
    }
    const { isRepeated } = shape[name];
    if (!isRepeated && Object.hasOwn(values, name)) throw unreadable(place, "it is given twice");
    const given = mark < 0 ? "" : percentDecode(part.slice(mark + 1), name);
    // An empty variable, as in `force=$FORCE`, must not turn an option on.
    if (isWrite && mark >= 0 && given === "" && shape[name].schema.type === "boolean") {
      throw ruleBroken(place, shape[name]);
    }
    const all = isRepeated ? ((repeated ??= {})[name] ??= []) : undefined;
    all?.push(given);
    const value = shape[name].parse(all ?? given, times);
    if (value === undefined) throw ruleBroken(place, shape[name], given);
    values[name] = value;
  }
  for (const name in shape) {
    if (shape[name].isRequired && !(name in values)) {
      throw unreadable({ parameter: name }, "it is missing");
    }
  }
  return values as ValuesOf<Shape>;
}

/** Suggests the name that differs only in case, separators or brackets, as `job_id` does from `jobId`. */
function spellingHint(shape: Fields, given: string): string {
  if (given.length > quotedLengthMax) return "";
  const lettersOf = (name: string): string => name.replaceAll(/[-_ ]|\[\d*\]$/g, "").toLowerCase();
  const letters = lettersOf(given);
  const meant = Object.keys(shape).find((name) => lettersOf(name) === letters);
  return meant === undefined ? "" : `; did you mean ${meant}?`;
}

/** Refuses fields that an operation has no use for. @throws {RequestError} `invalid_request`. */
export function refuseFields(
  values: Readonly<Record<string, unknown>>,
  where: string,
  names: readonly string[],
): void {
  for (const name of names) {
    if (values[name] === undefined || values[name] === null) continue;
    throw unreadable({ field: `${where}.${name}` }, `${values.op} has no such field`);
  }
}

/** Returns the schema of an object with these fields and no others. */
export function schemaOf(fields: Fields): JsonSchema {
  const entries = Object.entries(fields);
  const required = entries.filter(([, { isRequired }]) => isRequired).map(([name]) => name);
  return {
    type: "object",
    properties: Object.fromEntries(entries.map(([name, field]) => [name, describedSchema(field)])),
    ...(required.length === 0 ? {} : { required }),
    additionalProperties: false,
  };
}

/** Returns the schema of a field with its rule as the description. */
export function describedSchema({ rule, schema }: Field): JsonSchema {
  return { ...schema, description: rule };
}

/** Returns the field as one that must be given. */
export function required<Value>(field: Field<Value>): Field<Value> & { readonly isRequired: true } {
  return { ...field, isRequired: true };
}

/**
 * Returns fields that count as omitted if they are null, which is how Go and Java encode unset ones. A field that has
 * a meaning for null keeps it.
 *
 * Conditions and administrative options must not be among them: an unset variable would remove a safeguard.
 */
export function omittedIfNull<Shape extends Fields>(shape: Shape): Shape {
  return Object.fromEntries(
    Object.entries(shape).map(([name, field]) => [name, { ...field, isNullOmitted: true }]),
  ) as unknown as Shape;
}

/** Returns a field whose value is text that `parse` reads. */
export function textField<Value>(
  rule: string,
  parse: (text: string, times?: TimeSource) => Value | undefined,
  schema: JsonSchema = {},
): Field<Value> {
  return {
    rule,
    schema: { type: "string", ...schema },
    parse: (given, times) => typeof given === "string" ? parse(given, times) : undefined,
  };
}

/** Any text. */
export const text: Field<string> = textField("text", (given) => given);

/** Text that names something, so that an empty one is a mistake. */
export const nonEmptyText: Field<string> = textField(
  "text that is not empty",
  (given) => given || undefined,
);

/** True or false in a body. */
export const boolean: Field<boolean> = {
  rule: "true or false",
  schema: { type: "boolean" },
  parse: (given) => typeof given === "boolean" ? given : undefined,
};

/** True or false in a query; a name without a value is true. */
export const flag: Field<boolean> = textField(
  "true or false",
  (given) => given === "" || parseBoolean(given),
  { type: "boolean" },
);

/** Returns a field for a whole number in a body. */
export function integer(smallest: number, largest: number): Field<number> {
  return {
    rule: `an integer from ${smallest} to ${largest}`,
    schema: { type: "integer", minimum: smallest, maximum: largest },
    limit: largest,
    parse: (given) =>
      Number.isInteger(given) && Number(given) >= smallest && Number(given) <= largest
        ? Number(given)
        : undefined,
  };
}

/** Returns a field for a whole number in a query. */
export function integerText(smallest: number, largest: number): Field<number> {
  const number = integer(smallest, largest);
  return {
    ...number,
    parse: (given) => /^\d{1,15}$/.test(String(given)) ? number.parse(Number(given)) : undefined,
  };
}

/** Returns a field for one of some words. */
export function word<Word extends string>(...words: readonly Word[]): Field<Word> {
  const rule = [words.slice(0, -1).join(", "), words.at(-1)].filter(Boolean).join(" or ");
  return textField(rule, (given) => words.find((known) => known === given), {
    enum: words,
  });
}

/** Returns a field for a duration, which it reads as milliseconds. Every duration but 0 needs a unit. */
export function duration(smallestMs = 0, largestMs = Infinity): Field<number> {
  return {
    rule: `a duration such as 30s${boundsText([smallestMs, largestMs], durationText)}`,
    schema: { type: "string" },
    hintOf: durationHint,
    parse: (given) =>
      typeof given === "string" || given === 0
        ? within(parseDurationMs(String(given)), smallestMs, largestMs)
        : undefined,
  };
}

/** Returns a field for how long data is kept, in milliseconds. It refuses `m`, which may mean months. */
export function keepDuration(smallestMs = 0, largestMs = Infinity): Field<number> {
  const rule = `a duration such as 30d${boundsText([smallestMs, largestMs], keepText)}`;
  const parse = (given: string) => within(parseKeepMs(given), smallestMs, largestMs);
  return { ...textField(rule, parse), hintOf: keepHint };
}

function boundsText(
  [smallestMs, largestMs]: readonly [number, number],
  print: (durationMs: number) => string,
): string {
  return largestMs === Infinity ? "" : `, from ${print(smallestMs)} to ${print(largestMs)}`;
}

function within(value: number | undefined, smallest: number, largest: number): number | undefined {
  return value !== undefined && value >= smallest && value <= largest ? value : undefined;
}

const ttlMs = duration(ttlMsMin, ttlMsMax);

/** Time that a value has to live, in microseconds. */
export const ttl: Field<number> = {
  ...ttlMs,
  parse: (given) => {
    const durationMs = ttlMs.parse(given);
    return durationMs === undefined ? undefined : durationMs * 1_000;
  },
};

/** A version, given by its versionstamp or as a time. */
export const moment: Field<number> = {
  ...textField(
    "a versionstamp, an RFC 3339 time, a Unix time, or an age such as 10m",
    versionOfMoment,
  ),
  hintOf: momentHint,
};

/** A versionstamp or a time that is not translated yet, because it refers to an archive or comes in a body. */
export const givenMoment: Field<{
  readonly text: string;
  readonly micros: number;
  readonly isTime: boolean;
  /** Set for a time that may have been copied from a response. */
  readonly mayBeCommitTime: boolean;
}> = {
  ...moment,
  parse(given) {
    const micros = moment.parse(given);
    const text = String(given).trim();
    return micros === undefined ? undefined : {
      text,
      micros,
      isTime: parseVersionstamp(text) === undefined,
      mayBeCommitTime: isCommitTimeText(text, micros),
    };
  },
};

/** Bytes in standard base64, padded. */
export const base64: Field<Uint8Array> = textField("base64", (given) => {
  return ignoring(Error, () => Uint8Array.fromBase64(given, { lastChunkHandling: "strict" }));
}, { contentEncoding: "base64" });

/** Returns a field for a list, whose items its reader checks. */
export function list(items: JsonSchema, countMax: number): Field<readonly unknown[]> {
  return {
    rule: `a list of at most ${countMax} items`,
    schema: { type: "array", items, maxItems: countMax },
    limit: countMax,
    parse: (given) => Array.isArray(given) && given.length <= countMax ? given : undefined,
  };
}

/** Returns a field for a parameter that may come several times. @param what Its texts, in the plural. */
export function repeatedText(what: string, countMax: number): Field<readonly string[]> {
  const texts = list({ type: "string" }, countMax) as Field<readonly string[]>;
  return { ...texts, rule: `at most ${countMax} ${what}`, isRepeated: true };
}
