/**
 * The proxy variables of the environment.
 *
 * The runtime applies them to every `fetch`, even to loopback, which means another machine to a proxy. Its only
 * exception is `NO_PROXY`, which it reads whenever it creates an HTTP client. Without permission to access the
 * variables, nothing here has an effect.
 *
 * @module
 */
import { BlockList, isIP } from "node:net";

/** Returns a variable of the environment. */
type Environment = (name: string) => string | undefined;

/** The variables that a process must be allowed to access. */
export const proxyVariables: readonly string[] = ["HTTP", "HTTPS", "ALL", "NO"]
  .flatMap((kind) => [`${kind}_PROXY`, `${kind.toLowerCase()}_proxy`]);

const loopback = "localhost,127.0.0.0/8,::1,0.0.0.0";

/** Tells whether the environment names a proxy. */
export function hasProxy(environment: Environment = variable): boolean {
  return proxyVariables.some((name) => !/^no/i.test(name) && environment(name));
}

/**
 * Adds loopback to `NO_PROXY`, for the HTTP clients that any thread creates from now on.
 *
 * @returns A function that undoes it.
 */
export function exemptLoopback(): () => void {
  const before = variable("NO_PROXY");
  if (!hasProxy() || !isAllowed("NO_PROXY") || !isAllowed("no_proxy")) return () => {};
  if (before?.includes(loopback)) return () => {};
  Deno.env.set("NO_PROXY", exemptions(variable).join());
  return () =>
    before === undefined ? Deno.env.delete("NO_PROXY") : Deno.env.set("NO_PROXY", before);
}

/** Creates an HTTP client that reaches loopback directly. The environment of an embedding program is kept. */
export function createHttpClient(options: Deno.CreateHttpClientOptions): Deno.HttpClient {
  const resetVariable = exemptLoopback();
  try {
    return Deno.createHttpClient(options);
  } finally {
    resetVariable();
  }
}

let sharedClient: Deno.HttpClient | undefined;

/** Like `fetch`, but reaches loopback directly. */
export function proxyAwareFetch(input: RequestInfo | URL, init?: RequestInit): Promise<Response> {
  if (!hasProxy()) return fetch(input, init);
  const { hostname } = new URL(input instanceof Request ? input.url : input);
  if (!isListed(hostname, loopback.split(","))) return fetch(input, init);
  return fetch(input, { ...init, client: sharedClient ??= createHttpClient({}) });
}

/** Returns a suffix for an error message that names the proxy for a URL; empty if there is none. */
export function proxyNote(url: string, environment: Environment = variable): string {
  const target = URL.parse(url);
  if (target === null) return "";
  const name = ["all_proxy", `${target.protocol.slice(0, -1)}_proxy`]
    .flatMap((lower) => [lower.toUpperCase(), lower]).find((name) => environment(name));
  if (name === undefined || isListed(target.hostname, exemptions(environment))) return "";
  const address = environment(name)?.replace(/^(\w+:\/\/)?.*@/s, "$1");
  return ` (via the proxy ${address} from ${name}; list the host in NO_PROXY to connect directly)`;
}

function exemptions(environment: Environment): string[] {
  const given = environment("NO_PROXY") ?? environment("no_proxy") ?? "";
  return `${given},${loopback}`.split(",").map((entry) => entry.trim()).filter(Boolean);
}

/** Matches as the runtime does: addresses by subnet, and names by domain or `*`. */
function isListed(hostname: string, entries: readonly string[]): boolean {
  const host = hostname.replaceAll(/[[\]]/g, "");
  const version = isIP(host);
  return entries.some((entry) => {
    if (version === 0) return entry === "*" || `.${host}`.endsWith(entry.replace(/^\.?/, "."));
    const bitCountMax = version === 4 ? 32 : 128;
    const [, address = "", bitCount = bitCountMax] = /^([^/]+)(?:\/(\d+))?$/.exec(entry) ?? [];
    if (isIP(address) !== version || Number(bitCount) > bitCountMax) return false;
    const family = version === 4 ? "ipv4" : "ipv6";
    const subnet = new BlockList();
    subnet.addSubnet(address, Number(bitCount), family);
    return subnet.check(host, family);
  });
}

function isAllowed(name: string): boolean {
  return Deno.permissions.querySync({ name: "env", variable: name }).state === "granted";
}

function variable(name: string): string | undefined {
  return isAllowed(name) ? Deno.env.get(name) : undefined;
}
