/**
 * Converts the fields of JSON records that `--types` declares as timestamps, and reports other fields whose dates do
 * not sort by time.
 *
 * @module
 */
import { jsonStringEnd } from "../../../storage/env/mod.ts";
import { pathSegments } from "../../formats/column_cells.js";
import { shorten } from "../support/output.ts";
import { typesFlag } from "./csv_cells.ts";
import type { TextInput } from "./text_input.ts";
import { TimeEvidence } from "./time_evidence.ts";
import { declaredTimestamp } from "./timestamps.ts";

/** The first records are all inspected, and later ones at this interval, which is prime to avoid patterns. */
const firstRecordCount = 1_000;
const sampleInterval = 101;
/** Fields that are named by IDs would otherwise be unbounded. */
const fieldCountMax = 1_000;
const reportedCountMax = 20;
const [quote, colon, openingBrace, closingBrace] = [0x22, 0x3a, 0x7b, 0x7d];

/** The dates of one file. */
export class JsonTimes {
  readonly #input: Pick<TextInput, "options" | "context">;
  readonly #declared: ReadonlySet<string>;
  readonly #unseen: Set<string>;
  readonly #evidence = new Map<string, TimeEvidence>();
  #recordCount = 0;

  constructor(input: Pick<TextInput, "options" | "context">) {
    this.#input = input;
    this.#declared = new Set(Array.from(input.options.types?.keys() ?? [], normalPath));
    this.#unseen = new Set(this.#declared);
  }

  /** Returns compact JSON with its declared fields converted. @throws {TypeError} for text that is no date. */
  convert(json: string, line: number): string {
    const count = this.#recordCount++;
    const isSampled = count < firstRecordCount || count % sampleInterval === 0;
    if (!isSampled && this.#declared.size === 0) return json;
    return replaceStrings(json, (path, text) => {
      if (this.#declared.has(path)) return this.#converted(path, text);
      if (isSampled) this.#evidenceOf(path)?.add(text, line);
      return undefined;
    });
  }

  /** Returns a field as it goes into a key. */
  keyPart(name: string, value: unknown): unknown {
    if (this.#declared.size === 0 || typeof value !== "string") return value;
    if (!this.#declared.has(normalPath(name))) return value;
    return declaredTimestamp(value.trim(), this.#input.options) ?? value;
  }

  /** Reports the findings, at the end of the file. */
  explain(): void {
    const { context } = this.#input;
    for (const path of this.#recordCount > 0 ? this.#unseen : []) {
      context.omit("types", `files in which no record has text in the field ${path} of --types`);
    }
    let reportedCount = 0;
    for (const [path, { unsorted, orderAdvice }] of this.#evidence) {
      if (unsorted === undefined || ++reportedCount > reportedCountMax) continue;
      context.explain(
        `field ${shorten(path, 100)} is imported as written. As text, "${
          shorten(unsorted.cell, 40)
        }" on line ${unsorted.line} does not sort by time; ` +
          `to convert it, use ${typesFlag(path, "timestamp")}${orderAdvice}`,
      );
    }
  }

  #converted(path: string, text: string): string | undefined {
    const { options: { dateOrder }, context: { note } } = this.#input;
    this.#unseen.delete(path);
    if (text === "") return undefined;
    const converted = declaredTimestamp(text.trim(), { dateOrder, note });
    if (converted !== undefined) return converted;
    throw new TypeError(
      `"${shorten(text, 40)}" in field ${path} is not of type timestamp; ` +
        "check --date-order, or write it as 2026-03-01T10:00:00Z",
    );
  }

  #evidenceOf(path: string): TimeEvidence | undefined {
    if (path !== "" && !this.#evidence.has(path) && this.#evidence.size < fieldCountMax) {
      this.#evidence.set(path, new TimeEvidence());
    }
    return this.#evidence.get(path);
  }
}

/** Replaces string values, and leaves all other bytes as they are. A path passes through arrays, as in queries. */
function replaceStrings(
  json: string,
  replace: (path: string, text: string) => string | undefined,
): string {
  const parents: string[] = [];
  let path = "";
  let result = "";
  let copied = 0;
  for (let at = 0; at < json.length; at++) {
    const code = json.charCodeAt(at);
    if (code === openingBrace) parents.push(path);
    else if (code === closingBrace) path = parents.pop() ?? "";
    if (code !== quote) continue;
    const end = jsonStringEnd(json, at);
    const raw = json.slice(at + 1, end - 1);
    const text: string = raw.includes("\\") ? JSON.parse(`"${raw}"`) : raw;
    if (json.charCodeAt(end) === colon) {
      const parent = parents.at(-1);
      path = parent ? `${parent}.${segmentOf(text)}` : segmentOf(text);
    } else {
      const replacement = replace(path, text);
      if (replacement !== undefined) {
        result += json.slice(copied, at) + JSON.stringify(replacement);
        copied = end;
      }
    }
    at = end - 1;
  }
  return result + json.slice(copied);
}

function normalPath(path: string): string {
  return pathSegments(path).map(segmentOf).join(".");
}

function segmentOf(name: string): string {
  return /^$|[."]|^\s|\s$/.test(name) ? JSON.stringify(name) : name;
}
