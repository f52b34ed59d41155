/**
 * Converts DynamoDB items to plain JSON, from exports, responses and request files.
 * Numbers keep their digits.
 *
 * @module
 */
import { parseExactJson } from "../../formats/exact_json.ts";
import { type Fields, isObject, jsonNumber } from "./json_wrappers.ts";

/** What requests and responses can have beside their `Item`. */
const besideItem =
  /^(?:Item|TableName|ConsumedCapacity|ResponseMetadata|\$metadata|Condition\w+|Expression\w+|Return\w+)$/;
const besideImage = /^(?:Metadata|Keys|NewImage|OldImage)$/;

/**
 * Returns a DynamoDB item as plain JSON, or undefined if the record is none.
 *
 * @param text The JSON of the record, for the exact numbers of an item that has no type wrappers.
 */
export function unwrapDynamo(record: Fields, text?: string): string | undefined {
  const json = mapJson(itemIn(record)) ?? mapJson(record);
  if (json !== undefined) return json === "{}" ? undefined : json;
  // The SDKs' document clients write plain items.
  if (record.PutRequest === undefined || itemIn(record) === undefined) return undefined;
  return JSON.stringify(itemIn(text === undefined ? record : parseExactJson(text) as Fields));
}

/** Returns whether a record deletes, updates or checks an item instead of containing one. */
export function isDynamoChange(record: unknown): boolean {
  if (!isObject(record)) return false;
  if (isIncremental(record)) return record.NewImage === undefined;
  const request = record.DeleteRequest ?? record.Delete ?? record.Update ?? record.ConditionCheck;
  return isObject(request) && isObject(request.Key) && Object.keys(record).length === 1 &&
    (record.DeleteRequest !== undefined || typeof request.TableName === "string");
}

/** Returns the value of `--records` for each table that has items in a batch request or response. */
export function batchTables(envelope: unknown): string[] {
  if (!isObject(envelope)) return [];
  const section = ["RequestItems", "Responses", "UnprocessedItems"].find((name) =>
    isObject(envelope[name])
  );
  const tables = section === undefined ? envelope : envelope[section] as Fields;
  const isItem = (item: unknown): boolean =>
    isObject(item) &&
    (section === "Responses"
      ? unwrapDynamo(item) !== undefined
      : isObject(item.PutRequest ?? item.DeleteRequest));
  return Object.entries(tables)
    .filter(([, items]) => Array.isArray(items) && isItem(items[0]))
    .map(([name]) => section === undefined ? name : `${section}.${name}`);
}

function itemIn(record: Fields): Fields | undefined {
  if (isIncremental(record)) return isObject(record.NewImage) ? record.NewImage : undefined;
  const put = record.PutRequest ?? record.Put;
  const holder = isObject(put) && Object.keys(record).length === 1 ? put : record;
  return isObject(holder.Item) && Object.keys(holder).every((name) => besideItem.test(name))
    ? holder.Item
    : undefined;
}

/** Recognizes a record of an incremental export to S3. */
function isIncremental(record: Fields): boolean {
  return isObject(record.Metadata) && "WriteTimestampMicros" in record.Metadata &&
    Object.keys(record).every((name) => besideImage.test(name));
}

function mapJson(map: unknown): string | undefined {
  if (!isObject(map)) return undefined;
  let json = "";
  for (const name in map) {
    const value = attributeJson(map[name]);
    if (value === undefined) return undefined;
    json += `${json === "" ? "" : ","}${JSON.stringify(name)}:${value}`;
  }
  return `{${json}}`;
}

function attributeJson(attribute: unknown): string | undefined {
  if (!isObject(attribute)) return undefined;
  const types = Object.keys(attribute);
  return types.length === 1 ? typedJson(types[0], attribute[types[0]]) : undefined;
}

function typedJson(type: string, value: unknown): string | undefined {
  switch (type) {
    case "S":
    case "B":
      return typeof value === "string" ? JSON.stringify(value) : undefined;
    case "N":
      if (typeof value !== "string") return undefined;
      return jsonNumber.test(value) ? value : JSON.stringify(value);
    case "BOOL":
      return typeof value === "boolean" ? String(value) : undefined;
    case "NULL":
      return value === true ? "null" : undefined;
    case "M":
      return mapJson(value);
    case "L":
    case "SS":
    case "NS":
    case "BS": {
      if (!Array.isArray(value)) return undefined;
      const items = value.map((item) =>
        type === "L" ? attributeJson(item) : typedJson(type[0], item)
      );
      return items.includes(undefined) ? undefined : `[${items}]`;
    }
    default:
      return undefined;
  }
}
