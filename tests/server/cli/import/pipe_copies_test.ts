import { equal, rejects } from "node:assert/strict";
import { PipeCopies } from "../../../../server/cli/import/pipe_copies.ts";

/** Returns a function that opens one pipe again and again. Its second chunk is beyond what a spool keeps in memory. */
function opener(pipes: PipeCopies, failure?: Error): () => Promise<Uint8Array> {
  async function* chunks(): AsyncGenerator<Uint8Array> {
    for (const byte of [1, 2]) yield new Uint8Array(5_000_000).fill(byte);
    if (failure !== undefined) throw failure;
  }
  const openPipe = () => Promise.resolve(ReadableStream.from(chunks()));
  return async () => await new Response(await pipes.open("-", openPipe)).bytes();
}

Deno.test("PipeCopies gives every reader the whole pipe", async () => {
  await using pipes = new PipeCopies();
  const read = opener(pipes);
  for (const bytes of [await read(), ...await Promise.all([read(), read()])]) {
    equal(bytes.length, 10_000_000);
    equal(bytes.indexOf(2), 5_000_000);
  }
});

Deno.test("PipeCopies fails every reader of a pipe that has failed", async () => {
  await using pipes = new PipeCopies();
  const read = opener(pipes, new Error("Broken pipe"));
  await rejects(read(), /Broken pipe/);
  await Promise.all([rejects(read(), /Broken pipe/), rejects(read(), /Broken pipe/)]);
});
