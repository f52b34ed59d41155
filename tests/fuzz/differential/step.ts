/**
 * A request in a form that any setup can replay. Its strings can contain placeholders:
 *
 * | Placeholder     | Stands for                                               |
 * | --------------- | -------------------------------------------------------- |
 * | `«ns»`          | The prefix of all keys in this run of the sequence       |
 * | `«7.body.id»`   | That part of the same setup's response to step 7         |
 * | `«x100»`        | 100 times the letter x                                   |
 * | `«i»`           | The position in a {@linkcode Repetition}                 |
 *
 * Fields named `…Base64` hold Latin-1 text, and are encoded when they are sent.
 *
 * @module
 */
import { packMessage } from "../../../server/formats/message_pack.ts";

/** A JSON object. */
export type Fields = Record<string, unknown>;

/** One request of a sequence. */
export interface Step {
  /** Stays the same when other steps are removed. */
  readonly id: number;
  readonly operation: string;
  readonly method: string;
  readonly path: string;
  readonly query?: Fields;
  readonly headers?: Fields;
  readonly body?: unknown;
  /** The declared inputs that it uses, as `inputsOf` names them. */
  readonly inputs?: readonly string[];
}

/** A long array, which cycles through a few items. */
export interface Repetition {
  readonly cycle: readonly unknown[];
  readonly length: number;
}

/** A decoded response. The body of a stream is an array. */
export interface Reply {
  readonly status: number;
  readonly headers: Readonly<Record<string, string>>;
  readonly body: unknown;
}

/** What placeholders refer to. */
export interface Bindings {
  readonly namespace: string;
  readonly replies: ReadonlyMap<number, Reply>;
}

/** The length of every namespace, which keys at the size limit depend on. */
export const namespaceLength = 14;

/** Returns whether a value is an object or an array. */
export function isComposite(value: unknown): value is Fields {
  return typeof value === "object" && value !== null;
}

/** Returns the part of a value at a dotted path. */
export function partAt(value: unknown, path: string): unknown {
  return path.split(".").reduce((part, name) => isComposite(part) ? part[name] : undefined, value);
}

/** Yields every object and array in a value, with its dotted path. */
export function* compositesIn(value: unknown, path: string): Generator<[Fields, string]> {
  if (!isComposite(value)) return;
  yield [value, path];
  for (const [name, part] of Object.entries(value)) yield* compositesIn(part, `${path}.${name}`);
}

/** Returns the request of a step. */
export function requestOf(
  step: Step,
  bindings: Bindings,
): { target: string; method: string; headers: Headers; body?: BodyInit } {
  const text = (value: unknown): string => String(bound(value, bindings));
  const path = text(step.path).split("/").map(encodeURIComponent).join("/");
  const query = Object.entries(step.query ?? {}).flatMap(([name, value]) =>
    [bound(value, bindings)].flat().map((one) => `${name}=${encodeURIComponent(String(one))}`)
  );
  const headers = new Headers({ "Accept-Encoding": "identity", "Ankylo-Timeout": "2m" });
  for (const [name, value] of Object.entries(step.headers ?? {})) headers.set(name, text(value));
  const target = query.length === 0 ? path : `${path}?${query.join("&")}`;
  const request = { target, method: step.method, headers };
  if (step.body === undefined) return request;
  const [body, type] = [bound(step.body, bindings), headers.get("Content-Type") ?? ""];
  if (type.endsWith("msgpack")) return { ...request, body: packMessage(body) };
  const isText = typeof body === "string" && !type.endsWith("json");
  return { ...request, body: isText ? body : JSON.stringify(body) };
}

/** Describes a step on one line. */
export function stepText({ id, method, path, query = {}, headers = {}, body }: Step): string {
  const parts = [query, headers].filter((part) => Object.keys(part).length > 0);
  return `${id}: ${method} ${path} ${[...parts, body].map((one) => JSON.stringify(one)).join(" ")}`;
}

function bound(value: unknown, bindings: Bindings, position = 0): unknown {
  if (typeof value === "string") {
    return value.replaceAll(/«(\w+)\.?(.*?)»/g, (_, name: string, path: string) => {
      if (name === "ns") return bindings.namespace;
      if (name === "i") return String(position).padStart(5, "0");
      if (name[0] === "x") return "x".repeat(Number(name.slice(1)));
      return String(partAt(bindings.replies.get(Number(name)), path));
    });
  }
  if (Array.isArray(value)) return value.map((item) => bound(item, bindings, position));
  if (!isComposite(value)) return value;
  if ("cycle" in value) {
    const { cycle, length } = value as unknown as Repetition;
    return Array.from({ length }, (_, at) => bound(cycle[at % cycle.length], bindings, at));
  }
  return Object.fromEntries(
    Object.entries(value).map(([name, field]) => {
      const part = bound(field, bindings, position);
      return [name, name.endsWith("Base64") && typeof part === "string" ? btoa(part) : part];
    }),
  );
}
