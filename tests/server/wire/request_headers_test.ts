import { deepEqual } from "node:assert/strict";
import { RequestHeaders } from "../../../server/wire/request_headers.ts";

const given: [string, string][] = [["If-Match", "a"], ["if-match", "b"], ["X-EMPTY", ""]];

function read(headers: Headers) {
  const fast = new RequestHeaders(headers);
  return ["if-match", "x-empty", "origin"].map((name) => fast.get(name));
}

Deno.test("RequestHeaders finds what Headers finds, also after changes", () => {
  const headers = new Headers(given);
  deepEqual(read(headers), ["a, b", "", null]);
  headers.delete("x-empty");
  headers.set("Origin", "o");
  deepEqual(read(headers), ["a, b", null, "o"]);
});

Deno.test("RequestHeaders reads requests of the runtime's server, over HTTP/1.1 and HTTP/2", async () => {
  await using server = Deno.serve(
    { hostname: "127.0.0.1", port: 0, onListen() {} },
    ({ headers }) => Response.json(read(headers)),
  );
  for (const http2 of [false, true]) {
    using client = Deno.createHttpClient({ http1: !http2, http2 });
    const response = await fetch(`http://127.0.0.1:${server.addr.port}`, {
      headers: given,
      client,
    });
    deepEqual(await response.json(), ["a, b", "", null]);
  }
});
