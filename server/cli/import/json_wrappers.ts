/**
 * Converts the typed JSON of `mongoexport` and DynamoDB to plain JSON. Numbers keep their digits.
 *
 * @module
 */
import { isRawNumber } from "../../wire/exact_json.ts";

export type Fields = Readonly<Record<string, unknown>>;

const jsonNumber = /^-?(?:0|[1-9]\d*)(?:\.\d+)?(?:[eE][-+]?\d+)?$/;
/** A quote inside a string is escaped, so this matches only real objects. */
const mongoWrapper =
  /\{"\$(?:(?:oid|uuid|date)":("[^"\\]*")|date":(?:\{"\$numberLong":"(-?\d+)"\}|(-?\d+))|number(?:Int|Long|Double|Decimal)":"([^"\\]*)")\}/g;

export function isObject(value: unknown): value is Fields {
  return typeof value === "object" && value !== null && !Array.isArray(value) &&
    !isRawNumber(value);
}

/** Unwraps the IDs, numbers and dates in compact JSON. Other types have no plain form, and stay. */
export function unwrapMongo(json: string): string {
  if (!json.includes('{"$')) return json;
  return json.replace(
    mongoWrapper,
    (whole, text?: string, longMs?: string, ms?: string, number?: string) => {
      if (number !== undefined) return jsonNumber.test(number) ? number : `"${number}"`;
      if (text !== undefined) return text;
      const date = new Date(Number(longMs ?? ms));
      return Number.isNaN(date.getTime()) ? whole : `"${date.toISOString()}"`;
    },
  );
}

/** Returns a DynamoDB item as plain JSON, or undefined unless every attribute is typed. */
export function unwrapDynamo(record: Fields): string | undefined {
  const isWrapped = isObject(record.Item) && Object.keys(record).length === 1;
  const json = mapJson(isWrapped ? record.Item : record);
  return json === "{}" ? undefined : json;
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
