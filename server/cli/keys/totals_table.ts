/**
 * The options of `ankylo list` for groups and totals, and the table of their results.
 *
 * @module
 */
import type { Command } from "commander";
import { fieldText, measureKinds, parseGroupFields } from "../../node/values.ts";
import type { CliIo } from "../cli_io.ts";
import { type EntryFields, shownValue } from "../support/entry_text.ts";
import { printTable } from "../support/output.ts";

type Kind = typeof measureKinds[number];

/** Comma-separated fields, as the API takes them. */
export type TotalsOptions = { readonly [Name in Kind | "group"]?: string };

type Row =
  & EntryFields
  & { readonly count: number }
  & { readonly [Name in Kind]?: Readonly<Record<string, unknown>> };

/** Adds `--group`, `--sum`, `--avg`, `--min` and `--max`. */
export function withTotalsOptions(command: Command): Command {
  const joined = (fields: string, before?: string) => before ? `${before},${fields}` : fields;
  return command
    .option("--group <fields>", "count the keys for each combination of up to 4 fields", joined)
    .option("--sum <fields>", "print the exact sum of the numbers in each field", joined)
    .option("--avg <fields>", "print the mean of the numbers in each field", joined)
    .option("--min <fields>", "print the least value of each field", joined)
    .option("--max <fields>", "print the greatest value of each field", joined);
}

/** Returns the query parameters for groups and totals; undefined if there are none. */
export function totalsQueryOf(
  { group, sum, avg, min, max }: TotalsOptions,
): TotalsOptions | undefined {
  return (group ?? sum ?? avg ?? min ?? max) === undefined
    ? undefined
    : { group, sum, avg, min, max };
}

/** Prints a row for each group, or one for all matches. */
export async function printTotals(
  io: CliIo,
  response: Record<string, unknown>,
  { group }: TotalsOptions,
): Promise<void> {
  const rows = (response.groups ?? [response]) as readonly Row[];
  const fields = group === undefined ? [] : parseGroupFields(group).map(fieldText);
  const measures = measureKinds.flatMap((kind) =>
    Object.keys(rows.at(0)?.[kind] ?? {}).map((field) => ({ kind, field }))
  );
  const valuesOf = (row: Row): readonly EntryFields[] =>
    Array.isArray(row.value)
      ? row.value.map((value) => value?.valueBase64 === undefined ? { value } : value)
      : fields.map(() => row);
  await printTable(
    io,
    [
      ...fields.length === 1 ? ["value"] : fields,
      "count",
      ...measures.map(({ kind, field }) => `${kind}(${field})`),
    ],
    rows.map((row) => [
      // `"1"` and `1` are different groups.
      ...valuesOf(row).map((value) => shownValue(value, { isQuoted: true })),
      String(row.count),
      ...measures.map(({ kind, field }) => {
        const value = row[kind]?.[field];
        const lengthMax = typeof value === "string" ? undefined : Infinity;
        return shownValue({ value }, { isQuoted: true, lengthMax });
      }),
    ]),
  );
}
