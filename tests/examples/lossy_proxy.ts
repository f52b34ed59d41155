/**
 * A proxy that makes a client retry requests that the node has already applied.
 *
 * @module
 */
import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { text } from "node:stream/consumers";

/** A running proxy. */
export interface LossyProxy extends AsyncDisposable {
  readonly url: string;
  lostCount: number;
  /** Runs before each request is forwarded. */
  onRequest?: (path: string) => Promise<void>;
}

const forwardedHeaders = [
  "accept",
  "ankylo-retry-scope",
  "authorization",
  "content-type",
  "idempotency-key",
  "prefer",
];

/** Loses the first response for each `Idempotency-Key`: in turn by a 504, a cut body and a closed connection. */
export async function startLossyProxy(
  send: (path: string, init: RequestInit) => Promise<Response>,
): Promise<LossyProxy> {
  const seen = new Set<string | null>();
  const server = createServer(async (request, response) => {
    const { method, url: path = "" } = request;
    const headers = new Headers();
    for (const name of forwardedHeaders) {
      if (name in request.headers) headers.set(name, String(request.headers[name]));
    }
    const sent = await text(request) || undefined;
    await proxy.onRequest?.(path);
    const upstream = await send(path, { method, headers, body: sent });
    const body = await upstream.text();
    const key = headers.get("idempotency-key");
    const scope = upstream.headers.get("ankylo-retry-scope");
    if (scope !== null) response.setHeader("ankylo-retry-scope", scope);
    // A response that states the scope has applied nothing.
    if (seen.has(key) || scope !== null) return void response.writeHead(upstream.status).end(body);
    seen.add(key);
    const fault = proxy.lostCount++ % 3;
    if (fault === 0) response.writeHead(504).end('{"code":"outcome_unknown"}');
    else request.socket.end(fault === 1 ? 'HTTP/1.1 200 OK\r\ncontent-length: 9\r\n\r\n{"' : "");
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  const proxy: LossyProxy = {
    url: `http://127.0.0.1:${(server.address() as AddressInfo).port}`,
    lostCount: 0,
    async [Symbol.asyncDispose]() {
      await once(server.close(), "close");
    },
  };
  return proxy;
}
