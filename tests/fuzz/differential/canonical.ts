/**
 * Removes what differs between two runs on the same node: versions, times, random IDs and unspecified orders.
 *
 * Later requests use the versions, IDs and cursors, which checks their meaning.
 *
 * @module
 */
import { Buffer } from "node:buffer";
import type { Exchange } from "./run.ts";
import { type Fields, isComposite } from "./step.ts";

const masks: readonly (readonly [RegExp, string])[] = [
  [/run\d{6}/g, "run"],
  [/[0-9a-f]{16}-[0-9a-f]{8}/g, "ITEM"],
  // A job's record ends in a hash of its queue, and so of the namespace.
  [/\}[0-9a-f]{8}$/g, "}HASH"],
  [/\b[0-9a-f]{24}\b/g, "LEASE"],
  [/\b[0-9a-f]{16}0000\b|\b1\d{15}\b/g, "VERSION"],
  [/\d{4}-\d\d-\d\dT[\d:.]+Z|\w{3}, \d\d \w{3} \d{4} [\d:]{8} GMT/g, "TIME"],
];

/** Only the presence of these is compared. */
const opaque =
  /\.(cursor|oldestAgeMs|remainingMs|x-request-id|location|ankylo-retry-scope)$|^(start\w+|createIndex)\.body\.id$/;

/** Returns a response as it is compared, without the parts that some patterns hide and the text that others erase. */
export function canonical(
  { step, reply }: Exchange,
  hidden: readonly RegExp[],
  erased: readonly RegExp[] = [],
): unknown {
  const { operation } = step;
  const masked = (value: unknown, path: string): unknown => {
    if (value !== null && opaque.test(path)) return "OPAQUE";
    if (typeof value === "string") {
      // A message names a binary key in base64, which would hide its namespace from the masks.
      const plain = value.replace(
        /(?<=\bbase64:)[A-Za-z\d+/]+=*/g,
        (key) => Buffer.from(key, "base64").toString("latin1"),
      );
      const kept = erased.reduce((text, pattern) => text.replace(pattern, ""), plain);
      return masks.reduce((text, [pattern, mask]) => text.replace(pattern, mask), kept);
    }
    if (Array.isArray(value)) return value.map((item, at) => masked(item, `${path}.${at}`));
    if (!isComposite(value)) return value;
    const fields: Fields = {};
    for (const name in value) {
      const inner = "code" in value ? `${path}.${value.code}.${name}` : `${path}.${name}`;
      if (!hidden.some((pattern) => pattern.test(inner))) fields[name] = masked(value[name], inner);
    }
    return fields;
  };
  const { "ankylo-warning": text, ...headers } = reply.headers;
  const warnings = Object.fromEntries(
    text?.split(/, (?=[a-z]+_[a-z_]+: )/).map((one) => [one.split(":")[0], { detail: one }]) ?? [],
  );
  const result = masked({ ...reply, headers, warnings }, operation) as Fields;
  const { body } = result;
  if (reply.status !== 200 || !isComposite(body)) return result;
  if (operation === "watchKeys" || operation === "finalData") {
    result.body = byKey(reply.body as Fields[], result.body as Fields[]);
  } else if (operation === "listLeases") {
    // Leases are in the order of their random IDs.
    const isWhole = body.cursor === null && step.query?.cursor === undefined;
    body.leases = isWhole ? sorted(body.leases as Fields[]) : (body.leases as Fields[]).length;
  } else if (operation === "getQueue" && Array.isArray(body.items)) {
    // Jobs that were taken together are due in any order.
    body.items = body.items.map((item) => item.state === "running" ? "running" : item);
  }
  return result;
}

/** Groups events by key, since a batch or a take changes its keys in any order. The keys of jobs share a mask. */
function byKey(events: readonly Fields[], masked: readonly Fields[]): Fields {
  const keyOf = ({ key, keyBase64, event }: Fields): string => String(key ?? keyBase64 ?? event);
  const histories = Map.groupBy(masked, (_, at) => keyOf(events[at])).values();
  return Object.groupBy(sorted([...histories]), ([first]) => keyOf(first));
}

function sorted<Item>(items: readonly Item[]): Item[] {
  return items.map((item) => JSON.stringify(item)).sort().map((text) => JSON.parse(text));
}
