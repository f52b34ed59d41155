/**
 * The errors of common first attempts say what to do instead.
 *
 * @module
 */
import { doesNotMatch, match } from "node:assert/strict";
import { problem } from "../../../../support/server/harness.ts";
import { cli, withNode } from "../../../cli/harness.ts";

Deno.test("an HTTP error names its remedy", () =>
  withNode(async (run, { url }) => {
    const large = "x".repeat(1_025);
    await run(["put", "text", "1"]);
    await run(["put", "object", "{}", "-t", "json"]);
    const writing = (op: string, key: string, value: unknown): object => ({
      mutations: [{ op, key, value }],
    });
    for (
      const [line, body, status, remedy] of [
        ["PUT /v1/kv/a", large, 413, /--value-size-max/],
        ["POST /v1/queue/q", large, 413, /--value-size-max/],
        ["POST /v1/txn", writing("set", "a", large), 413, /--value-size-max/],
        ["POST /v1/txn", writing("append", "text", large.slice(1)), 413, /--value-size-max/],
        ["POST /v1/txn", writing("add", "text", 1), 400, /application\/json/],
        ["POST /v1/txn", writing("add", "object", 1), 400, /give its field/],
        ["POST /v1/txn", writing("incr", "a", 1), 400, /set, delete, add, /],
        ["GET /v1/kv/?prefix=a", undefined, 400, /remove the slash/],
        ["DELETE /v1/kv/?prefix=a", undefined, 400, /remove the slash/],
        ["GET /v1/kv/users/?limit=5", undefined, 400, /\/v1\/kv\?prefix=/],
        ["PUT /v1/kv/a?where=n=1", 1, 400, /POST \/v1\/txn/],
        ["PATCH /v1/kv/a?where=n=1", {}, 400, /POST \/v1\/txn/],
        ["DELETE /v1/kv/a?ifMatch=1", undefined, 400, /If-Match/],
        ["DELETE /v1/kv?prefix=a&where=n=1", undefined, 400, /POST \/v1\/batch/],
        ["GET /v1/kv?offset=10", undefined, 400, /cursor/],
        ["PATCH /v1/kv/object", '{"a":1}', 400, /not encoded twice/],
      ] as const
    ) {
      const [method, path] = line.split(" ");
      const init = {
        method,
        body: JSON.stringify(body),
        headers: { "content-type": "application/json" },
      };
      const code = status === 413 ? "value_too_large" : "invalid_request";
      match(`${(await problem(await fetch(url + path, init), status, code)).detail}`, remedy);
    }
  }, { valueSizeMax: "1KiB" }));

Deno.test("the CLI suggests --listen for --port, and calls a job a job", async () => {
  match((await cli(["serve", "--port", "0"])).stderr, /--listen/);
  doesNotMatch((await cli(["queue", "--help"])).stdout, /\bitems?\b/);
});
