import { deepEqual, equal } from "node:assert/strict";
import { until } from "../../cluster/cluster_life.ts";
import { withFronts } from "../../support/server/application.ts";
import { withNode } from "../cli/harness.ts";

const encoder = new TextEncoder();
const frameTypes = { data: 0, headers: 1, reset: 3, settings: 4 };
const endHeaders = 4;

function frame(type: keyof typeof frameTypes, payload: readonly number[]): number[] {
  const flags = type === "headers" ? endHeaders : 0;
  const streamId = type === "settings" ? 0 : 1;
  return [0, 0, payload.length, frameTypes[type], flags, 0, 0, 0, streamId, ...payload];
}

/** Starts an HTTP/2 connection with the first byte of an upload. */
function partialUpload(host: string, length: string, path = "/v1/kv/a"): Uint8Array {
  const headers = {
    ":method": path.startsWith("/v1/kv/") ? "PUT" : "POST",
    ":scheme": "http",
    ":authority": host,
    ":path": path,
    "ankylo-timeout": "1m",
    ...length && { "content-length": length },
  };
  const literal = (text: string) => [text.length, ...encoder.encode(text)];
  return new Uint8Array([
    ...encoder.encode("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"),
    ...frame("settings", []),
    ...frame("headers", Object.entries(headers).flatMap((pair) => [0, ...pair.flatMap(literal)])),
    ...frame("data", [120]),
  ]);
}

for (const [reason, code] of Object.entries({ NO_ERROR: 0, CANCEL: 8 })) {
  for (const length of ["10", "500000", ""]) {
    Deno.test(`an upload of ${length || "unknown"} bytes that is reset with ${reason} stores nothing`, () =>
      withNode(async (_run, { url }) => {
        const { host, hostname, port } = new URL(url);
        // The upload holds the node's only request slot until it has been handled.
        let status = 0;
        const isBusy = async () => {
          const response = await fetch(`${url}/v1/kv/a`);
          await response.bytes();
          return (status = response.status) === 429;
        };
        using connection = await Deno.connect({ hostname, port: Number(port) });
        await connection.write(partialUpload(host, length));
        await connection.read(new Uint8Array(100));
        await until("the upload's start", isBusy);
        await connection.write(new Uint8Array(frame("reset", [0, 0, 0, code])));
        await until("the upload's end", async () => !await isBusy());
        equal(status, 404);
      }, { requestsMax: 1 }));
  }
}

// An HTTP worker passes an enqueue to the main thread.
for (const workerCount of [0, 2]) {
  Deno.test(
    `uploads of unknown size that are reset together store nothing, with ${workerCount} HTTP workers`,
    withFronts(workerCount, () =>
      withNode(async (_run, { url }) => {
        const { host, hostname, port } = new URL(url);
        const uploadCount = 200;
        const inWorkCount = async () => {
          const metrics = await (await fetch(`${url}/metrics`)).text();
          return Number(/^ankylo_http_requests_in_work\S* (\S+)$/m.exec(metrics)?.[1]);
        };
        const idleCount = await inWorkCount();
        using stack = new DisposableStack();
        const connections = [];
        for (let at = 0; at < uploadCount; at++) {
          const connection = stack.use(await Deno.connect({ hostname, port: Number(port) }));
          await connection.write(
            partialUpload(host, "", at % 2 === 0 ? "/v1/kv/a" : "/v1/queue/q"),
          );
          connections.push(connection);
        }
        await until(
          "the uploads' start",
          async () => await inWorkCount() >= idleCount + uploadCount,
        );
        const reset = new Uint8Array(frame("reset", [0, 0, 0, 8]));
        await Promise.all(connections.map((connection) => connection.write(reset)));
        await until("the uploads' end", async () => await inWorkCount() === idleCount);
        deepEqual((await (await fetch(`${url}/v1/kv`)).json()).entries, []);
      })),
  );
}
