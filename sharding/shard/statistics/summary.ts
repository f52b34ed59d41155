/**
 * The statistics of a prefix, from the samples of its shards.
 *
 * Each shard counts the values of each field in its sample. The node that was asked adds the counts up by the weights
 * of the samples.
 *
 * Source of the estimate of distinct values: Haas and Stokes, "Estimating the number of classes in a finite
 * population" (1998). It is too low if some values are common and many are rare; `distinct.ts` does better.
 *
 * @module
 */
import { type Slices, sumBy } from "../../../storage/env/mod.ts";
import { bytesOfText, compareValues, finite, type Scalar } from "../documents/fields.ts";
import { fieldText } from "../documents/language.ts";
import type { Sample, SampledEntry } from "./sample.ts";

/** The types of values. The elements of an array count by their own types too. */
export const fieldTypes = ["boolean", "number", "text", "object", "array"] as const;
type FieldType = typeof fieldTypes[number];

/** The statistics of a field. */
export interface FieldStatistics {
  /** As a condition names it. */
  readonly field: string;
  readonly types: readonly FieldType[];
  /** The share of the entries that have it. */
  readonly present: number;
  readonly distinctCount: number;
  /** True if an index was asked for `distinctCount`. */
  readonly isIndexed: boolean;
  /** The most common values, each with the share of the entries that have it. */
  readonly common: readonly (readonly [value: Scalar, share: number])[];
  /** The smallest value, the tenths, and the largest. */
  readonly quantiles: readonly Scalar[];
}

/** The statistics of the keys under a prefix. */
export interface PrefixStatistics {
  readonly entryCount: number;
  readonly sizeBytes: number;
  /** The entries that all this rests on. */
  readonly sampledCount: number;
  /** Of the oldest sample. */
  readonly ageMs: number;
  readonly changed: number;
  /** The segments of the key, then the fields by name. */
  readonly fields: readonly FieldStatistics[];
}

/** The counts of one field in one sample. */
interface FieldCounts<Values> {
  readonly field: string;
  readonly types: FieldType[];
  presentCount: number;
  readonly values: Values;
}

/** The counts of one sample. On the wire. */
export interface SampleCounts extends Omit<PrefixStatistics, "fields"> {
  readonly fields: readonly FieldCounts<readonly (readonly [Scalar, number])[]>[];
}

const fieldCountMax = 100;
const segmentCountMax = 8;
const commonCountMax = 10;
const quantileCount = 11;

/** Counts the values in a sample, or in so many of its entries. */
export async function countSample(
  { entries, weight, ageMs, changed }: Sample,
  { countMax, slices }: { readonly countMax: number; readonly slices: Slices },
): Promise<SampleCounts> {
  const sampledCount = Math.min(entries.length, countMax);
  const fields = new Map<string, FieldCounts<Map<Scalar, number>>>();
  for (let place = 0; place < sampledCount; place++) {
    const entry = entries[Math.floor(place * entries.length / sampledCount)];
    for (const [field, { types, values }] of fieldsIn(entry)) {
      const counts = fields.get(field) ??
        { field, types: [] as FieldType[], presentCount: 0, values: new Map<Scalar, number>() };
      fields.set(field, counts);
      if (values.size > 0 || types.has("object")) counts.presentCount++;
      for (const type of types) if (!counts.types.includes(type)) counts.types.push(type);
      for (const value of values) counts.values.set(value, (counts.values.get(value) ?? 0) + 1);
    }
    await slices.next();
  }
  return {
    entryCount: weight * entries.length,
    sizeBytes: weight * sumBy(entries, ({ sizeBytes }) => sizeBytes),
    ...{ sampledCount, ageMs, changed },
    fields: [...fields.values()].sort((left, right) => right.presentCount - left.presentCount)
      .slice(0, fieldCountMax).map((counts) => ({ ...counts, values: [...counts.values] })),
  };
}

/** Returns the fields of an entry by their names, with their types and values. */
function fieldsIn({ key, document }: SampledEntry) {
  const found = new Map<string, { types: Set<FieldType>; values: Set<Scalar> }>();
  const note = (field: string, type: FieldType, value?: Scalar) => {
    const one = found.get(field) ?? { types: new Set(), values: new Set() };
    found.set(field, one);
    one.types.add(type);
    if (value !== undefined) one.values.add(value);
  };
  const visit = (item: unknown, field: string): void => {
    if (typeof item === "string") return note(field, "text", bytesOfText(item));
    if (typeof item === "number") return note(field, "number", finite(item));
    if (typeof item === "bigint") return note(field, "number", item);
    if (typeof item === "boolean") return note(field, "boolean", item);
    if (item === null || item === undefined) return;
    if (field !== "") note(field, Array.isArray(item) ? "array" : "object");
    if (Array.isArray(item)) return item.forEach((element) => visit(element, field));
    for (const [name, part] of Object.entries(item)) {
      visit(part, `${field}${field === "" ? "" : "."}${fieldText([name])}`);
    }
  };
  key.split("/", segmentCountMax).forEach((one, place) => note(fieldText(place + 1), "text", one));
  visit(document?.object, "");
  return found;
}

/** Adds up the counts of all shards. */
export async function summarize(
  all: readonly SampleCounts[],
  slices: Slices,
): Promise<PrefixStatistics> {
  const entryCount = sumBy(all, (one) => one.entryCount);
  const weighted = all.flatMap(({ fields, entryCount, sampledCount }) =>
    fields.map((counts) => ({ ...counts, weight: entryCount / sampledCount }))
  );
  const presentOf = (parts: typeof weighted) =>
    sumBy(parts, ({ presentCount, weight }) => presentCount * weight);
  const fields: FieldStatistics[] = [];
  const byField = [...Map.groupBy(weighted, ({ field }) => field)]
    .sort(([, left], [, right]) => presentOf(right) - presentOf(left)).slice(0, fieldCountMax);
  for (const [field, parts] of byField) {
    const merged = new Map<Scalar, { value: Scalar; seenCount: number; count: number }>();
    for (const { values, weight } of parts) {
      for (const [value, seenCount] of values) {
        const one = merged.get(value) ?? { value, seenCount: 0, count: 0 };
        merged.set(value, one);
        one.seenCount += seenCount;
        one.count += seenCount * weight;
      }
    }
    await slices.next();
    const sorted = [...merged.values()].sort((left, right) =>
      compareValues(left.value, right.value)
    );
    fields.push({
      field,
      types: fieldTypes.filter((type) => parts.some(({ types }) => types.includes(type))),
      present: presentOf(parts) / entryCount,
      distinctCount: distinctCountOf(sorted),
      isIndexed: false,
      // A value that was seen once is no more common than those that were not seen.
      common: sorted.filter(({ seenCount }) => seenCount > 1)
        .sort((left, right) => right.count - left.count).slice(0, commonCountMax)
        .map(({ value, count }) => [value, count / entryCount]),
      quantiles: quantilesOf(sorted),
    });
    await slices.next();
  }
  const orderOf = ({ field }: FieldStatistics) => field[0] === "/" ? field : `~${field}`;
  return {
    entryCount: Math.round(entryCount),
    sizeBytes: Math.round(sumBy(all, ({ sizeBytes }) => sizeBytes)),
    sampledCount: sumBy(all, ({ sampledCount }) => sampledCount),
    ageMs: Math.max(0, ...all.map(({ ageMs }) => ageMs)),
    changed: sumBy(all, (one) => one.changed * one.entryCount) / Math.max(1, entryCount),
    fields: fields.sort((left, right) => orderOf(left) < orderOf(right) ? -1 : 1),
  };
}

type Counted = readonly { value: Scalar; seenCount: number; count: number }[];

function distinctCountOf(values: Counted): number {
  if (values.length === 0) return 0;
  const seenCount = sumBy(values, (one) => one.seenCount);
  const onceCount = sumBy(values, (one) => Number(one.seenCount === 1));
  const seenShare = seenCount / sumBy(values, ({ count }) => count);
  return Math.round(seenCount * values.length / (seenCount - onceCount + onceCount * seenShare));
}

function quantilesOf(sorted: Counted): Scalar[] {
  const step = sumBy(sorted, ({ count }) => count) / (quantileCount - 1);
  const quantiles: Scalar[] = [];
  let passedCount = 0;
  for (const { value, count } of sorted) {
    passedCount += count;
    while (quantiles.length < quantileCount - 1 && quantiles.length * step < passedCount) {
      quantiles.push(value);
    }
  }
  return [...quantiles, ...sorted.slice(-1).map(({ value }) => value)];
}
