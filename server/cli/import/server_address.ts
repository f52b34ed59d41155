/**
 * The address, credentials and TLS files in the URL of a source server.
 *
 * Messages never quote the URL, because an unescaped password can end up in any part of it.
 *
 * @module
 */
import { createPrivateKey, X509Certificate } from "node:crypto";
import { decodeTextFile } from "../../config/text_file.ts";
import { usageError } from "../support/cli_error.ts";

export interface ServerAddress {
  /** An IPv6 address is in brackets. */
  readonly host: string;
  readonly port: number;
  /** Empty if not given, like `password`. */
  readonly user: string;
  readonly password: string;
  /** PEM texts. Undefined for a cleartext connection. */
  readonly tls?: { readonly ca?: string; readonly cert?: string; readonly key?: string };
  /** The name to expect in the certificate, if it is not the host. */
  readonly serverName?: string;
}

const tlsParameters = ["cacert", "cert", "key"];

/** Parses a URL. Naming a TLS file also turns TLS on. */
export function serverAddressOf(
  url: URL,
  defaults: {
    readonly port: number;
    readonly hasServerName?: boolean;
    pathOf?(parameter: string): string | undefined;
  },
): ServerAddress {
  const known = defaults.hasServerName ? ["servername", ...tlsParameters] : tlsParameters;
  const hasUnknown = url.searchParams.keys().some((name) => !known.includes(name));
  if (url.hostname === "" || url.hash !== "" || url.pathname.includes("@") || hasUnknown) {
    throw usageError(
      `Cannot parse the source URL: expected ${url.protocol}//[USER:PASSWORD@]HOST[:PORT], with no ` +
        `parameters except ${
          known.slice(0, -1).join(", ")
        } and key. Percent-encode /, ? and # in a password`,
    );
  }
  const parameters = new URLSearchParams(url.search.replaceAll("+", "%2B"));
  const [ca, cert, key] = tlsParameters.map((name) => {
    const path = parameters.get(name) ?? defaults.pathOf?.(name);
    return path ? readPem(name, path) : undefined;
  });
  if ((cert === undefined) !== (key === undefined)) {
    throw usageError("A client certificate for the source needs both cert and key");
  }
  const serverName = parameters.get("servername") || undefined;
  const isSecure = ["etcds:", "rediss:", "valkeys:"].includes(url.protocol) ||
    (ca ?? cert ?? serverName) !== undefined;
  return {
    host: url.hostname,
    port: Number(url.port || defaults.port),
    user: decodeCredential(url.username),
    password: decodeCredential(url.password),
    tls: isSecure ? { ca, cert, key } : undefined,
    ...serverName !== undefined && { serverName },
  };
}

/** Splits `SCHEME://USER@A,B?QUERY` into one URL per host. A host may repeat the scheme. */
export function endpointsOf(text: string): string[] {
  const [, start, hosts, end] =
    /^(\w+:\/\/(?:[^/?#]*@)?)((?:,\w+:\/\/|[^/?#])*)(.*)$/s.exec(text) ?? [];
  return hosts?.split(",").map((host) => start + host.replace(/^\w+:\/\//, "") + end) ?? [text];
}

/** Returns the most specific message of a connection error. */
export function rootCauseOf(error: unknown): string {
  if (error instanceof AggregateError) return rootCauseOf(error.errors[0]);
  if (!(error instanceof Error)) return String(error);
  return error.cause instanceof Error ? rootCauseOf(error.cause) : error.message;
}

function readPem(name: string, path: string): string {
  let text: string;
  try {
    text = decodeTextFile(Deno.readFileSync(path)).replaceAll(/\r\n?/g, "\n");
  } catch (error) {
    throw usageError(`Cannot read the source's ${name} file: ${rootCauseOf(error)}`);
  }
  // The TLS client ignores a malformed file, or fails without naming it.
  try {
    if (name === "key") createPrivateKey(text);
    else new X509Certificate(text);
    return text;
  } catch {
    const expected = name === "key" ? "an unencrypted private key" : "a certificate";
    throw usageError(`The source's ${name} file ${path} is not ${expected} in PEM format`);
  }
}

function decodeCredential(text: string): string {
  try {
    return decodeURIComponent(text);
  } catch {
    throw usageError("Cannot decode the credentials in the source URL: write % as %25");
  }
}
