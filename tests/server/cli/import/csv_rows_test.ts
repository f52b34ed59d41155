import { deepEqual, match } from "node:assert/strict";
import { readRows, type Row } from "../../../../server/cli/import/csv_rows.ts";
import * as fc from "../../../support/fast_check.ts";

async function outcomeOf(chunks: AsyncIterable<Row[]>): Promise<unknown[]> {
  const outcome: unknown[] = [];
  try {
    for await (const rows of chunks) outcome.push(...rows);
  } catch (error) {
    outcome.push((error as Error).message);
  }
  return outcome;
}

Deno.test("readRows yields the same rows wherever chunks end", async () => {
  const pieces = ["a", "é", " ", ",", ",", '"', '"b"', '"c""\nd"', "\n", "\r\n", "\r"];
  const chunk = fc.array(fc.nat(pieces.length - 1)).map((picks) =>
    picks.map((at) => pieces[at]).join("")
  );
  await fc.assert(
    fc.property(fc.array(chunk), fc.nat(3), async (texts, kind) => {
      const dialect = { delimiter: ",", hasQuotes: kind !== 0, isPadded: kind === 1 };
      const options = { dialect, sizeBytesMax: 1_000 };
      deepEqual(
        await outcomeOf(readRows(texts, options)),
        await outcomeOf(readRows([texts.join("")], options)),
      );
    }),
    { numRuns: 500, seed: 1 },
  );
});

Deno.test("readRows refuses an unclosed quote that swallows rows, with any line ending", async () => {
  const dialect = { delimiter: ",", hasQuotes: true, isPadded: false };
  for (const ending of ["\n", "\r\n", "\r"]) {
    const text = ['1,"a', "2,b", '3,"c"', ""].join(ending);
    match(
      String(await outcomeOf(readRows([text], { dialect, sizeBytesMax: 99 }))),
      /^line 1: a quoted/,
    );
  }
});

Deno.test("readRows numbers rows by their first line, and marks quoted cells", async () => {
  const dialect = { delimiter: ",", hasQuotes: true, isPadded: false, comment: "#" };
  const text = 'title\r\n# note\r\na,"b\r\nc"\r\n\r\n"d""",e,f\r\n';
  const rows = await outcomeOf(readRows([...text], { dialect, sizeBytesMax: 99 })) as Row[];
  deepEqual(rows.map(({ line, cells, quoted }) => [line, cells, Object.keys(quoted ?? [])]), [
    [1, ["title"], []],
    [3, ["a", "b\r\nc"], ["1"]],
    [6, ['d"', "e", "f"], ["0"]],
  ]);
  deepEqual(rows.map(({ isMultiline }) => isMultiline), [false, true, false]);
});
