/**
 * An HTTP proxy on loopback that forwards nothing.
 *
 * @module
 */

/** Starts a proxy that records each request and responds with an error status. */
export function mockProxy(status = 502): AsyncDisposable & { url: string; requests: string[] } {
  const requests: string[] = [];
  const server = Deno.serve({ hostname: "127.0.0.1", port: 0, onListen() {} }, (request) => {
    requests.push(`${request.method} ${request.url}`);
    return new Response(null, { status });
  });
  const url = `http://127.0.0.1:${server.addr.port}`;
  return { url, requests, [Symbol.asyncDispose]: () => server.shutdown() };
}
