import { deepEqual, equal, ok, rejects } from "node:assert/strict";
import { printInPieces } from "../../../../server/cli/support/piece_writer.ts";

/** An output whose writes take a turn of the event loop, like those of a process. */
function output(): { readonly pieces: string[]; write(text: string | Uint8Array): Promise<void> } {
  const pieces: string[] = [];
  return {
    pieces,
    write: (text) =>
      new Promise((resolve) => setTimeout(() => resolve(void pieces.push(`${text}`)))),
  };
}

Deno.test("printInPieces() prints many lines in a few bounded writes", async () => {
  const io = output();
  const lines = Array.from({ length: 20_000 }, (_, at) => `line ${at}\n`);
  await printInPieces(io, async (print) => {
    for (const line of lines) await print(line);
  });
  equal(io.pieces.join(""), lines.join(""));
  ok(io.pieces.length <= 10 && io.pieces.every(({ length }) => length < 66_000));
});

Deno.test("printInPieces() holds no line back while the source waits, or when it fails", async () => {
  const io = output();
  const printing = printInPieces(io, async (print) => {
    for (const text of "abc") await print(text);
    while (io.pieces.length < 2) await new Promise((resolve) => setTimeout(resolve));
    for (const text of "de") await print(text);
    throw new Error("cut");
  });
  await rejects(printing, /cut/);
  deepEqual(io.pieces, ["a", "bc", "d", "e"]);
});

Deno.test("printInPieces() ends the source when a write fails", async () => {
  let count = 0;
  const io = { write: () => Promise.reject(new Error("broken pipe")) };
  const printing = printInPieces(io, async (print) => {
    while (++count < 1_000) await print("a");
  });
  await rejects(printing, /broken pipe/);
  ok(count < 10);
});
