import { deepEqual, equal, rejects } from "node:assert/strict";
import { givenPath, processIo, readInput } from "../../../server/cli/cli_io.ts";
import { runCli } from "../../../server/cli/run.ts";
import { readLines } from "../../../server/cli/support/read_lines.ts";
import { fakeIo, withNode } from "./harness.ts";
import { withFolder } from "../../support/temporary_folder.ts";
import * as fc from "../../support/fast_check.ts";

Deno.test("givenPath() starts from the folder in which the task was called", () => {
  const { io } = fakeIo({ environment: { ANKYLO_CALLER_FOLDER: "/a/b" } });
  equal(givenPath(io, "../c"), "/a/c");
  equal(givenPath(io, "/d"), "/d");
});

Deno.test("readInput() reads a file, and stdin for -", async () => {
  await withFolder(async (folder) => {
    await Deno.writeTextFile(`${folder}/a`, "file");
    const { io } = fakeIo({ stdin: "stdin" });
    const texts = [await readInput(io, `${folder}/a`), await readInput(io, "-")]
      .map((bytes) => new TextDecoder().decode(bytes));
    deepEqual(texts, ["file", "stdin"]);
  });
});

Deno.test("processIo() knows no variable that is not there", () => {
  equal(processIo().environment("ANKYLO_NO_SUCH_VARIABLE"), undefined);
});

function pieces(bytes: Uint8Array, length: number): ReadableStream<Uint8Array> {
  const parts: Uint8Array[] = [];
  for (let start = 0; start < bytes.length; start += length) {
    parts.push(bytes.subarray(start, start + length));
  }
  return ReadableStream.from(parts);
}

Deno.test("readLines() cuts at line breaks, however the bytes come", async () => {
  const lines = fc.array(fc.string({ unit: "grapheme" }).map((text) => text.replaceAll("\n", "")));
  await fc.assert(fc.property(lines, fc.integer({ min: 1, max: 9 }), async (texts, length) => {
    const bytes = new TextEncoder().encode(texts.map((text) => `${text}\n`).join(""));
    const found = await Array.fromAsync(readLines(pieces(bytes, length)));
    // The decoder takes a byte order mark at the very start for none of ours.
    deepEqual(found, texts.map((text, index) => index === 0 ? text.replace(/^\ufeff/, "") : text));
  }));
});

Deno.test("readLines() counts a last line without a break, and refuses broken UTF-8", async () => {
  deepEqual(await Array.fromAsync(readLines(new Blob(["a\nb"]).stream())), ["a", "b"]);
  const broken = new Blob([new Uint8Array([0x61, 0xff])]).stream();
  await rejects(() => Array.fromAsync(readLines(broken)), { code: "invalid_line" });
});

Deno.test("a command with a value leaves stdin to the next reader", () =>
  withNode(async (run, { url }) => {
    const { io } = fakeIo({ stdin: "the rest of a list\n" });
    for (const line of ["put a 1", 'patch b {"n":1} --upsert', "queue add mail hello"]) {
      equal(await runCli([...line.split(" "), "--url", url], io), 0, line);
    }
    equal(await new Response(io.stdin).text(), "the rest of a list\n");
    equal((await run(["get", "a"])).stdout, "1");
  }));
