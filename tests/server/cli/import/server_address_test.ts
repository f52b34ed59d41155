import { deepEqual } from "node:assert/strict";
import { endpointsOf, serverAddressOf } from "../../../../server/cli/import/server_address.ts";
import { withStub } from "../harness.ts";
import { expectOutcome } from "./live_sources.ts";

Deno.test("serverAddressOf() decodes credentials and supplies the port", () => {
  deepEqual(serverAddressOf(new URL("redis://me:a@b+%2F@[::1]"), { port: 6379 }), {
    host: "[::1]",
    port: 6379,
    user: "me",
    password: "a@b+/",
    tls: undefined,
  });
});

Deno.test("import prints no password for a malformed URL or the wrong kind of server", () =>
  withStub(() => new Response("{}"), async (run) => {
    await using echo = Deno.serve(
      { hostname: "127.0.0.1", port: 0, onListen() {} },
      async (request) => new Response(await request.text()),
    );
    const host = `127.0.0.1:${echo.addr.port}`;
    for (const scheme of ["etcd", "redis"]) {
      for (
        const rest of [
          `me:s3cret/@${host}`,
          `me:s3cret%@${host}`,
          `${host}#s3cret`,
          `${host}/s3cret`,
          `${host}?password=s3cret`,
        ]
      ) {
        await expectOutcome(run(["import", `${scheme}://${rest}`]), 2, /invalid_usage/);
      }
    }
    await expectOutcome(run(["import", `etcd://me:s3cret@${host}`]), 1, /source_unsupported/);
  }));

Deno.test("endpointsOf() gives each host the credentials and parameters", () => {
  for (const hosts of ["a:1,[::1]:2", "a:1,etcd://[::1]:2"]) {
    deepEqual(endpointsOf(`etcd://u:p,w@${hosts}?cacert=/c,a`), [
      "etcd://u:p,w@a:1?cacert=/c,a",
      "etcd://u:p,w@[::1]:2?cacert=/c,a",
    ]);
  }
});
