/**
 * Keeps the rows from which the column types were inferred, so that the import need not parse them again.
 *
 * @module
 */
import type { Buffer } from "node:buffer";
import { deserialize, serialize } from "node:v8";
import type { Row } from "./csv_rows.ts";
import { Spool } from "./spool.ts";

/** Bounds the temporary file. A larger table is parsed twice. */
const sizeBytesMax = 1_073_741_824;

export class RowCache implements Disposable {
  /** Whether `rows` yields the whole table. */
  isComplete = false;
  /** The fraction of the table that `rows` has yielded. */
  progress = 0;
  readonly #spool = new Spool();

  /** Passes rows on, and keeps them while there is space. */
  async *keep(chunks: AsyncIterable<Row[]>): AsyncGenerator<Row[]> {
    let hasSpace = true;
    for await (const rows of chunks) {
      if (hasSpace && rows.length > 0) {
        hasSpace = this.#spool.add(pack(rows)) && this.#spool.sizeBytes <= sizeBytesMax;
        if (!hasSpace) this[Symbol.dispose]();
      }
      yield rows;
    }
    this.isComplete = hasSpace;
  }

  async *rows(): AsyncGenerator<Row[]> {
    let readBytes = 0;
    for (const bytes of this.#spool.chunks()) {
      readBytes += bytes.length;
      this.progress = readBytes / this.#spool.sizeBytes;
      yield unpack(bytes);
    }
  }

  [Symbol.dispose](): void {
    this.#spool[Symbol.dispose]();
  }
}

/**
 * Serializes the text of all cells as one string, which is much faster than a string for each.
 *
 * The counts are those of the cells in a row and of the characters in a cell. Each is doubled, and its lowest bit says
 * whether the row is multiline or the cell is quoted.
 */
function pack(rows: readonly Row[]): Buffer {
  const counts = new Uint32Array(rows.reduce((sum, { cells }) => sum + 1 + cells.length, 0));
  let at = 0;
  for (const { cells, quoted, isMultiline } of rows) {
    counts[at++] = 2 * cells.length + (isMultiline ? 1 : 0);
    for (let index = 0; index < cells.length; index++) {
      counts[at++] = 2 * cells[index].length + (quoted?.[index] ? 1 : 0);
    }
  }
  const text = rows.map(({ cells }) => cells.join("")).join("");
  return serialize([text, counts, rows.map(({ line }) => line)]);
}

function unpack(bytes: Buffer): Row[] {
  const [text, counts, lines]: [string, Uint32Array, number[]] = deserialize(bytes);
  let at = 0;
  let start = 0;
  return lines.map((line) => {
    const head = counts[at++];
    const cells = new Array<string>(head >>> 1);
    let quoted: boolean[] | undefined;
    for (let index = 0; index < cells.length; index++) {
      const count = counts[at++];
      cells[index] = text.slice(start, start += count >>> 1);
      if ((count & 1) === 1) (quoted ??= new Array(cells.length))[index] = true;
    }
    return { cells, line, quoted, isMultiline: (head & 1) === 1 };
  });
}
