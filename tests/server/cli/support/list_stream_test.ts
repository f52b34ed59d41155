import { deepEqual, rejects } from "node:assert/strict";
import { listLines } from "../../../../server/cli/support/list_stream.ts";

const idle = '{"type":"about:blank","code":"request_timeout","detail":"Stream aborted"}\n';

function list(texts: readonly string[], paths: string[] = []): Promise<string[]> {
  const open = (path: string) =>
    Promise.resolve(
      new Response(texts[paths.push(path) - 1], { headers: { "ankylo-session": "07" } }),
    );
  return Array.fromAsync(listLines({ urlCount: 1, open, failOver() {} }, "/v1/kv"));
}

Deno.test("listLines() resumes a stream that was closed as idle, as long as it advances", async () => {
  const paths: string[] = [];
  deepEqual(await list([`a\n${idle}`, `a\nb\n${idle}`, "a\nb\nc\n"], paths), ["a", "b", "c"]);
  deepEqual(paths, ["/v1/kv", "/v1/kv?at=07", "/v1/kv?at=07"]);
  await rejects(list([`a\n${idle}`, `a\n${idle}`]), { code: "request_timeout" });
});
