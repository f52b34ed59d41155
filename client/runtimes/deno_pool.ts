/**
 * Deno's HTTP clients. They inherit the certificate authorities and proxies of the process.
 *
 * Deno sends even loopback requests, with their token, to the proxy in `HTTP_PROXY`. It reads `NO_PROXY` when it
 * creates an HTTP client, so loopback gets a client of its own if the program may access these variables.
 *
 * @module
 */
import { type Pool, withConnections } from "./pool.ts";

type HttpClient = { close(): void };

/** The parts of Deno that are used. Other runtimes lack them. */
interface DenoRuntime {
  readonly env: {
    get(name: string): string | undefined;
    set(name: string, value: string): void;
    delete(name: string): void;
  };
  readonly permissions?: { querySync?(wanted: object): { readonly state: string } };
  readonly test?: { readonly name: string };
  createHttpClient?(options: object): HttpClient;
}

const deno = (globalThis as { Deno?: unknown }).Deno as DenoRuntime | undefined;
const loopbackUrl = /^https?:\/\/(localhost|127(\.\d+){3}|\[::1\]|0\.0\.0\.0)(:\d+)?\//i;
let direct: { readonly client?: HttpClient } | undefined;

/** True in `deno test`, whose resource sanitizer reports a pool that stays open. */
export const isDenoTest: boolean = deno?.test !== undefined && deno.test.name !== "noopTest";

/**
 * Returns true if a permanent pool is known to be harmless. The resource sanitizer of `deno test` would report it, and
 * a program's wrapper of `fetch` might prefer it to its own client, which may hold a certificate.
 */
export function canKeepDenoPool(): boolean {
  return deno?.test?.name === "noopTest" && String(fetch).includes("lazyFetch");
}

/** Returns a new pool for an origin; undefined on other runtimes. */
export function denoPool(origin: string): Pool | undefined {
  const options = { http2: false };
  const isDirect = loopbackUrl.test(`${origin}/`) && canBypassProxy();
  const client = isDirect ? directClient(options) : deno?.createHttpClient?.(options);
  return client && {
    fetch: (url, init) => fetch(url, withConnections(bypassingProxy(url, init), "client", client)),
    close: () => client.close(),
  };
}

/** Returns the options with which `fetch` reaches a loopback URL directly. */
export function bypassingProxy(url: string, init: RequestInit): RequestInit {
  if (direct === undefined && loopbackUrl.test(url)) {
    direct = { client: canBypassProxy() ? directClient({}) : undefined };
  }
  return direct?.client && loopbackUrl.test(url) ? { ...init, ...direct } as RequestInit : init;
}

function canBypassProxy(): boolean {
  const isAllowed = (variable: string): boolean =>
    deno?.permissions?.querySync?.({ name: "env", variable }).state === "granted";
  return isAllowed("NO_PROXY") && ["http_proxy", "https_proxy", "all_proxy"]
    .flatMap((name) => [name, name.toUpperCase()])
    .some((name) => isAllowed(name) && deno?.env.get(name));
}

function directClient(options: object): HttpClient | undefined {
  if (!deno) return undefined;
  const before = deno.env.get("NO_PROXY");
  deno.env.set("NO_PROXY", `${before ? `${before},` : ""}localhost,127.0.0.0/8,::1,0.0.0.0`);
  try {
    return deno.createHttpClient?.(options);
  } finally {
    if (before === undefined) deno.env.delete("NO_PROXY");
    else deno.env.set("NO_PROXY", before);
  }
}
