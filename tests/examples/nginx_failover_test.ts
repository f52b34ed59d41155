import { deepEqual, equal } from "node:assert/strict";
import { freePorts } from "../support/free_ports.ts";
import { canUse, startListening } from "../support/installed_programs.ts";
import { isLongRun } from "../support/share.ts";
import { examplesFolder } from "./proxies.ts";

Deno.test({
  name: "nginx skips a failing node, outlasts a failure of all, and waits long only where it must",
  ignore: !isLongRun || !canUse("nginx"),
  async fn() {
    await using stack = new AsyncDisposableStack();
    const statuses = [503, 200];
    const thawed = Promise.withResolvers<void>();
    const arrived = Promise.withResolvers<void>();
    const nodes = statuses.map((_, at) =>
      stack.use(Deno.serve({ hostname: "127.0.0.1", port: 0, onListen() {} }, async (request) => {
        const { pathname, search } = new URL(request.url);
        const text = `${request.method} ${pathname}${search} ${await request.text()}`;
        if (search === "?wait=1m") arrived.resolve();
        if (pathname.includes("frozen")) await thawed.promise;
        return new Response(text, { status: statuses[at] });
      }))
    );
    stack.defer(thawed.resolve);
    const folder = Deno.makeTempDirSync({ prefix: "ankylo_nginx_" });
    stack.defer(() => Deno.removeSync(folder, { recursive: true }));
    Deno.chmodSync(folder, 0o755);
    const [port, http2Port] = freePorts(2);
    const config = Deno.readTextFileSync(new URL("nginx.conf", examplesFolder))
      .replace("# server", "server").replace(":4580", `:${port}`).replace(":4581", `:${http2Port}`)
      .replace("read_timeout 40s", "read_timeout 3s").replace(
        "upstream_timeout 10s",
        "upstream_timeout 2s",
      )
      .replaceAll(
        /^.*:4512.*$/gm,
        (line) => nodes.map(({ addr }) => line.replace("4512", String(addr.port))).join("\n"),
      );
    Deno.writeTextFileSync(`${folder}/nginx.conf`, config);
    stack.use(await startListening(["nginx", "-p", folder, "-c", `${folder}/nginx.conf`], port));
    const send = async (path: string, init: RequestInit = {}): Promise<[number, string]> => {
      const response = await fetch(`http://127.0.0.1:${port}${path}`, init);
      return [response.status, await response.text()];
    };
    const put = { method: "PUT", body: "1" };

    for (let count = 0; count < 3; count++) equal((await send("/v1/kv/a", put))[0], 200);
    statuses.fill(503);
    deepEqual(await send("/v1/kv/a", put), [503, "PUT /v1/kv/a 1"]);
    statuses.fill(200);
    equal((await send("/v1/kv/a", put))[0], 200);

    const patient = Promise.all([
      send("/ankylo/v1/kv/frozen//%20", { ...put, headers: { "ankylo-timeout": "2m" } }),
      send("/v1/admin/frozen", { ...put, method: "POST" }),
      send("/v1/kv/frozen?wait=1m"),
    ]);
    await arrived.promise;
    equal((await send("/v1/kv/frozen", { headers: { "ankylo-timeout": "4500ms" } }))[0], 504);
    thawed.resolve();
    deepEqual(await patient, [
      [200, "PUT /v1/kv/frozen//%20 1"],
      [200, "POST /v1/admin/frozen 1"],
      [200, "GET /v1/kv/frozen?wait=1m "],
    ]);
  },
});
