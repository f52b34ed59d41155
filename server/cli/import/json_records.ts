/**
 * Reads the JSON formats: Ankylo, etcd and Consul exports, and records with a key template.
 *
 * @module
 */
import { parseUserJson } from "../../../storage/env/mod.ts";
import { parseExactJson } from "../../wire/exact_json.ts";
import { readExportedEntry } from "../import_line.ts";
import { shellWord } from "../output.ts";
import type { InputRecord } from "./changes.ts";
import { InputError, lineError } from "./input_error.ts";
import {
  compactJson,
  JsonSplitter,
  LineSplitter,
  type RecordText,
  type Splitter,
} from "./json_split.ts";
import { keyRequired, type KeyTemplate } from "./key_template.ts";
import type { ImportChunk, ImportEntry, SourceContext } from "./source.ts";
import { type TextInput, undecodable, undecodableReason } from "./text_input.ts";

type Fields = Readonly<Record<string, unknown>>;

export async function* readJson(input: TextInput): AsyncGenerator<ImportChunk<InputRecord>> {
  const { format, template, skipCount } = input;
  const mayExpire = template === undefined && format.endsWith("json");
  let count = 0;
  for await (const texts of split(input)) {
    if (count === 0 && template === undefined && format.endsWith("json")) requireKeys(texts);
    const records: InputRecord[] = [];
    const skipped: InputRecord[] = [];
    for (const { text: untrimmed, line } of texts) {
      const text = untrimmed.trim();
      const isSkipped = ++count <= skipCount;
      const list = isSkipped ? skipped : records;
      if ((isSkipped && !mayExpire) || text === "" || text === "\x1a") continue;
      try {
        list.push(convert({ text, line }, input));
      } catch (error) {
        const subject = format === "ndjson" ? "entry" : `record ${count}`;
        list.push({ line, reason: `Invalid ${subject}: ${(error as Error).message}` });
      }
    }
    yield { records, skipped, position: String(Math.max(count, skipCount)) };
  }
}

async function* split(input: TextInput): AsyncGenerator<RecordText[]> {
  const { format, head, options } = input;
  const splitter: Splitter = format === "ndjson"
    ? new LineSplitter(
      !head.includes("\n") && /\}\r+\{/.test(head) ? "\r" : "\n",
      options.maxRecordSize,
    )
    : new JsonSplitter({
      sizeBytesMax: options.maxRecordSize,
      field: format === "etcd" ? "kvs" : options.records,
      onEnvelope: (envelope) => checkEnvelope(envelope, input),
    });
  const records: RecordText[] = [];
  try {
    for await (const text of input.texts) {
      splitter.push(text, records);
      yield records.splice(0);
    }
    splitter.end(records);
  } catch (error) {
    if (error instanceof InputError) yield records;
    throw error;
  }
  yield records;
}

function checkEnvelope({ text, line }: RecordText, { format, options, context }: TextInput): void {
  let fields: Fields;
  try {
    fields = parseObject(text);
  } catch (error) {
    throw lineError(line, `the enclosing object is invalid: ${(error as Error).message}`);
  }
  if (format !== "etcd") {
    if (Array.isArray(fields[options.records ?? ""])) return;
    throw lineError(line, `the object has no array "${options.records}"; check --records`);
  }
  const isEtcd = "kvs" in fields || fieldAt(fields, "header.revision") !== undefined;
  if (!isEtcd) {
    throw lineError(line, "expected the output of `etcdctl get -w json`; other records need --key");
  }
  if (fields.more === true) context.log("the etcd export was cut off by --limit and is incomplete");
}

/** Stops with one message if none of the first records is an entry, instead of rejecting each. */
function requireKeys(texts: readonly RecordText[]): void {
  let error: InputError | undefined;
  for (const { text, line } of texts) {
    let fields: Fields;
    try {
      fields = parseObject(text);
    } catch {
      continue;
    }
    if (["key", "keyBase64", "valueBase64"].some((name) => name in fields)) return;
    error ??= keyRequired(line, Object.keys(fields), recordsHint(fields));
  }
  if (error !== undefined) throw error;
}

function recordsHint(fields: Fields): string {
  const found = Object.entries(fields).find(([, value]) =>
    Array.isArray(value) && typeof value[0] === "object"
  );
  return found === undefined
    ? ""
    : `; to import the items of an array, use --records ${shellWord(found[0])}`;
}

function convert(record: RecordText, { format, template, context }: TextInput): InputRecord {
  const { text, line } = record;
  if (text.includes(undecodable)) throw new TypeError(undecodableReason);
  if (format === "etcd") return etcdEntry(record, context);
  if (format === "consul") return consulEntry(record, context);
  if (template !== undefined) return templateEntry(record, template);
  const isIndented = text.includes("\n");
  if (isIndented) parseObject(text);
  try {
    return {
      line,
      ...readExportedEntry(isIndented ? compactJson(text) : text, Date.now() * 1_000),
    };
  } catch (cause) {
    const { message } = cause as Error;
    if (!message.startsWith("unknown field")) throw cause;
    throw new TypeError(`${message}; use --key to import whole records`, { cause });
  }
}

function etcdEntry({ text, line }: RecordText, context: SourceContext): ImportEntry {
  const { key, value, lease } = parseObject(text);
  const entry = { line, key: fromBase64(key, "key"), value: fromBase64(value ?? "", "value") };
  if (Number(lease ?? 0) !== 0) {
    context.note("keys that had a lease and will not expire (import from etcd:// to keep TTLs)");
  }
  return entry;
}

/** `consul kv export` uses lowercase field names, and Consul's HTTP API capitalizes them. */
function consulEntry({ text, line }: RecordText, context: SourceContext): ImportEntry {
  const fields = parseObject(text);
  const { key = fields.Key, value = fields.Value, flags = fields.Flags } = fields;
  if (typeof key !== "string") throw new TypeError("key must be a string");
  if (value === undefined) {
    throw new TypeError("value is missing; use --key to import whole records");
  }
  const entry = { line, key, value: fromBase64(value ?? "", "value") };
  if (Number(flags ?? 0) !== 0) context.note("keys whose Consul flags were dropped");
  if ([fields.namespace, fields.partition].some((name) => name && name !== "default")) {
    context.note("keys whose Consul namespace or partition was dropped (see --key-prefix)");
  }
  return entry;
}

function templateEntry({ text, line }: RecordText, template: KeyTemplate): ImportEntry {
  const fields = parseObject(text);
  const values = template.fields.map((name) => {
    const value = fieldAt(fields, name);
    if (value === undefined) {
      const names = Object.keys(fields).slice(0, 20).join(", ");
      throw new TypeError(
        `the field "${name}" of --key is missing; the fields are: ${names}${recordsHint(fields)}`,
      );
    }
    const mayBeRounded = typeof value === "number" && !Number.isSafeInteger(value);
    return mayBeRounded ? fieldAt(parseExactJson(text), name) : value;
  });
  return {
    line,
    key: template.build(values),
    value: compactJson(text),
    contentType: "application/json",
  };
}

/** A field whose name contains dots takes precedence over a nested field. */
function fieldAt(value: unknown, path: string): unknown {
  if (typeof value !== "object" || value === null) return undefined;
  if (Object.hasOwn(value, path)) return (value as Fields)[path];
  const dot = path.indexOf(".");
  return dot < 0 ? undefined : fieldAt(fieldAt(value, path.slice(0, dot)), path.slice(dot + 1));
}

function parseObject(text: string): Fields {
  const value = parseUserJson(text) as Fields | null;
  if (typeof value === "object" && value !== null && !Array.isArray(value)) return value;
  throw new TypeError("the record is not a JSON object");
}

function fromBase64(value: unknown, field: string): Uint8Array {
  try {
    return Uint8Array.fromBase64(value as string);
  } catch {
    throw new TypeError(`${field} must be a base64 string`);
  }
}
