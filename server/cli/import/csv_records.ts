/**
 * Reads CSV and TSV. With `--key`, each row becomes a JSON object. Otherwise, each row is an entry
 * with the columns of `ankylo export`.
 *
 * @module
 */
import { Buffer } from "node:buffer";
import { readExportedEntry } from "../import_line.ts";
import { peek } from "./byte_input.ts";
import { detectContentType, type InputRecord } from "./changes.ts";
import { cellJson, type Column, inferColumns, totalLabel } from "./csv_columns.ts";
import { columnIndex, entryColumns, findLayout, type Layout } from "./csv_layout.ts";
import { readRows, type Row } from "./csv_rows.ts";
import type { KeyTemplate } from "./key_template.ts";
import type { ImportChunk, SourceContext } from "./source.ts";
import { type TextInput, undecodable, undecodableReason } from "./text_input.ts";

type ConvertRow = (row: Row) => InputRecord;

const sampleRowCount = 1_000;
const sampleLengthMax = 8_388_608;

export async function* readCsv(input: TextInput): AsyncGenerator<ImportChunk<InputRecord>> {
  const { template, skipCount, options, context } = input;
  if (input.head.trim() === "" && input.head.length < 65_536) return;
  const layout = await findLayout(input);
  const { names } = layout;
  const misfitOf = ({ cells }: Row) =>
    misfit(cells, { count: names.length, padRows: options.padRows });
  // The sample includes skipped rows, so that a resumed import infers the same types.
  const sample: Row[] = [];
  const keyIndexes = template?.fields.map((field) => columnIndex(names, field)) ?? [];
  let rowCount = 0;
  let length = 0;
  const [, chunks] = await peek(
    dataRows(input, layout),
    (seen) =>
      seen[seen.length - 1].some((row) => {
        const hasKey = keyIndexes.every((index) => row.cells[index]);
        if (hasKey && misfitOf(row) === undefined) sample.push(row);
        length += row.cells.join().length;
        return ++rowCount >= sampleRowCount || length >= sampleLengthMax;
      }),
  );
  const convert = template === undefined
    ? entryConverter(names)
    : recordConverter(inferColumns(sample, { layout, input }), { template, context });
  const recordOf = (row: Row): InputRecord => {
    let reason = misfitOf(row);
    try {
      if (reason === undefined) return convert(row);
    } catch (error) {
      reason = (error as Error).message;
    }
    return { line: row.line, reason: `Invalid row: ${reason}` };
  };
  for await (const rows of chunks) {
    const records = rows.filter(({ line }) => line > skipCount).map(recordOf);
    const skipped = template === undefined
      ? rows.filter(({ line }) => line <= skipCount).map(recordOf)
      : [];
    yield { records, skipped, position: records.at(-1)?.line?.toString() };
  }
}

async function* dataRows(
  input: TextInput,
  { dialect, names, headerLine }: Layout,
): AsyncGenerator<Row[]> {
  for await (
    const rows of readRows(input.texts, { dialect, sizeBytesMax: input.options.maxRecordSize })
  ) {
    yield rows.filter(({ line, cells }) => {
      if (line <= headerLine) return false;
      const isHeader = names.length > 1 &&
        names.every((name, index) => cells[index]?.trim() === name);
      if (isHeader) input.context.note("rows skipped because they repeat the header");
      return !isHeader;
    });
  }
}

function misfit(
  cells: readonly string[],
  { count, padRows }: { readonly count: number; readonly padRows?: boolean },
): string | undefined {
  if (cells.some((cell) => cell.includes(undecodable))) return undecodableReason;
  if (cells.length === count) return undefined;
  const found = `expected ${count} fields but found ${cells.length}`;
  if (cells.length < count) {
    return padRows === true ? undefined : `${found}; use --pad-rows if the last fields are empty`;
  }
  if (cells.slice(count).every((cell) => cell.trim() === "")) return undefined;
  return `${found}; quote fields that contain the delimiter, or name all columns with --columns`;
}

function recordConverter(
  columns: readonly Column[],
  { template, context }: { readonly template: KeyTemplate; readonly context: SourceContext },
): ConvertRow {
  const names = columns.map(({ name }) => name);
  const keyIndexes = template.fields.map((field) => columnIndex(names, field));
  const labels = names.map((name) => `${JSON.stringify(name)}:`);
  const isUnnamed = names.map((name, index) => name === `column${index + 1}`);
  const keyPart = (cell = "", { type, name }: Column) => {
    if (type === "string") return cell;
    if (totalLabel.test(cell.trim())) {
      throw new TypeError(
        `"${cell}" looks like a summary row; remove it, or declare "${name}" as a string with --types`,
      );
    }
    if (!/^\d[.,]\d+E\+\d\d$/.test(cell)) return cell.trim();
    throw new TypeError(
      `${cell} in key column "${name}" looks like an ID that a spreadsheet rounded; ` +
        "export the column as text, or declare it as a string with --types",
    );
  };
  return ({ cells, line }) => {
    let fields = "";
    for (let index = 0; index < columns.length; index++) {
      const cell = cells[index] ?? "";
      if (cell === "" && isUnnamed[index]) continue;
      fields += (fields === "" ? "" : ",") + labels[index] +
        cellJson(cell, columns[index], context);
    }
    const key = template.build(keyIndexes.map((index) => keyPart(cells[index], columns[index])));
    return { line, key, value: `{${fields}}`, contentType: "application/json" };
  };
}

function entryConverter(names: readonly string[]): ConvertRow {
  const indexes = entryColumns.map((name) => columnIndex(names, name));
  return ({ cells, line }) => {
    const [key, keyBase64, value, valueBase64, type, _versionstamp, expiresAt, ttl] = indexes.map((
      index,
    ) => cells[index] || undefined);
    const contentType = unguarded(type);
    if (key !== undefined && (keyBase64 ?? valueBase64 ?? expiresAt ?? ttl) === undefined) {
      return { line, key, value: value ?? "", contentType };
    }
    if (value !== undefined && valueBase64 !== undefined) {
      throw new TypeError("value and valueBase64 are mutually exclusive");
    }
    const base64 = unguarded(valueBase64) ?? Buffer.from(value ?? "").toBase64();
    const entry = {
      key,
      keyBase64: unguarded(keyBase64),
      valueBase64: base64,
      contentType: contentType ?? detectContentType(Buffer.from(base64, "base64")),
      expiresAt,
      ttl: ttl?.replace(/^\d+$/, "$&s"),
    };
    return { line, ...readExportedEntry(JSON.stringify(entry), Date.now() * 1_000) };
  };
}

/** Removes the apostrophes with which `export` prevents formulas in base64 and content types. */
function unguarded(cell: string | undefined): string | undefined {
  return cell?.replace(/(^|[;\t])'(?=['"]*[-=+@])/g, "$1");
}
