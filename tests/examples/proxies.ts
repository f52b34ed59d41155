/**
 * Proxies between the examples and a node.
 *
 * @module
 */
import { freePorts } from "../support/free_ports.ts";
import { startListening } from "../support/installed_programs.ts";

export const examplesFolder = new URL("../../docs/examples/", import.meta.url);

/** Starts nginx with the manual's configuration, plus a cache that keeps whatever it may. */
export async function startNginx(
  nodeUrl: string,
): Promise<AsyncDisposable & { url: string; http2Url: string }> {
  await using stack = new AsyncDisposableStack();
  const folder = Deno.makeTempDirSync({ prefix: "ankylo_nginx_" });
  stack.defer(() => Deno.removeSync(folder, { recursive: true }));
  // Started by root, the workers run as another user.
  Deno.chmodSync(folder, 0o755);
  const [port, http2Port] = freePorts(2);
  const cache = "proxy_cache_path cache keys_zone=all:1m; proxy_cache all; " +
    "proxy_cache_valid 200 404 1h; add_header X-Cache $upstream_cache_status always;";
  const config = Deno.readTextFileSync(new URL("nginx.conf", examplesFolder))
    .replace(":4580", `:${port}`).replace(":4581", `:${http2Port}`)
    .replace("127.0.0.1:4512", new URL(nodeUrl).host).replace("http {", `http { ${cache}`);
  Deno.writeTextFileSync(`${folder}/nginx.conf`, config);
  stack.use(await startListening(["nginx", "-p", folder, "-c", `${folder}/nginx.conf`], port));
  const urls = { url: `http://127.0.0.1:${port}`, http2Url: `http://127.0.0.1:${http2Port}` };
  return Object.assign(stack.move(), urls);
}

/** Starts a proxy that ends every watch after one write, in the middle of the next event. */
export function startInterruptingProxy(nodeUrl: string): Deno.HttpServer<Deno.NetAddr> {
  return Deno.serve({ hostname: "127.0.0.1", port: 0, onListen() {} }, async (request) => {
    const { pathname, search } = new URL(request.url);
    const { method, headers } = request;
    const body = method === "PUT" || method === "POST" ? await request.bytes() : undefined;
    const response = await fetch(nodeUrl + pathname + search, { method, headers, body });
    if (pathname !== "/v1/watch" || response.body === null) return response;
    let text = "";
    for await (const bytes of response.body) {
      text += new TextDecoder().decode(bytes);
      const first = /^.*?event: set\n.*?\n\n/s.exec(text);
      if (first !== null) return new Response(`${first[0]}event: set\ndata: {"ke`, response);
    }
    return new Response(text, response);
  });
}
