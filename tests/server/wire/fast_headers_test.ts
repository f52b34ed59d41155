import { deepEqual } from "node:assert/strict";
import {
  appendGenerated,
  RequestHeaders,
  textResponse,
} from "../../../server/wire/fast_headers.ts";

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
    ({ headers }) => Response.json([...read(headers), headers.get("If-Match")]),
  );
  for (const http2 of [false, true]) {
    using client = Deno.createHttpClient({ http1: !http2, http2 });
    const response = await fetch(`http://127.0.0.1:${server.addr.port}`, {
      headers: given,
      client,
    });
    deepEqual(await response.json(), ["a, b", "", null, "a, b"]);
  }
});

Deno.test("RequestHeaders distinguishes names that share a bit of its filter", () => {
  const long = "h".repeat(40);
  const fast = new RequestHeaders(new Headers([[long, "1"], ["if-patch", "2"]]));
  deepEqual([long, "if-patch", "if-match"].map((name) => fast.get(name)), ["1", "2", null]);
});

Deno.test("appendGenerated() mixes with the standard methods, in memory and on the wire", async () => {
  const respond = () => {
    const response = textResponse("x", "text/plain");
    appendGenerated(response.headers, "a", "1");
    response.headers.append("b", "2");
    appendGenerated(response.headers, "c", "3");
    response.headers.delete("a");
    appendGenerated(response.headers, "b", "4");
    return response;
  };
  await using server = Deno.serve({ hostname: "127.0.0.1", port: 0, onListen() {} }, respond);
  for (const response of [respond(), await fetch(`http://127.0.0.1:${server.addr.port}`)]) {
    const found = ["a", "b", "c", "content-type"].map((name) => response.headers.get(name));
    deepEqual([...found, await response.text()], [null, "2, 4", "3", "text/plain", "x"]);
  }
});
