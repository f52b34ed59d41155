/**
 * Converts the rows of a table to JSON documents under `--key`.
 *
 * @module
 */
import { unguardFormulas } from "../../formats/column_cells.js";
import { shorten } from "../support/output.ts";
import type { InputRecord } from "./changes.ts";
import { isLiteral, textCellJson } from "./column_cells.ts";
import { cellConverter, type Column, type ConvertCell, keyPartConverter } from "./csv_cells.ts";
import { inferColumns } from "./csv_columns.ts";
import { columnIndex, exportKeyColumns, type Layout } from "./csv_layout.ts";
import { documentBuilder, isBlank, isPath } from "./csv_nesting.ts";
import type { Row } from "./csv_rows.ts";
import { type KeyTemplate, rowNumberField } from "./key_template.ts";
import type { ColumnType } from "./options.ts";
import type { TextInput } from "./text_input.ts";

interface Table {
  readonly layout: Layout;
  readonly input: TextInput;
  readonly template: KeyTemplate;
}

type BuildDocument = (row: Row) => string;

const plainNote = "values without fields, imported as JSON " +
  "(an NDJSON download keeps content types and binary values)";
const guardNote = "cells that keep an apostrophe before text that looks like a formula " +
  "(if `export --columns` added it, use --from-export)";

/** @param rows The rows from which column types are inferred. */
export async function documentConverter(
  rows: AsyncIterable<readonly Row[]>,
  table: Table,
): Promise<(row: Row) => InputRecord> {
  const { layout, input, template } = table;
  const { options, context } = input;
  const isExport = options.fromExport ?? layout.exported !== undefined;
  // A spreadsheet saves other quotes than the export wrote, so the types must then be inferred.
  const hasTypes = isExport && layout.exported === "intact" && options.amounts !== true;
  const types = new Map<string, ColumnType>([["*", "string"], ...options.types ?? []]);
  const implied = hasTypes ? { null: options.null ?? [""], types } : {};
  const columns = await inferColumns(rows, {
    layout,
    input: { ...input, options: { ...options, ...implied, fromExport: isExport } },
  });
  const names = columns.map(({ name }) => name);
  const omitsEmpty = options.null !== false && options.null?.includes("") !== true;
  const values = columns.map((column): ConvertCell => {
    if (!isExport) return ordinaryCell(column, input);
    const convert = exportedCell(column, { ...table, hasTypes });
    return (cell, isQuoted) => {
      if (!isQuoted && cell === "" && omitsEmpty) return "";
      return !isQuoted && cell === "null" && hasTypes ? cell : convert(cell, isQuoted);
    };
  });
  if (isExport) {
    context.explain(
      "reading an export of columns: restoring nested fields and removing formula apostrophes " +
        "(override with --no-from-export). Each row replaces the whole value of its key" +
        (omitsEmpty ? ", and empty cells are left out (make them null with --null '')" : ""),
    );
  }
  const build = isExport || options.nested === true
    ? nestedBuilder(values, { names, input, isExport })
    : flatBuilder(values, { names, input });
  const keyIndexes = template.fields.map((field) => columnIndex(names, field));
  const keyParts = keyIndexes.map((index): ConvertCell | undefined => {
    if (index < 0) return undefined;
    const convert = keyPartConverter(columns[index], context);
    return isExport ? (cell, isQuoted) => convert(unguardFormulas(cell), isQuoted) : convert;
  });
  return (row) => {
    const { cells, line, quoted } = row;
    const key = template.build(
      keyIndexes.map((index, at) =>
        keyParts[at]?.(cells[index] ?? "", quoted?.[index] === true) ??
          (template.fields[at] === rowNumberField ? template.rowCount : undefined)
      ),
    );
    return { line, key, value: build(row), contentType: "application/json" };
  };
}

function ordinaryCell(column: Column, { options, context }: TextInput): ConvertCell {
  const convert = cellConverter(column, context);
  if (column.type !== "string" || column.isExact || options.fromExport === false) return convert;
  return (cell, isQuoted) => {
    if (cell[0] === "'" && unguardFormulas(cell) !== cell) context.note(guardNote);
    return convert(cell, isQuoted);
  };
}

function exportedCell(
  column: Column,
  { layout, input: { options, context }, hasTypes }: Table & { readonly hasTypes: boolean },
): ConvertCell {
  const isDeclared = [...options.types?.keys() ?? []].some((name) =>
    name === "*" || layout.names[columnIndex(layout.names, name)] === column.name
  );
  if (isDeclared || column.type !== "string") {
    const convert = cellConverter(column, context);
    return (cell, isQuoted) => convert(unguardFormulas(cell), isQuoted);
  }
  return (cell, isQuoted) => {
    if (!isQuoted && column.markers.includes(cell)) return "null";
    return hasTypes && !isQuoted && isLiteral(cell) ? cell : textCellJson(cell);
  };
}

function flatBuilder(
  values: readonly ConvertCell[],
  { names, input }: { readonly names: readonly string[]; readonly input: TextInput },
): BuildDocument {
  const path = names.find(isPath);
  if (path !== undefined) {
    input.context.explain(
      `columns such as "${shorten(path, 100)}" become fields with a dot in their name; ` +
        "to import them as nested fields, use --nested",
    );
  }
  const labels = names.map((name) => `${JSON.stringify(name)}:`);
  const laterLabels = labels.map((label) => `,${label}`);
  const isUnnamed = names.map((name, index) => name === `column${index + 1}`);
  return ({ cells, quoted }) => {
    // One join leaves far less garbage than a concatenation for each cell.
    const parts = ["{"];
    for (let index = 0; index < names.length; index++) {
      const cell = cells[index] ?? "";
      if (cell === "" && isUnnamed[index]) continue;
      const label = parts.length === 1 ? labels[index] : laterLabels[index];
      parts.push(label, values[index](cell, quoted?.[index] === true));
    }
    parts.push("}");
    return parts.join("");
  };
}

/** The key is the first column, unless the columns were reordered in a spreadsheet. */
function exportedKeyIndex(names: readonly string[]): number {
  const indexes = [...exportKeyColumns].map((name) => columnIndex(names, name));
  return indexes.includes(0) ? 0 : indexes.findLast((index) => index >= 0) ?? -1;
}

function nestedBuilder(
  values: readonly ConvertCell[],
  { names, input: { context }, isExport }: {
    readonly names: readonly string[];
    readonly input: TextInput;
    readonly isExport: boolean;
  },
): BuildDocument {
  // The exported key was no field of the document.
  const keyIndex = isExport ? exportedKeyIndex(names) : -1;
  // The dashboard writes arrays whole, and has a column for values that are not documents.
  const isDownload = names[keyIndex] === "(key)";
  const plainIndex = isDownload ? names.indexOf("(value)") : -1;
  const fields = names.map((name, index) =>
    index === keyIndex || index === plainIndex ? undefined : isExport ? unguardFormulas(name) : name
  );
  const build = documentBuilder(fields, {
    hasPositions: !isDownload,
    dropsNulls: isExport,
    onOverlap: (name, outer) =>
      context.explain(
        `column "${name}" becomes a field with a dot in its name, because "${outer}" is also a column`,
      ),
  });
  return ({ cells, quoted }) => {
    const row = values.map((convert, index) =>
      index === keyIndex ? "" : convert(cells[index] ?? "", quoted?.[index] === true)
    );
    if (plainIndex < 0 || isBlank(row[plainIndex])) return build(row);
    if (row.some((json, index) => fields[index] !== undefined && !isBlank(json))) {
      throw new TypeError('the row has both fields and a "(value)"; clear one or the other');
    }
    context.note(plainNote);
    return row[plainIndex];
  };
}
