/**
 * The `fetch` of a client that is given none.
 *
 * Deno sends even loopback requests, with their token, to the proxy in `HTTP_PROXY`. It reads `NO_PROXY` when it
 * creates an HTTP client, so loopback gets a client of its own if the program may access these variables.
 *
 * @module
 */

/** The parts of Deno that are used. Other runtimes lack them. */
interface DenoRuntime {
  readonly env: {
    get(name: string): string | undefined;
    set(name: string, value: string): void;
    delete(name: string): void;
  };
  readonly permissions?: { querySync?(wanted: object): { readonly state: string } };
  createHttpClient?(options: object): object;
}

const loopbackUrl = /^https?:\/\/(localhost|127(\.\d+){3}|\[::1\]|0\.0\.0\.0)(:\d+)?\//i;
let direct: { readonly client?: object } | undefined;

/** Sends a request with the runtime's `fetch`, and to loopback without a proxy. */
export function defaultFetch(url: string, init: RequestInit): Promise<Response> {
  if (direct === undefined && loopbackUrl.test(url)) direct = { client: directClient() };
  const isDirect = direct?.client !== undefined && loopbackUrl.test(url);
  return fetch(url, isDirect ? { ...init, ...direct } as RequestInit : init);
}

function directClient(): object | undefined {
  const deno = (globalThis as { Deno?: unknown }).Deno as DenoRuntime | undefined;
  const isAllowed = (variable: string) =>
    deno?.permissions?.querySync?.({ name: "env", variable }).state === "granted";
  if (!deno || !isAllowed("NO_PROXY")) return undefined;
  const names = ["http_proxy", "https_proxy", "all_proxy"].flatMap((
    name,
  ) => [name, name.toUpperCase()]);
  if (!names.some((name) => isAllowed(name) && deno.env.get(name))) return undefined;
  const before = deno.env.get("NO_PROXY");
  deno.env.set("NO_PROXY", `${before ? `${before},` : ""}localhost,127.0.0.0/8,::1,0.0.0.0`);
  try {
    return deno.createHttpClient?.({});
  } finally {
    if (before === undefined) deno.env.delete("NO_PROXY");
    else deno.env.set("NO_PROXY", before);
  }
}
