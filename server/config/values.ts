/**
 * Parses and prints sizes and addresses.
 *
 * A parser returns `undefined` for wrong text, so that its caller writes the error. A printer writes text
 * that its parser reads.
 *
 * @module
 */
import { commaHint } from "../formats/durations.ts";

const sizePattern = /^(\d{1,16}(?:\.\d{1,20})?|\.\d{1,20})\s?(?:([kmgtp])(i)?)?(?:b|bytes?)?$/i;
const bitsPattern = /[KMGTP]b$|bits?$|bps$/;
const printedSizeUnits: readonly (readonly [string, number])[] = [
  ["TiB", 2 ** 40],
  ["GiB", 2 ** 30],
  ["MiB", 2 ** 20],
  ["KiB", 2 ** 10],
];

/** The default port of the HTTP API. */
export const defaultPort = 4512;

/** Where a node listens, and where commands look for one, by default. */
export const defaultListenAddress: string = `127.0.0.1:${defaultPort}`;

/** The port that etcd clients expect. */
export const etcdPort = 2379;

/** A host and a port. */
export interface HostPort {
  /** A name or an address; IPv6 without its brackets. */
  readonly host: string;
  /** 0 lets the system choose. */
  readonly port: number;
}

/**
 * Returns the bytes of a size such as `4096`, `1.5GB` or `512Mi`. Units with an `i` are powers of 1024, and the others are
 * powers of 1000. Fractions of a byte are rounded, but never to zero, which turns many limits off.
 */
export function parseSize(given: string): number | undefined {
  const text = given.trim();
  const match = sizePattern.exec(text);
  if (match === null || bitsPattern.test(text)) return undefined;
  const [, count, prefix, binary] = match;
  if (prefix === undefined && count.includes(".")) return undefined;
  const power = prefix === undefined ? 0 : "kmgtp".indexOf(prefix.toLowerCase()) + 1;
  const exact = Number(count) * (binary === undefined ? 1_000 : 1_024) ** power;
  const valueBytes = exact === 0 ? 0 : Math.max(1, Math.round(exact));
  return Number.isSafeInteger(valueBytes) ? valueBytes : undefined;
}

/** Returns the end of an error message that explains why a size is ambiguous, or "". */
export function sizeHint(text: string): string {
  if (/\d,\d/.test(text)) return commaHint;
  if (bitsPattern.test(text)) return "; this unit could mean bits, so give bytes, as in MB or MiB";
  return /^\d+\.\d+$/.test(text) ? "; a fraction needs a unit" : "";
}

/** Returns a size as text, in the largest binary unit that leaves no rest. */
export function formatSize(valueBytes: number): string {
  if (valueBytes === 0) return "0B";
  for (const [unit, unitBytes] of printedSizeUnits) {
    if (valueBytes % unitBytes === 0) {
      return `${valueBytes / unitBytes}${unit}`;
    }
  }
  return `${valueBytes}B`;
}

/** Returns host and port of `HOST:PORT`; an IPv6 host stands in brackets. */
export function parseHostPort(text: string): HostPort | undefined {
  const match = /^(?:\[([0-9A-Fa-f:.]+)\]|([^\s:/[\]]+)):(\d{1,5})$/.exec(text);
  if (match === null) return undefined;
  const port = Number(match[3]);
  return port <= 65_535 ? { host: match[1] ?? match[2], port } : undefined;
}

/** Returns the end of an error message that explains why a text is not `HOST:PORT`, or "". */
export function addressHint(text: string): string {
  const bare = text.trim().replace(/^\w+:\/\/([^/@]*)\/?$/, "$1");
  if (parseHostPort(bare) !== undefined) return `; this is not a URL: did you mean ${bare}?`;
  if (/^\d+$/.test(bare) || /^:\d+$/.test(bare)) return "";
  if (/^[\w.-]+$/.test(bare)) return "; the port is missing";
  if (bare.includes(",")) return "; give only one address";
  return /^[\da-f]*:[\da-f]*:[\da-f:.]*$/i.test(bare) ? "; write an IPv6 host in brackets" : "";
}

/** Reads an address to listen on. `:PORT` means all interfaces, and a port alone means loopback. */
export function parseListenAddress(text: string): HostPort | undefined {
  const address = text.replace(/^http:\/\/([^/]*)\/?$/i, "$1");
  return parseHostPort(address.replace(/^:(?=\d+$)/, "0.0.0.0:").replace(/^\d+$/, "127.0.0.1:$&"));
}

/** Completes `HOST:PORT`, `:PORT` or a loopback host to a URL. Other text is returned for the caller to validate. */
export function serverUrl(
  text: string,
  scheme: "http" | "https" = "http",
  port: number = defaultPort,
): string {
  if (isLoopback(text)) return `${scheme}://${formatHostPort({ host: text, port })}`;
  const address = text.replace(/^:(?=\d)/, "127.0.0.1:");
  if (parseHostPort(address.split("/")[0]) !== undefined) return `${scheme}://${address}`;
  return text.replace(/^https?:/i, (given) => given.toLowerCase());
}

/** Returns `HOST:PORT`, with brackets around an IPv6 host. */
export function formatHostPort({ host, port }: HostPort): string {
  return host.includes(":") ? `[${host}]:${port}` : `${host}:${port}`;
}

/** Returns true for addresses that only this machine can reach. */
export function isLoopback(host: string): boolean {
  const lower = host.toLowerCase();
  if (lower === "localhost" || lower === "::1") return true;
  return /^127\.\d{1,3}\.\d{1,3}\.\d{1,3}$/.test(lower);
}

/** Returns a URL for a message, without user and parameters. A secret of AWS may have slashes. */
export function withoutSecrets(url: string): string {
  return url.replace(/\/\/[^/?][^?]*@/, "//").replace(/\?.*/s, "");
}
