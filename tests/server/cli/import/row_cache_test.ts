import { deepEqual, equal, rejects } from "node:assert/strict";
import type { Row } from "../../../../server/cli/import/csv_rows.ts";
import { RowCache } from "../../../../server/cli/import/row_cache.ts";

function facts({ cells, line, quoted, isMultiline = false }: Row): unknown[] {
  return [cells, line, cells.map((_, at) => quoted?.[at] === true), isMultiline];
}

Deno.test("RowCache returns the rows that it has kept, also from its temporary file", async () => {
  const chunks: Row[][] = [
    [{ cells: ["", "é😀\0", "a\nb"], line: 1, quoted: [true, false, true], isMultiline: true }],
    [],
    ...[3, 4, 5].map((line) => [{ cells: [`${line}`.repeat(4e6), ""], line, quoted: undefined }]),
    [{ cells: [""], line: 2 ** 40, quoted: undefined }],
  ];
  using cache = new RowCache();
  deepEqual(await Array.fromAsync(cache.keep(ReadableStream.from(chunks))), chunks);
  equal(cache.isComplete, true);
  deepEqual((await Array.fromAsync(cache.rows())).flat().map(facts), chunks.flat().map(facts));
  equal(cache.progress, 1);
});

Deno.test("RowCache is incomplete after a fault in the table", async () => {
  async function* faulty(): AsyncGenerator<Row[]> {
    yield [{ cells: ["a"], line: 1, quoted: undefined }];
    throw new RangeError("fault");
  }
  using cache = new RowCache();
  await rejects(Array.fromAsync(cache.keep(faulty())), RangeError);
  equal(cache.isComplete, false);
});
