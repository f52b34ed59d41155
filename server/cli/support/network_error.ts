/**
 * Replaces the runtime's long descriptions of connection failures with a cause and a next step.
 *
 * @module
 */
import { proxyNote } from "../../formats/proxy.ts";

const certificateCauses: readonly (readonly [RegExp, string])[] = [
  [
    /CaUsedAsEndEntity/,
    "the server's certificate is marked as a CA, which is the default for a self-signed one; " +
    "create it again with `openssl req -x509 -addext basicConstraints=critical,CA:FALSE`, " +
    "or sign a server certificate with it",
  ],
  [
    /UnsupportedCertVersion/,
    "a certificate has X.509 version 1; sign it again with an extension, such as " +
    "subjectAltName in the -extfile of `openssl x509 -req`, to get version 3",
  ],
];

const causes: readonly (readonly [RegExp, string])[] = [
  [/connection refused|actively refused/i, "connection refused; start the server, or check --url"],
  [/dns error|failed to lookup/i, "host not found; check --url"],
  [/no route to host|network is unreachable/i, "no route to the host; check --url"],
  ...certificateCauses,
];

/** Explains a certificate that OpenSSL accepts but the runtime does not. */
export function certificateAdvice(message: string): string | undefined {
  return certificateCauses.find(([pattern]) => pattern.test(message))?.[1];
}

/** Shortens a message of the form `Cannot reach URL: …`. An unknown cause is kept. */
export function unreachableText(message: string): string {
  const [, lead, reason] = /^(Cannot reach \S+: )(.*)$/s.exec(message) ?? [];
  if (lead === undefined) return message;
  // The URL contains the user's key, which must not be mistaken for a cause.
  const detail = reason.replace(/^.*?error sending request.*? for .*?https?:\S+( \(\S+\))?: /s, "");
  // The usual advice would blame the server for a proxy that is down.
  const note = proxyNote(lead.slice("Cannot reach ".length, -2));
  if (note !== "") return lead + detail + note;
  return lead + (causes.find(([pattern]) => pattern.test(detail))?.[1] ?? detail);
}
