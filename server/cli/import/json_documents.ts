/**
 * Converts JSON records to documents under `--key`, and explains files that the options do not fit.
 *
 * @module
 */
import { compactJson, ignoring, parseUserJson } from "../../../storage/env/mod.ts";
import { isRawNumber, parseExactJson } from "../../formats/exact_json.ts";
import { isExportedWrite } from "./fencing_export.ts";
import { entryFields } from "./import_line.ts";
import { shellWord, shorten } from "../support/output.ts";
import { isDynamoChange, unwrapDynamo } from "./dynamo_items.ts";
import { lineError } from "./input_error.ts";
import {
  type Collection,
  findCollections,
  hasKeyFields,
  keyFor,
  largest,
  parseStart,
  plainRecord,
} from "./json_layout.ts";
import type { RecordText } from "./json_split.ts";
import type { JsonTimes } from "./json_times.ts";
import { type Fields, isObject, unwrapMongo } from "./json_wrappers.ts";
import { keyRequired, layoutFlags, scalarPaths } from "./key_advice.ts";
import { fieldAt, type KeyTemplate, memberNameField, rowNumberField } from "./key_template.ts";
import type { ImportEntry } from "./source.ts";
import type { TextInput } from "./text_input.ts";

const keep = "(keep the wrappers with --no-unwrap)";
const dynamoNote = `DynamoDB items converted to plain JSON ${keep}`;
const mongoNote = `MongoDB documents whose IDs, numbers or dates became plain JSON ${keep}`;
const wrappedNote = "records that keep what look like DynamoDB type wrappers, such as " +
  '{"S":…}, because they are not items (select items with --records, or confirm with --no-unwrap)';
const changeNote =
  "DynamoDB deletions, updates and checks that were skipped, because they have no item";
const dynamoWrapper = /\{"[SN]":"[^"]*"\}/;

/** Returns undefined for a record that is skipped with a note. */
export function documentEntry(
  { text, line, name: memberName }: RecordText,
  { template, options, context, times }: TextInput & {
    readonly template: KeyTemplate;
    readonly times: JsonTimes;
  },
): ImportEntry | undefined {
  const record = parseUserJson(text);
  if (memberName === undefined && !isObject(record)) {
    throw new TypeError("the record is not a JSON object");
  }
  const original = compactJson(text);
  let value = original;
  let isWrapped = false;
  if (options.unwrap !== false) {
    if (isDynamoChange(record)) {
      context.omit("requests", changeNote);
      return undefined;
    }
    const item = isObject(record) ? unwrapDynamo(record, original) : undefined;
    value = item ?? unwrapMongo(original, context.note);
    isWrapped = item === undefined && dynamoWrapper.test(original);
    if (value !== original) context.note(item === undefined ? mongoNote : dynamoNote);
  }
  const values = template.fields.map((name) => {
    let found = fieldAt(record, name);
    if (name === memberNameField && memberName !== undefined) return memberName;
    if (name === rowNumberField && found === undefined) return template.rowCount;
    if (isObject(found) && typeof found.$oid === "string" && value !== original) return found.$oid;
    if (typeof found === "number" && !Number.isSafeInteger(found)) {
      return fieldAt(parseExactJson(text), name);
    }
    if (value !== original && (found === undefined || isObject(found))) {
      found = fieldAt(parseExactJson(value), name) ?? found;
    }
    if (found === undefined) {
      const outer = [options.records ?? ".", ...Array.isArray(record) ? [memberName ?? ""] : []];
      const advice = nestingAdvice(findCollections(record, outer.filter((step) => step !== ".")), {
        template,
        options,
      });
      const names = Object.keys(Object(JSON.parse(value))).slice(0, 20).join(", ");
      throw new TypeError(
        `the field "${name}" of --key is missing; the fields are: ${names}${
          advice ? `; ${advice}` : ""
        }`,
      );
    }
    if (typeof found !== "object") return times.keyPart(name, found);
    const [inner] = isRawNumber(found) ? [] : scalarPaths(found, 2);
    if (inner === undefined) return found;
    throw new TypeError(
      `the field "${name}" of --key is an object; name a field in it, such as {${name}.${inner}}`,
    );
  });
  if (isWrapped) context.note(wrappedNote);
  const key = template.build(values);
  return { line, key, value: times.convert(value, line), contentType: "application/json" };
}

/** @throws {InputError} if the file is one JSON value whose records need other options. */
export function checkLayout(input: TextInput): void {
  const { head, template, options } = input;
  const start = options.records === undefined ? parseStart(head) : undefined;
  if (start === undefined) return;
  const { value, isComplete } = start;
  if (Array.isArray(value) && value.every(isObject)) return;
  if (template !== undefined) {
    const advice = Array.isArray(value) && headAdvice(input);
    if (advice) throw lineError(1, advice);
    return;
  }
  const found = largest(findCollections(value));
  if (found === undefined) return;
  if (isObject(value)) {
    // An unfinished entry may have its key further on.
    const mayBeEntry = !isComplete &&
      Object.keys(value).every((name) => entryFields.has(name) || name === "op");
    if (mayBeEntry || isEntry(value) || isDocument(value, found)) return;
  }
  const unwrap = options.unwrap !== false;
  const key = keyFor(found, { isComplete, unwrap });
  throw keyRequired(1, { key, fields: fieldsOf(found.records[0], unwrap), records: found.path });
}

/** Returns the options that select the records nested in the start of the file, if it has any. */
export function headAdvice(input: TextInput): string | undefined {
  const { value, isComplete } = parseStart(input.head) ?? {};
  return nestingAdvice(findCollections(value), { ...input, isComplete });
}

function nestingAdvice(
  collections: readonly Collection[],
  { template, options, isComplete = true }: Pick<TextInput, "template" | "options"> & {
    readonly isComplete?: boolean;
  },
): string | undefined {
  const fitting = template && largest(collections.filter((one) => fits(one, template)));
  const found = fitting ??
    largest(collections.filter(({ isKeyed, records }) => !isKeyed || records.length > 1));
  if (found === undefined) return undefined;
  const flags = fitting === undefined
    ? layoutFlags(keyFor(found, { isComplete, unwrap: options.unwrap !== false }), found.path)
    : options.key !== undefined && found.records.slice(0, 25).some(isDynamoItem)
    ? layoutFlags(options.key, found.path)
    : `--records ${shellWord(found.path)}`;
  return `to import the nested records, use ${flags}`;
}

/** Stops with one message if none of the first records is an entry, instead of rejecting each. */
export function requireKeys(texts: readonly RecordText[], { options }: TextInput): void {
  const records = texts.flatMap(({ text }) => {
    return ignoring(Error, () => [parseUserJson(text)]) ?? [];
  });
  const isKeyed = texts[0].name !== undefined;
  if (!isKeyed && !records.some(isObject)) return;
  if (records.some((record) => isObject(record) && isEntry(record))) return;
  const unwrap = options.unwrap !== false;
  const key = keyFor({ records: records.filter(isObject), isKeyed }, { isComplete: true, unwrap });
  const fields = fieldsOf(records.find(isObject), unwrap);
  throw keyRequired(texts[0].line, { key, fields, records: options.records });
}

/** Returns advice for a file that was one record, if that contains records which `--key` also fits. */
export function envelopeAdvice(text: string, template: KeyTemplate): string | undefined {
  const value = parseStart(text)?.value;
  const found = largest(findCollections(value).filter((one) => fits(one, template)));
  if (found === undefined || (found.isKeyed && found.records.length < 2)) return undefined;
  return `the whole file is one record; to import the ${found.records.length} in ` +
    `"${shorten(found.path, 100)}" instead, use --records ${shellWord(found.path)}`;
}

function fits({ records, isKeyed }: Collection, template: KeyTemplate): boolean {
  const needsName = template.fields.includes(memberNameField);
  return hasKeyFields(records.find((record) => !isDynamoChange(record)), template) &&
    (isKeyed || !needsName);
}

/** A wrapped item, or a record with one nested object, is not a collection. */
function isDocument(value: Fields, { isKeyed, records, path }: Collection): boolean {
  return unwrapDynamo(value) !== undefined || "_id" in value ||
    (isKeyed && records.length < 2 && path !== ".");
}

function isDynamoItem(record: unknown): boolean {
  return isObject(record) && unwrapDynamo(record) !== undefined;
}

function isEntry(record: Fields): boolean {
  if (isExportedWrite(record)) return true;
  return "keyBase64" in record || "valueBase64" in record || ("key" in record && "value" in record);
}

function fieldsOf(record: unknown, unwrap: boolean): string[] {
  return Object.keys(Object(unwrap ? plainRecord(record) : record));
}
