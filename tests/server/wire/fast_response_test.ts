import { deepEqual, equal, throws } from "node:assert/strict";
import { appendGenerated, okResponse } from "../../../server/wire/fast_response.ts";

const loopback = { hostname: "127.0.0.1", port: 0, onListen() {} };

Deno.test("appendGenerated() mixes with the standard methods, in memory and on the wire", async () => {
  const respond = (): Response => {
    const response = okResponse("x", "text/plain", false);
    appendGenerated(response, "a", "1");
    response.headers.append("b", "2");
    response.headers.delete("a");
    appendGenerated(response, "b", "4");
    const other = okResponse("y", "text/plain", false);
    appendGenerated(response, "c", "3");
    equal(other.headers.get("c"), null);
    return response;
  };
  await using server = Deno.serve(loopback, respond);
  for (const response of [respond(), await fetch(`http://127.0.0.1:${server.addr.port}`)]) {
    const found = ["a", "b", "c", "content-type"].map((name) => response.headers.get(name));
    deepEqual([...found, await response.text()], [null, "2, 4", "3", "text/plain", "x"]);
  }
});

Deno.test("okResponse() sends each client only its own bytes, over HTTP/1.1 and HTTP/2", async () => {
  const bodies = Array.from({ length: 36 }, (_, at) => new Uint8Array(64 * at).fill(at));
  for (const http2 of [false, true]) {
    const responses = bodies.map((body) => {
      const reused = body.slice();
      const response = okResponse(reused, "image/png", true);
      appendGenerated(response, "a", "1");
      reused.fill(255);
      return response;
    });
    await using server = Deno.serve(loopback, () => responses.shift() ?? Response.error());
    using client = Deno.createHttpClient({ http1: !http2, http2 });
    for (const body of bodies) {
      const response = await fetch(`http://127.0.0.1:${server.addr.port}`, { client });
      deepEqual(await response.bytes(), body);
    }
  }
});

Deno.test("okResponse() gives a reader in the process a buffer of its own", async () => {
  const response = okResponse(Uint8Array.of(1, 2, 3).subarray(1), "image/png", false);
  deepEqual(new Uint8Array(await response.arrayBuffer()), Uint8Array.of(2, 3));
});

Deno.test("okResponse() validates and trims the content type", () => {
  throws(() => okResponse("", "a\r\nb: c", true), TypeError);
  equal(okResponse("", " a/b ", true).headers.get("content-type"), "a/b");
});
