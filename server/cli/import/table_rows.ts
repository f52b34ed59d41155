/**
 * Selects the parser for a table's dialect.
 *
 * @module
 */
import { readCopyRows } from "./copy_text.ts";
import { readRows, type Row, type RowOptions } from "./csv_rows.ts";

export function readTable(
  texts: AsyncIterable<string> | Iterable<string>,
  options: RowOptions,
): AsyncGenerator<Row[]> {
  return (options.dialect.copy === "text" ? readCopyRows : readRows)(texts, options);
}
