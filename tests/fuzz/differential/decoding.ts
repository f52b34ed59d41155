/**
 * Decodes response bodies of every format into JSON values.
 *
 * @module
 */
import { Buffer } from "node:buffer";
import { crc32 } from "node:zlib";
import { unpackMessage } from "../../../server/formats/message_pack.ts";
import { type Fields, isComposite } from "./step.ts";

/** Longer strings are replaced with a checksum. Cursors are shorter. */
const textLengthMax = 50_000;

/** Returns a body as a JSON value, or as Latin-1 text if it has another format. */
export function decodedBody(bytes: Uint8Array, type = ""): unknown {
  const text = (): string => new TextDecoder().decode(bytes);
  try {
    if (type.includes("ndjson")) return text().split("\n").slice(0, -1).map(parsed);
    if (type.includes("json")) return parsed(text());
    if (type.includes("msgpack")) return plain(unpackMessage(bytes));
  } catch {
    // A stored value need not match its type.
  }
  return plain(bytes);
}

/** Reads a watch up to a version, which may be lowered meanwhile. Omits progress events, which depend on timing. */
export async function eventsUpTo(
  response: Response,
  end: { readonly version: string },
): Promise<{ events: Fields[]; lastId?: string; mayResume?: true }> {
  const events: Fields[] = [];
  const decoder = new TextDecoder();
  let [rest, lastId, committedCount] = ["", "", 0];
  let fields: Record<string, string> = {};
  for await (const chunk of response.body ?? []) {
    const lines = decoder.decode(chunk, { stream: true }).split("\n");
    lines[0] = rest + lines[0];
    rest = lines.pop() ?? "";
    for (const line of lines) {
      if (line === ": no_leader") {
        return { events: events.slice(0, committedCount), lastId, mayResume: true };
      }
      const [name] = line.split(":", 1);
      fields[name] = line.slice(name.length + 1).trim();
      if (line !== "" || fields.data === undefined) continue;
      const { event, id, data } = fields;
      fields = {};
      if (event !== "progress") events.push({ event, ...parsed(data) as Fields });
      if (id !== undefined) [lastId, committedCount] = [id, events.length];
      if (lastId >= end.version) return { events };
    }
  }
  return { events: [...events, { event: `end of stream ${rest}` }] };
}

/** Parses JSON. A number whose digits a double would change becomes a string. */
function parsed(text: string): unknown {
  return JSON.parse(text, (name, value, context?: { source?: string }) => {
    if (typeof value === "string") return plain(name.endsWith("Base64") ? atob(value) : value);
    const isChanged = typeof value === "number" && String(value) !== context?.source;
    return isChanged ? `number ${context?.source}` : value;
  });
}

function plain(value: unknown): unknown {
  if (value instanceof Uint8Array) return plain(Buffer.from(value).toString("latin1"));
  if (typeof value === "bigint") return `number ${value}`;
  if (typeof value === "string" && value.length > textLengthMax) {
    return `${value.length} characters, CRC ${crc32(value)}`;
  }
  if (Array.isArray(value)) return value.map(plain);
  if (!isComposite(value)) return value;
  return Object.fromEntries(Object.entries(value).map(([name, part]) => [name, plain(part)]));
}
