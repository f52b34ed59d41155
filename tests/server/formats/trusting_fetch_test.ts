import { equal, rejects, throws } from "node:assert/strict";
import { pooledFetch, trustingFetch } from "../../../server/formats/trusting_fetch.ts";
import { certificates, hasOpenssl } from "../../support/certificates.ts";

Deno.test({
  name: "trustingFetch() believes the authority that it is given, and nobody else a new one",
  ignore: !hasOpenssl,
  async fn() {
    const { cert, key, ca } = await certificates("api", "IP:127.0.0.1");
    const { ca: other } = await certificates("stranger");
    const server = Deno.serve(
      { hostname: "127.0.0.1", port: 0, cert, key, onListen() {} },
      () => new Response("hello"),
    );
    const url = `https://127.0.0.1:${server.addr.port}/`;
    try {
      for (const known of [undefined, other]) {
        const { fetch, close } = trustingFetch(known);
        await rejects(
          () => fetch(url, {}),
          (error: Error) => /certificate/i.test(String(error.cause)),
        );
        close();
      }
      const { fetch, close } = trustingFetch(ca);
      equal(await (await fetch(url, {})).text(), "hello");
      close();
    } finally {
      await server.shutdown();
    }
  },
});

Deno.test("trustingFetch() refuses what holds no certificate", () => {
  throws(() => trustingFetch("a token\n"), { message: "there is no certificate" });
  throws(
    () => trustingFetch("-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n"),
    TypeError,
  );
});

Deno.test("trustingFetch() without a pool sends a request once, on a connection of its own", async () => {
  for (const [isPooled, count] of [[true, 2], [false, 1]] as const) {
    using listener = Deno.listen({ hostname: "127.0.0.1", port: 0 });
    let putCount = 0;
    const answer = async (connection: Deno.Conn) => {
      using _ = connection;
      const bytes = new Uint8Array(1_000);
      for (;;) {
        const sizeBytes = await connection.read(bytes);
        if (sizeBytes === null) return;
        if (new TextDecoder().decode(bytes.subarray(0, 3)) === "PUT") {
          putCount++;
          return;
        }
        await connection.write(
          new TextEncoder().encode("HTTP/1.1 200 OK\r\ncontent-length: 0\r\n\r\n"),
        );
      }
    };
    const serving = (async () => {
      for await (const connection of listener) answer(connection).catch(() => {});
    })().catch(() => {});
    const { fetch, close } = trustingFetch(undefined, { isPooled });
    const url = `http://127.0.0.1:${listener.addr.port}/`;
    await (await fetch(url, {})).body?.cancel();
    await rejects(() => fetch(url, { method: "PUT", body: "a" }));
    equal(putCount, count, `pooled: ${isPooled}`);
    close();
    listener.close();
    await serving;
  }
});

Deno.test("pooledFetch() replaces all connections after a request without a response", {
  ignore: !hasOpenssl,
}, async () => {
  const { cert, key, ca } = await certificates("api", "IP:127.0.0.1");
  const [giveUp, arrived, released] = [
    new AbortController(),
    Promise.withResolvers<void>(),
    Promise.withResolvers<void>(),
  ];
  const options = { hostname: "127.0.0.1", port: 0, cert, key, onListen() {} };
  await using server = Deno.serve(options, async ({ url }, { remoteAddr }) => {
    if (url.endsWith("/slow")) {
      arrived.resolve();
      await released.promise;
    }
    return new Response(`${remoteAddr.port}`);
  });
  const send = pooledFetch(ca);
  const portOf = async (path: string, init: RequestInit = {}) =>
    await (await send(`https://127.0.0.1:${server.addr.port}${path}`, init)).text();
  const slow = portOf("/slow");
  await arrived.promise;
  const abandoned = portOf("/slow", { signal: giveUp.signal });
  const before = await portOf("/");
  giveUp.abort();
  await rejects(abandoned);
  const after = await portOf("/");
  released.resolve();
  equal(new Set([before, after, await slow]).size, 3);
  // A failure also closes the second pool.
  await rejects(portOf("/", { signal: giveUp.signal }));
});
