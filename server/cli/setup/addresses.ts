/**
 * Parses and checks the addresses of the nodes of `ankylo gen cluster`.
 *
 * @module
 */
import { isIPv4, isIPv6 } from "node:net";
import { domainToASCII } from "node:url";
import { defaultPort, formatHostPort, type HostPort } from "../../config/values.ts";
import { usageError } from "../support/cli_error.ts";

const apiPortMax = 65_534;
const labelPattern = /^[a-z\d]([a-z\d-]{0,61}[a-z\d])?$/;

/** Returns the API address for `HOST` or `HOST:PORT`. @throws {CliError} `invalid_usage`. */
export function parseNodeAddress(text: string): HostPort {
  const refuse = (why: string): Error =>
    usageError(`Cannot use the host ${JSON.stringify(text)}: ${why}`);
  if (/[,\s]/.test(text)) throw refuse("give each host as a separate argument");
  const [, given = "", digits = defaultPort] = isIPv6(text)
    ? [text, text]
    : /^(\[.*:.*\]|[^:[\]]*)(?::(\d+))?$/.exec(text) ?? [];
  const host = canonicalHost(given);
  if (host === undefined) {
    throw refuse(
      "expected an IP address or a name of letters, digits, hyphens and dots, with an optional " +
        "port, such as 10.0.0.1, db1.example:4512 or [fd00::1]:4512",
    );
  }
  if (isWildcard(host)) throw refuse("give the address at which others reach the node");
  if (host.startsWith("::ffff:")) throw refuse("write an IPv4 address without ::ffff:");
  if (isIPv6(text) && text.endsWith(`:${defaultPort}`)) {
    throw refuse(`write [ADDRESS]:PORT, or [${text}] if ${defaultPort} is part of the address`);
  }
  const port = Number(digits);
  if (port < 1 || port > apiPortMax) {
    throw refuse(`the port must be from 1 to ${apiPortMax}, because peers use the next one`);
  }
  return { host, port };
}

/** Returns a host as TLS clients compare it, or `undefined` if a certificate cannot name it. */
export function canonicalHost(given: string): string | undefined {
  const host = given.replace(/^\[(.*)\]$/, "$1");
  if (isIPv4(host)) return host;
  if (isIPv6(host)) return URL.parse(`https://[${host}]`)?.hostname.slice(1, -1);
  if (!/^[\p{L}\p{M}\d.-]+$/u.test(host)) return undefined;
  const name = domainToASCII(host).replace(/\.$/, "");
  // URL parsers read a name that ends with a number as an IPv4 address.
  const isValid = name.length <= 253 && !/(^|\.)(\d+|0x[\da-f]*)$/.test(name) &&
    name.split(".").every((label) => labelPattern.test(label));
  return isValid ? name : undefined;
}

/** Tells whether a canonical host stands for all interfaces. */
export function isWildcard(host: string): boolean {
  return host === "0.0.0.0" || host === "::";
}

/** Returns the default peer address for an API address. */
export function peerAddress({ host, port }: HostPort): HostPort {
  return { host, port: port + 1 };
}

/** Returns the URL for an API address. */
export function apiUrl(address: HostPort): string {
  return `https://${formatHostPort(address)}`;
}

/** Tells whether two canonical addresses are known to be the same socket. */
export function isSameAddress(left: HostPort, right: HostPort): boolean {
  const resolved = ({ host }: HostPort): string => host === "localhost" ? "127.0.0.1" : host;
  return left.port === right.port && resolved(left) === resolved(right);
}
