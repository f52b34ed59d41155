/**
 * The shape of a request: the pattern of its keys, and its query without values.
 *
 * It comes from the URL where possible, so that a request has one even if it was refused or forwarded.
 *
 * @module
 */
import { ignoring, latin1Bytes } from "../../../storage/env/mod.ts";
import type { Touched } from "../access/audit_notes.ts";
import type { Exchange, ServedRoute } from "../exchange/exchange.ts";
import type { RouteDescription } from "../exchange/route.ts";
import {
  comparedText,
  footprint,
  isOfField,
  type KeyRange,
  parseCondition,
  type QueryCondition,
  QuerySyntaxError,
} from "../../node/mod.ts";
import { patternOfKey, prefixOfRange } from "../../telemetry/key_patterns.ts";
import { parseBoolean } from "../../formats/booleans.ts";
import { RequestError } from "../../formats/errors.ts";
import { percentDecode } from "../../formats/url.ts";

/** Both parts have one character per byte, and may be empty. */
export interface Shape {
  readonly pattern: string;
  readonly detail: string;
}

const detailLengthMax = 200;
const keyCountMax = 16;
const patternCountMax = 3;
const fieldParameters = ["order", "group", "sum", "avg", "min", "max", "index"] as const;
const flagParameters = ["count_only", "explain"] as const;
/** The field and the operator of a condition, or all of a test for presence. */
const conditionStart = /^!?(?:"(?:[^"\\]|\\.)*"|[\w$@\u0080-\uffff./-])+(?:([!<>^*]=|[=<>:])|$)/;
const decoder = new TextDecoder();

export function shapeOf(route: ServedRoute, exchange: Exchange): Shape {
  const { path, query, touched } = exchange;
  const open = route.path.indexOf("{");
  if (route.path.startsWith("{key}", open)) {
    return { pattern: patternOfKey(decoded(path.slice(open))), detail: "" };
  }
  if (route.path.startsWith("{queue}", open)) {
    // A verb or an ID after the queue's name becomes the `*`.
    const end = route.path.endsWith("{queue}") ? "/" : "";
    return { pattern: patternOfKey(decoded(path.slice(open)) + end), detail: "" };
  }
  if (route.path === "/v1/kv" || /(?:^|&)(?:prefix|key|start)=/.test(query)) {
    return shapeOfQuery(exchange);
  }
  const accessed = touched === undefined ? [] : accessedBy(touched).slice(0, keyCountMax);
  const patterns = accessed.map((one) =>
    patternOfKey(typeof one === "string" ? one : prefixOfRange(one))
  );
  return {
    pattern: [...new Set(patterns)].sort().slice(0, patternCountMax).join(", "),
    detail: accessed.some((one) => typeof one !== "string") ? "range" : "",
  };
}

/** Returns a shape as people read it, such as `order/* where state=?`. */
export function shapeText({ pattern, detail }: Shape): string {
  return decoder.decode(latin1Bytes(pattern && detail ? `${pattern} ${detail}` : pattern + detail));
}

/** Returns the readable shape of a request that the pipeline serves. */
export function shapeTextOf(exchange: Exchange): string {
  const { route } = exchange;
  return exchange.shapeText ?? (route === undefined ? "" : shapeText(shapeOf(route, exchange)));
}

/** Returns the shape for diagnostic logs. Keys are a `*`, because any segment may be a secret or a person's name. */
export function loggedShape(route: RouteDescription, exchange: Exchange): string {
  const { pattern, detail } = shapeOf(route, exchange);
  return shapeText({ pattern: pattern && "*", detail });
}

/** Returns a condition with `?` in place of its operands. */
function conditionShape(condition: string): string {
  if (/^(?:!?nocase)?\(/.test(condition)) {
    return ignoring(QuerySyntaxError, () => parsedShape(parseCondition(condition))) ?? "?";
  }
  const [start = "", operator] = conditionStart.exec(condition) ?? [];
  return start + (start === "" || operator !== undefined ? "?" : "");
}

function parsedShape(condition: QueryCondition): string {
  if (!isOfField(condition)) {
    return `(${condition.anyOf.map((all) => all.map(parsedShape).join(" and ")).join(" or ")})`;
  }
  const { operator, operands, isNegated } = condition;
  const [not, field] = [isNegated ? "!" : "", comparedText(condition)];
  if (operator === "there") return not + field;
  return `${field}${not}${operands.length > 1 ? ":" : operator}?`;
}

function shapeOfQuery({ query, cursor }: Exchange): Shape {
  const given = new Map([["order", cursor?.query?.order], ["index", cursor?.query?.index]]);
  const conditions = [...cursor?.query?.where ?? []];
  for (const part of query.split("&")) {
    const [name] = part.split("=", 1);
    const value = decoded(part.slice(name.length + 1));
    if (name === "where") conditions.push(value);
    else given.set(name, value);
  }
  const where = [...new Set(conditions.map((condition) => conditionShape(condition)))].sort();
  const detail = [
    ...where.length === 0 ? [] : [`where ${where.join(" and ")}`],
    ...fieldParameters.filter((name) => given.get(name))
      .map((name) => `${name} ${given.get(name)}`),
    ...flagParameters.filter((name) => given.has(name) && parseBoolean(given.get(name) || "true")),
  ].join(" ");
  const prefix = given.get("prefix") ?? given.get("key") ??
    prefixOfRange(cursor?.range ?? { start: given.get("start"), end: given.get("end") });
  return {
    pattern: patternOfKey(prefix),
    detail: detail.length > detailLengthMax ? `${detail.slice(0, detailLengthMax)}...` : detail,
  };
}

function accessedBy(touched: Touched): readonly (string | KeyRange)[] {
  if (Array.isArray(touched)) return touched;
  if ("asked" in touched) return touched.asked.flatMap((one) => "key" in one ? one.key ?? [] : []);
  if (!("kind" in touched)) return [touched as KeyRange];
  const { writes, reads, range } = footprint(touched);
  return range === undefined ? writes.concat(reads) : [range];
}

function decoded(text: string): string {
  return ignoring(RequestError, () => percentDecode(text, "the URL")) ?? "";
}
