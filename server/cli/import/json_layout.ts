/**
 * Finds the records in the start of a JSON file, to suggest `--records` and `--key`.
 *
 * @module
 */
import { ignoring, jsonStringEnd, parseUserJson } from "../../../storage/env/mod.ts";
import { batchTables, isDynamoChange, unwrapDynamo } from "./dynamo_items.ts";
import { isObject, unwrapMongo } from "./json_wrappers.ts";
import { isKeyPart, suggestKey } from "./key_advice.ts";
import { fieldAt, type KeyTemplate, memberNameField } from "./key_template.ts";

/** An array or object of records. */
export interface Collection {
  /** The value of `--records`. */
  readonly path: string;
  readonly records: readonly unknown[];
  readonly isKeyed: boolean;
}

const depthMax = 6;

/**
 * Parses a text that is one JSON value, or the start of one. The innermost unfinished item is dropped.
 * Returns undefined for several values or invalid JSON.
 */
export function parseStart(text: string): { value: unknown; isComplete: boolean } | undefined {
  let closers = "";
  /** The last end of an item at each depth. */
  let cut = { end: 0, closers };
  let lastComma = cut;
  for (let index = 0; index < text.length; index++) {
    const token = text[index];
    if (token === '"') index = jsonStringEnd(text, index) - 1;
    else if (token === "[" || token === "{") closers = (token === "[" ? "]" : "}") + closers;
    else if (token === ",") lastComma = { end: index, closers };
    else if (token === "]" || token === "}") {
      closers = closers.slice(1);
      cut = { end: index + 1, closers };
      if (closers !== "") continue;
      if (text.slice(cut.end).trim() !== "") return undefined;
      break;
    }
  }
  if (cut.end === 0) cut = lastComma;
  return ignoring(Error, () => ({
    value: parseUserJson(text.slice(0, cut.end) + cut.closers),
    isComplete: closers === "",
  }));
}

/** Returns the value of `--records` if a file starts as a DynamoDB batch with one table. */
export function soleBatchTable(head: string): string | undefined {
  if (!/^\s*\{/.test(head) || !/"(?:PutRequest|Responses)"/.test(head)) return undefined;
  const tables = batchTables(parseStart(head)?.value);
  return tables.length === 1 ? tables[0] : undefined;
}

/** Returns the collections in a value, outer ones first. The items of a collection are not searched. */
export function findCollections(value: unknown, path: readonly string[] = []): Collection[] {
  if (typeof value !== "object" || value === null || path.length > depthMax) return [];
  // DynamoDB's batch-get-item names the same tables in both sections.
  if ("Responses" in value && "UnprocessedKeys" in value) {
    return findCollections(value.Responses, [...path, "Responses"]);
  }
  const items = Object.values(value);
  const here = { path: path.join(".") || ".", records: items, isKeyed: !Array.isArray(value) };
  const inner = () =>
    Object.entries(value).slice(0, 100).flatMap(([name, item]) =>
      findCollections(item, [...path, name])
    );
  if (items.length === 0 || !items.every(isObject)) return inner();
  if (Array.isArray(value)) return [here];
  // Records share field names. Sections of a file, such as `users` and `posts`, do not.
  const isAlike = items.length > 1 && Object.keys(items[0]).some((name) => name in items[1]);
  if (isAlike) return [here];
  const found = inner();
  return found.length > 0 ? found : [here];
}

/** Returns the collection with the most records. */
export function largest(collections: readonly Collection[]): Collection | undefined {
  return collections.toSorted((a, b) => b.records.length - a.records.length)[0];
}

export function hasKeyFields(record: unknown, template: KeyTemplate): boolean {
  const plain = plainRecord(record);
  return template.namedFields.every((name) =>
    isKeyPart(fieldAt(plain, name)) || isKeyPart(fieldAt(record, name))
  );
}

/** Returns a key template for a collection. The last record of a truncated one may lack fields. */
export function keyFor(
  { records, isKeyed }: Pick<Collection, "records" | "isKeyed">,
  { isComplete, unwrap }: { readonly isComplete: boolean; readonly unwrap: boolean },
): string {
  if (isKeyed) return suggestKey([], memberNameField);
  const sample = isComplete || records.length === 1 ? records : records.slice(0, -1);
  return suggestKey(
    unwrap ? sample.filter((record) => !isDynamoChange(record)).map(plainRecord) : sample,
  );
}

export function plainRecord(record: unknown): unknown {
  if (!isObject(record)) return record;
  return parseUserJson(unwrapDynamo(record) ?? unwrapMongo(JSON.stringify(record)));
}
