/**
 * The batched reads of commands, against a server whose responses hold only two results.
 *
 * @module
 */
import { deepEqual, rejects } from "node:assert/strict";
import { ImportSender } from "../../../../server/cli/import/sender.ts";
import { ServerCalls } from "../../../../server/cli/support/server_calls.ts";

const failures: Record<string, object> = {
  absent: { status: 404, code: "key_not_found" },
  secret: { status: 403, code: "forbidden" },
};

for (
  const refusal of [{ status: 429, code: "overloaded" }, { status: 413, code: "request_too_large" }]
) {
  Deno.test(`commands repeat only the gets that a batch has refused with ${refusal.code}`, async () => {
    const sizes: number[] = [];
    await using server = Deno.serve(
      { port: 0, hostname: "127.0.0.1", onListen() {} },
      async (request) => {
        if (request.method === "GET") return Response.json({});
        const operations: { keyBase64: string }[] = (await request.json()).operations;
        sizes.push(operations.length);
        const results = operations.map(({ keyBase64 }) => atob(keyBase64))
          .map((key, at) => at >= 2 ? refusal : failures[key] ?? { status: 200, value: key });
        return Response.json({ results });
      },
    );
    const client = new ServerCalls({ url: `http://127.0.0.1:${server.addr.port}` });
    const keys = ["a", "absent", "b", "c", "d"];
    const gets = keys.map((key) => ({ op: "get", keyBase64: btoa(key) }));
    for (
      const entries of [
        await client.getMany<{ value: string }>(keys),
        await new ImportSender(client).send(gets),
      ]
    ) {
      deepEqual(entries.map((entry) => entry?.value), ["a", undefined, "b", "c", "d"]);
    }
    deepEqual(sizes, [5, 3, 1, 5, 3, 1]);
    await rejects(client.getMany(["a", "secret"]), { code: "forbidden" });
  });
}
