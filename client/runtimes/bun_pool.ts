/**
 * Connections on Bun, whose `fetch` runs at most 256 requests at a time in a process. `node:http` has no such limit.
 *
 * @module
 */
import type { Pool } from "./pool.ts";
import { now } from "../core/time.ts";

/** The parts of `node:http` and `node:https` that are used. An import would break bundles for browsers. */
interface Http {
  readonly Agent: new (options: object) => { destroy(): void };
  request(url: string, options: object, respond: (message: Message) => void): {
    on(event: "error" | "close", listener: (error: unknown) => void): void;
    end(body: unknown): void;
  };
}

interface Message extends AsyncIterable<Uint8Array> {
  readonly statusCode: number;
  readonly headers: Record<string, string>;
  resume(): void;
  destroy(): void;
}

const runtime = globalThis as unknown as {
  readonly Bun: {
    readonly version: string;
    readonly semver: { order(left: string, right: string): number };
  };
  readonly process: { readonly env: object; getBuiltinModule(name: string): Http };
};

/** Long enough for the retries of the requests that have just timed out. */
const unpooledMs = 2_000;

export const isBun: boolean = "Bun" in globalThis;

/** Returns a new pool for an origin. */
export function bunPool(origin: string): Pool {
  const { Bun: bun, process } = runtime;
  // Before that release, `node:http` is built on `fetch`.
  if (bun.semver.order(bun.version, "1.4.0") < 0 || isFetchReplaced()) return unpooledAtFirst();
  const http = process.getBuiltinModule(origin.startsWith("https:") ? "https" : "http");
  const agent = new http.Agent({ keepAlive: true, proxyEnv: process.env });
  /** The owner, and each request in progress. */
  let userCount = 1;
  const release = (): void => {
    if (--userCount === 0) agent.destroy();
  };
  const send = async (url: string, init: RequestInit): Promise<Response> => {
    if (isFetchReplaced()) return await fetch(url, init);
    const { method, signal, body } = init;
    const headers: Record<string, string> = { accept: "*/*", "user-agent": `Bun/${bun.version}` };
    new Headers(init.headers).forEach((value, name) => headers[name] = value);
    const message = await new Promise<Message>((resolve, reject) => {
      const request = http.request(url, { agent, method, headers, signal }, resolve);
      userCount++;
      request.on("close", release);
      request.on("error", (error) => reject(signal?.reason ?? error));
      request.end(body);
    });
    const isRedirect = message.statusCode >= 300 && "location" in message.headers;
    if (!isRedirect) return responseOf(message);
    // The request was not executed, and `fetch` knows which headers may go to another origin. Its pool may be silent.
    message.resume();
    return await fetch(url, { ...init, keepalive: false });
  };
  return { fetch: send, close: release };
}

/** A mock or a tracer must see every request. */
function isFetchReplaced(): boolean {
  return "mock" in fetch || !Function.prototype.toString.call(fetch).includes("[native code]");
}

/** `fetch` has a single pool, which a request can only bypass, at the price of a new connection. */
function unpooledAtFirst(): Pool {
  const pooledAt = now() + unpooledMs;
  return {
    fetch: (url, init) => fetch(url, now() < pooledAt ? { ...init, keepalive: false } : init),
    close() {},
  };
}

function responseOf(message: Message): Response {
  const { statusCode: status, headers } = message;
  if (status === 204 || status === 304) {
    message.resume();
    return new Response(null, { status, headers });
  }
  const chunks = message[Symbol.asyncIterator]();
  const body = new ReadableStream({
    async pull(controller) {
      const { done, value } = await chunks.next();
      if (done) controller.close();
      else controller.enqueue(value);
    },
    cancel: () => void message.destroy(),
  });
  // A proxy may compress a response unasked.
  const coding = headers["content-encoding"] ?? "identity";
  if (coding === "identity") return new Response(body, { status, headers });
  const decoder = new DecompressionStream((coding === "br" ? "brotli" : coding) as "gzip");
  return new Response(body.pipeThrough(decoder), { status, headers });
}
