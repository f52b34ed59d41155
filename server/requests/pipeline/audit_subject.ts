/**
 * The part of an audit line that tells what a request was about: keys, a range, the terms of an order.
 *
 * It takes only fields that are named here. So a new parameter with a value or a secret in it stays out.
 *
 * @module
 */
import { ignoring, parseUserJson } from "../../../storage/env/mod.ts";
import { footprint, type KeyRange } from "../../node/mod.ts";
import { withoutSecrets } from "../../config/values.ts";
import type { Exchange } from "../exchange/exchange.ts";
import type { RouteDescription } from "../exchange/route.ts";
import { keyDetails, keyText } from "../../formats/keys.ts";
import { parseDeliveryId } from "../../queues/formats/queue_item.ts";
import { percentDecode } from "../../formats/url.ts";
import { refusals, type Subject, type Touched } from "../access/audit_notes.ts";

const keyNames = ["key", "prefix", "start", "end"];
const termNames = new Set(
  ("name names to shard with at role zone peerAddress force shards dryRun replicas only " +
    "autoReplaceAfter splitSizeBytes splitWritesPerSecond prefixBase64 prefix prefixes fields " +
    "retention versions unique by keep drop dropBase64 policy report release type direction " +
    "bytes rights ttl requestsPerSecond keepOld made operation leaderLayout").split(" "),
);
/** They may be URLs, and are known to have no secret only once the order is taken. */
const urlNames = new Set(["from", "target", "url"]);
/** Of each list of keys, and of the terms of an order. */
const lengthMax = 16_384;
const plain = /^[ !#$&-[\]-~]{0,2048}$/;
/** JSON lets them stand, but they break lines or move text in a terminal. */
const unruly = /[\x7f-\x9f\u2028-\u202e\u2066-\u2069]/g;

/** Returns a value as JSON that cannot pass for anything else. */
export function json(value: unknown): string {
  if (typeof value === "string" && plain.test(value)) return `"${value}"`;
  if (value === null) return "null";
  return JSON.stringify(value).replace(
    unruly,
    (found) => `\\u${found.charCodeAt(0).toString(16).padStart(4, "0")}`,
  );
}

/** Returns a text as it stands between the quotes of {@linkcode json}. */
export function escaped(text: string): string {
  return plain.test(text) ? text : json(text).slice(1, -1);
}

/** Returns the subject of a request that has ended. */
export function subjectOf(
  route: RouteDescription,
  exchange: Exchange,
  { status, isOrder }: { readonly status: number; readonly isOrder: boolean },
): Subject {
  const { path, query, touched } = exchange;
  const [open, close] = [route.path.indexOf("{"), route.path.indexOf("}")];
  const name = route.path.slice(open + 1, close);
  const second = route.path.lastIndexOf("{");
  const end = second > close
    ? path.lastIndexOf(route.path.slice(close + 1, second))
    : path.length - route.path.length + close + 1;
  const given = open < 0 ? "" : path.slice(open, end);
  // Most requests: one look at the key.
  if (name === "key" && status < 400 && plain.test(given)) return { fields: `,"key":"${given}"` };
  const keys: Record<string, string> = {};
  const about: Record<string, unknown> = {};
  if (name === "key" || name === "queue") keys[name] = decoded(given);
  // A token that is given in place of its id is not found.
  else if (open >= 0 && (status < 400 || /^[0-9a-f]{16}$/.test(given) || name === "verb")) {
    about[name] = decoded(given).slice(0, 128);
  }
  const addTerm = (term: string, value: unknown) => {
    if (termNames.has(term)) about[term] = value;
    if (urlNames.has(term) && status < 400) about[term] = withoutSecrets(String(value));
  };
  for (const [, term, value] of query.matchAll(/(?:^|&)([^&=]+)=?([^&]*)/g)) {
    if (keyNames.includes(decoded(term))) keys[decoded(term)] ??= decoded(value);
    else if (isOrder && status !== 400) addTerm(decoded(term), decoded(value));
    else if (name === "queue" && status !== 400 && decoded(term) === "ack") {
      about.ack = [about.ack ?? [], decoded(value).split(",").filter(parseDeliveryId)].flat();
    }
  }
  const answered = exchange.answered as Record<string, unknown> | undefined;
  if (isOrder && status !== 400) {
    for (const [term, value] of Object.entries(exchange.asked ?? {})) addTerm(term, value);
    if (answered?.id !== undefined) about.id ??= answered.id;
    if (answered?.revoked !== undefined) about.revoked = answered.revoked;
  }
  const isNamed = Object.keys(keys).length > 0;
  const more = touched === undefined || isOrder || isNamed ? { fields: "" } : touchedOf(touched);
  let fields = Object.entries(keys).map(([term, key]) => keyField(term, key)).join("");
  if (Object.keys(about).length > 0) fields += aboutField(about);
  if (status >= 400 && answered?.code !== undefined) {
    const { code, needs, key, keyBase64 } = answered;
    const refused = refusals.has(status) && keys.key === undefined && { key, keyBase64 };
    fields += `,${json({ ...refused, code, needs }).slice(1, -1)}`;
  }
  return { ...more, fields: fields + more.fields };
}

function touchedOf(touched: Touched): Subject {
  if (Array.isArray(touched)) return { fields: listField("reads", touched) };
  if ("kind" in touched) {
    const { writes, reads } = footprint(touched);
    const written = new Set(reads.length === 0 ? [] : writes);
    const fields = listField("keys", writes) +
      listField("reads", reads.filter((key) => !written.has(key)));
    return { fields, isRead: writes.length === 0 && touched.kind === "transaction" };
  }
  if (!("asked" in touched)) return { fields: rangeFields(touched as KeyRange) };
  const [writes, reads, refused]: string[][] = [[], [], []];
  let refusal: number | undefined;
  for (const [index, operation] of touched.asked.entries()) {
    const { status, key, keyBase64 } = Object(touched.shown?.[index]);
    if (refusals.has(status)) {
      refusal ??= status;
      const named = operation instanceof Error ? { key, keyBase64 } : keyDetails(operation.key);
      refused.push(json({ ...named, status }));
    } else if (!(operation instanceof Error)) {
      (operation.op === "get" ? reads : writes).push(operation.key);
    }
  }
  const fields = listField("keys", writes) + listField("reads", reads) +
    listField("refused", refused, String);
  return { fields, isRead: writes.length === 0, refusal };
}

/** Returns a list up to its bound, and the number of those that are left out. */
function listField(
  name: string,
  items: readonly (string | KeyRange)[],
  show: (item: string | KeyRange) => string = itemJson,
): string {
  let [text, count] = ["", 0];
  while (count < items.length && text.length < lengthMax) {
    text += (count === 0 ? "" : ",") + show(items[count++]);
  }
  const rest = count < items.length ? `,"${name}LeftOut":${items.length - count}` : "";
  return count === 0 ? "" : `,"${name}":[${text}]${rest}`;
}

function itemJson(item: string | KeyRange): string {
  if (typeof item !== "string") return `{${rangeFields(item).slice(1)}}`;
  return plain.test(item) ? `"${item}"` : json(keyText(item) ?? keyDetails(item));
}

function rangeFields({ start = "", end }: KeyRange): string {
  return keyField("start", start) + (end === undefined ? "" : keyField("end", end));
}

function keyField(name: string, given: string): string {
  // Longer than any key that a node takes.
  const key = given.slice(0, 2_560);
  const text = keyText(key);
  return text === undefined ? `,"${name}Base64":"${btoa(key)}"` : `,"${name}":${json(text)}`;
}

/** A body may have anything in it. Too much is cut, as a text. */
function aboutField(about: object): string {
  const shown = (_name: string, value: unknown) =>
    value instanceof Uint8Array
      ? { base64: value.toBase64() }
      : typeof value === "bigint"
      ? String(value)
      : value;
  try {
    const text = JSON.stringify(about, shown);
    return `,"about":${
      json(text.length > lengthMax ? text.slice(0, lengthMax) : parseUserJson(text))
    }`;
  } catch {
    return `,"about":"nested too deeply"`;
  }
}

/** Returns the bytes of a part of a URL; a broken one as it came. */
function decoded(text: string): string {
  return ignoring(Error, () => percentDecode(text, "it")) ?? text.replace(/[^\0-\xff]/g, "?");
}
