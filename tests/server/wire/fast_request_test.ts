import { deepEqual, equal, rejects } from "node:assert/strict";
import { hasInternals } from "../../../server/wire/deno_internals.ts";
import {
  readWholeBody,
  RequestHeaders,
  takeBufferedBody,
} from "../../../server/wire/fast_request.ts";

const loopback = { hostname: "127.0.0.1", port: 0, onListen() {} };
// `If-Patch` and `If-Batch` share a bit of the filter with `If-Match`.
const headers = [["If-Match", "a"], ["if-match", "b"], ["X-EMPTY", ""], ["If-Patch", "c"]];
const expected = ["a, b", "", null, null];

function read(request: Request): (string | null)[] {
  const fast = new RequestHeaders(request);
  return ["if-match", "x-empty", "origin", "if-batch"].map((name) => fast.get(name));
}

/** Sends the first part of a request, and the second once the handler runs. Returns the handler's result. */
async function handled<Result>(
  [first, second = ""]: readonly string[],
  handle: (request: Request) => Result | Promise<Result>,
): Promise<Result> {
  const { promise, resolve } = Promise.withResolvers<Result>();
  await using server = Deno.serve(loopback, async (request) => {
    const [result] = await Promise.all([handle(request), send(second)]);
    resolve(result);
    return new Response();
  });
  using connection = await Deno.connect({ hostname: "127.0.0.1", port: server.addr.port });
  const send = (text: string): Promise<number> => connection.write(new TextEncoder().encode(text));
  await send(first);
  await connection.read(new Uint8Array(1_024));
  return await promise;
}

Deno.test("RequestHeaders reads a request that a program has built", () => {
  const request = new Request("http://localhost", { headers });
  deepEqual(read(request), expected);
  equal(new RequestHeaders(request).isServed, false);
});

Deno.test("RequestHeaders reads HTTP/1.1 and HTTP/2 requests, also after the response", async () => {
  const requests: Request[] = [];
  await using server = Deno.serve(loopback, (request) => {
    requests.unshift(request);
    return Response.json(read(request));
  });
  for (const http2 of [false, true]) {
    using client = Deno.createHttpClient({ http1: !http2, http2 });
    const response = await fetch(`http://127.0.0.1:${server.addr.port}`, { headers, client });
    deepEqual(await response.json(), expected);
    equal(requests[0].headers.get("If-Match"), "a, b");
    deepEqual(read(requests[0]), expected);
  }
});

Deno.test("RequestHeaders ignores the case of names on the wire", async () => {
  const lines = headers.map(([name, value]) => `${name}: ${value}\r\n`).join("");
  deepEqual(await handled([`GET / HTTP/1.1\r\nHost: a\r\n${lines}\r\n`], read), expected);
});

const putHead = "PUT / HTTP/1.1\r\nHost: a\r\nContent-Length: 2\r\n\r\n";

Deno.test(
  "takeBufferedBody() consumes a complete body once",
  { ignore: !hasInternals },
  async () => {
    const found = await handled(
      [`${putHead}ab`],
      (request) => [takeBufferedBody(request), takeBufferedBody(request), request.bodyUsed],
    );
    deepEqual(found, [Uint8Array.of(97, 98), undefined, true]);
  },
);

Deno.test("takeBufferedBody() leaves an incomplete body unread", async () => {
  const found = await handled(
    [`${putHead}a`, "b"],
    async (request) => [takeBufferedBody(request), await request.text()],
  );
  deepEqual(found, [undefined, "ab"]);
});

Deno.test("readWholeBody() reads a late body once", async () => {
  const found = await handled([`${putHead}a`, "b"], async (request) => {
    const reading = readWholeBody(request);
    await rejects(request.bytes());
    const bytes = await reading;
    await rejects(readWholeBody(request));
    return [bytes, request.bodyUsed];
  });
  deepEqual(found, [Uint8Array.of(97, 98), true]);
});

Deno.test("readWholeBody() reads bodies in turn on one HTTP/1.1 or HTTP/2 connection", async () => {
  const ports = new Set<number>();
  await using server = Deno.serve(loopback, async (request, { remoteAddr }) => {
    ports.add(remoteAddr.port);
    return new Response(await readWholeBody(request));
  });
  for (const http2 of [false, true]) {
    using client = Deno.createHttpClient({ http1: !http2, http2 });
    for (const sizeBytes of [2_000, 0, 65_536, 1, 20_000]) {
      const body = crypto.getRandomValues(new Uint8Array(sizeBytes));
      const url = `http://127.0.0.1:${server.addr.port}`;
      deepEqual(await (await fetch(url, { method: "PUT", body, client })).bytes(), body);
    }
  }
  equal(ports.size, 2);
});

Deno.test("readWholeBody() rejects a body that the client breaks off", async () => {
  const started = Promise.withResolvers<{ reading: Promise<Uint8Array> }>();
  await using server = Deno.serve(loopback, (request) => {
    const reading = readWholeBody(request);
    started.resolve({ reading });
    return reading.then(() => new Response(), () => new Response());
  });
  const connection = await Deno.connect({ hostname: "127.0.0.1", port: server.addr.port });
  await connection.write(new TextEncoder().encode(`${putHead}a`));
  const { reading } = await started.promise;
  connection.close();
  await rejects(reading);
});

Deno.test(
  "readWholeBody() cancels the stream that it has read",
  { ignore: !hasInternals },
  async () => {
    const streams: ReadableStream[] = [];
    await handled([`${putHead}a`, "b"], async (request) => {
      const stream = request.body as ReadableStream;
      const { getReader } = stream;
      // Only a cancelled stream leaves the runtime's registry.
      stream.getReader = (() => {
        const reader = getReader.call(stream);
        const { cancel } = reader;
        reader.cancel = () => (streams.push(stream), cancel.call(reader));
        return reader;
      }) as never;
      await readWholeBody(request);
    });
    equal(streams.length, 1);
  },
);
