import { deepEqual, equal } from "node:assert/strict";
import { commitsOf } from "../../../client/changes/watch.ts";
import { LineBuffer } from "../../../client/core/lines.ts";
import { readLines } from "../../../server/cli/support/read_lines.ts";

function streamOf(text: string, chunkSizeBytes: number): ReadableStream<Uint8Array> {
  const bytes = new TextEncoder().encode(text);
  return ReadableStream.from(Array.from(
    { length: Math.ceil(bytes.length / chunkSizeBytes) },
    (_, at) => bytes.subarray(at * chunkSizeBytes, (at + 1) * chunkSizeBytes),
  ));
}

async function dataOf(stream: ReadableStream<Uint8Array>): Promise<string[]> {
  const commits = await Array.fromAsync(commitsOf(new Response(stream), AbortSignal.any([])));
  return commits.flatMap(({ events }) => events.map(({ data }) => data));
}

Deno.test("LineBuffer keeps empty lines and the unfinished one", () => {
  const buffer = new LineBuffer();
  deepEqual(["a", "b\n\nc", "", "\nd"].map((one) => buffer.push(one)), [[], ["ab", ""], [], ["c"]]);
  equal(buffer.rest, "d");
});

Deno.test("commitsOf() finds each event, wherever the chunks end", async () => {
  const text =
    ': hello\n\nevent: set\ndata: "é"\n\nevent: set\nid: 1\ndata: 2\n\nevent: set\nid: 2\ndata: 3\n';
  for (let size = 1; size < 20; size++) deepEqual(await dataOf(streamOf(text, size)), ['"é"', "2"]);
});

Deno.test("the readers of watches and lists search a long line once", async () => {
  const value = "x".repeat(200_000);
  const { split } = String.prototype;
  let searchedLength = 0;
  String.prototype.split = function (this: string, ...given: unknown[]): string[] {
    searchedLength += this.length;
    return Reflect.apply(split, this, given);
  };
  try {
    deepEqual(await dataOf(streamOf(`event: set\nid: 1\ndata: ${value}\n\n`, 1_000)), [value]);
    deepEqual(await Array.fromAsync(readLines(streamOf(`${value}\n`, 1_000))), [value]);
  } finally {
    String.prototype.split = split;
  }
  equal(Math.round(searchedLength / value.length), 2);
});
