/**
 * Statistics as metrics, in Prometheus' text format (version 0.0.4).
 *
 * The rooms report numbers in nested objects, and the path of a number is its name:
 * `{ disk: { readCount: 7 } }` is `ankylo_disk_reads_total 7`. `metric_catalog.ts` holds the type and
 * the meaning of each.
 *
 * Source: https://prometheus.io/docs/instrumenting/exposition_formats/
 *
 * @module
 */
import { durationBoundsMs, type DurationStatistics, isRecord } from "../../storage/env/mod.ts";
import { metricCatalog, metricLabels } from "./metric_catalog.ts";

/** Media type of the text. */
export const metricsContentType = "text/plain; version=0.0.4; charset=utf-8";

// Bounds for statistics that contain themselves.
const depthMax = 8;
const familyCountMax = 500;

/** Place of a value in the statistics. */
interface Place {
  /** Names above the value, in snake case. */
  readonly path: string;
  /** Labels, as `name="value"`. */
  readonly labels: readonly string[];
  readonly depth: number;
}

/**
 * Returns all finite numbers, truth values and histograms of nested objects as metrics. Texts are
 * left out, and so are lists: nothing bounds their length.
 *
 * @param byThread Statistics of further threads, whose metrics get the label `thread`.
 */
export function metricsText(
  statistics: object,
  byThread: readonly (readonly [string, object])[] = [],
): string {
  const families = new Map<string, string>();
  let threadLabels: string[] = [];

  function add(flatName: string, labels: readonly string[], value: number | DurationStatistics) {
    const [kind, help, shortName = flatName] = metricCatalog[flatName] ??
      ["gauge", "No description"];
    const name = `ankylo_${shortName}${kind === "counter" ? "_total" : ""}`;
    const lines = families.get(name) ?? `# HELP ${name} ${help}\n# TYPE ${name} ${kind}\n`;
    families.set(name, lines + samplesText(name, [...labels, ...threadLabels], value));
  }

  function visit(node: object, { path, labels, depth }: Place): void {
    const labelName = metricLabels[path]?.[labels.length];
    for (const [name, value] of Object.entries(node)) {
      if (families.size >= familyCountMax) return;
      const place = labelName === undefined
        ? { path: joinedPath(path, name), labels, depth: depth + 1 }
        : { path, labels: [...labels, labelText(labelName, name)], depth: depth + 1 };
      if (typeof value === "boolean") add(place.path, place.labels, Number(value));
      else if (Number.isFinite(value)) {
        const [flatName, converted] = inSeconds(place.path, value);
        add(flatName, place.labels, converted);
      } else if (isHistogram(value)) add(`${place.path}_seconds`, place.labels, value);
      else if (isRecord(value) && depth < depthMax) visit(value, place);
    }
  }

  visit(statistics, { path: "", labels: [], depth: 0 });
  for (const [thread, more] of byThread) {
    threadLabels = [`thread=${JSON.stringify(thread)}`];
    visit(more, { path: "", labels: [], depth: 0 });
  }
  return [...families.values()].join("");
}

function labelText(name: string, value: string): string {
  // JSON escapes quotes, backslashes and line breaks as the format asks for.
  return `${name}=${JSON.stringify(value)}`;
}

function samplesText(
  name: string,
  labels: readonly string[],
  value: number | DurationStatistics,
): string {
  const sample = (suffix: string, more: readonly string[], number: number) => {
    const all = [...labels, ...more].join(",");
    return `${name}${suffix}${all === "" ? "" : `{${all}}`} ${number}\n`;
  };
  if (typeof value === "number") return sample("", [], value);
  let text = "";
  let count = 0;
  for (const [index, inBucket] of value.bucketCounts.entries()) {
    count += inBucket;
    const boundMs = durationBoundsMs[index];
    const bound = boundMs === undefined ? "+Inf" : boundMs / 1_000;
    text += sample("_bucket", [`le="${bound}"`], count);
  }
  return text + sample("_sum", [], value.sumMs / 1_000) + sample("_count", [], count);
}

/** Appends a name to a path. A count gets the plural of its noun: `readCount` is `reads`. */
function joinedPath(path: string, name: string): string {
  const snakeCase = name.replace(/([a-z0-9])([A-Z])/g, "$1_$2").replace(/[^A-Za-z0-9]+/g, "_")
    .toLowerCase();
  const joined = path === "" ? snakeCase : `${path}_${snakeCase}`;
  return joined.endsWith("_count") ? plural(joined.slice(0, -"_count".length)) : joined;
}

function plural(noun: string): string {
  if (noun.endsWith("ed")) return noun;
  if (/[^aeiou]y$/.test(noun)) return noun.slice(0, -1) + "ies";
  return noun + (/(s|sh|ch|x)$/.test(noun) ? "es" : "s");
}

/** Returns name and value of a time in seconds; those of any other number unchanged. */
function inSeconds(path: string, value: number): [string, number] {
  const time = /^(.*_)(ms|micros)((?:_max)?)$/.exec(path);
  if (time === null) return [path, value];
  const [, noun, unit, bound] = time;
  return [`${noun}seconds${bound}`, value / (unit === "ms" ? 1_000 : 1_000_000)];
}

function isHistogram(value: unknown): value is DurationStatistics {
  // A queue may have that name too.
  return isRecord(value) && "bucketCounts" in value &&
    Symbol.iterator in Object(value.bucketCounts);
}
