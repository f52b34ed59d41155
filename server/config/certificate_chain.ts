/**
 * Reads PEM bundles, and finds the chain of a certificate and the time for which it is valid.
 *
 * @module
 */
import { X509Certificate } from "node:crypto";
import { ignoring } from "../../storage/env/mod.ts";

/** Returns the certificates of a PEM text that can be parsed. */
export function certificatesIn(text: string): X509Certificate[] {
  const blocks = text.match(/-----BEGIN CERTIFICATE-----[^-]*-----END CERTIFICATE-----/g) ?? [];
  return blocks.flatMap((block) => ignoring(Error, () => new X509Certificate(block)) ?? []);
}

/** Tells whether a PEM text has a truncated or corrupt certificate. */
export function hasDamagedCertificate(text: string): boolean {
  const lastLine = text.trimEnd().split("\n").at(-1) ?? "";
  if (lastLine !== "" && "-----BEGIN CERTIFICATE-----".startsWith(lastLine)) return true;
  return text.split("-----BEGIN CERTIFICATE-----").length - 1 > certificatesIn(text).length;
}

/** The certificates that a handshake depends on. */
export interface Chain {
  /** The first certificate of the file, and its issuers in that file. */
  readonly own: readonly X509Certificate[];
  /** The CA that the chain leads to, if one was given. */
  readonly authority?: X509Certificate;
}

/** Returns the chain of a certificate file. Where a CA was renewed, it takes the issuer that is valid longest. */
export function chainOf(cert: string, ca = ""): Chain {
  const [leaf, ...others] = certificatesIn(cert);
  const authorities = certificatesIn(ca);
  const own: X509Certificate[] = [];
  for (let next: X509Certificate | undefined = leaf; next !== undefined;) {
    own.push(next);
    const { fingerprint256 } = next;
    const authority = issuerOf(next, authorities) ??
      authorities.find((pinned) => pinned.fingerprint256 === fingerprint256);
    if (authority !== undefined) return { own, authority };
    next = issuerOf(next, others.filter((other) => !own.includes(other)));
  }
  return { own };
}

/** Returns the certificate that expires first. */
export function firstToExpire(chain: readonly X509Certificate[]): X509Certificate {
  return chain.reduce((first, next) => next.validToDate < first.validToDate ? next : first);
}

/** Returns when the last certificate of a bundle expires; undefined without any. */
export function bundleEndMs(text = ""): number | undefined {
  const endsMs = certificatesIn(text).map(({ validToDate }) => validToDate.getTime());
  return endsMs.length === 0 ? undefined : Math.max(...endsMs);
}

/** Returns why a certificate is not valid at a time, such as "expired at …". */
export function whyInvalidAt(certificate: X509Certificate, nowMs: number): string | undefined {
  const { validFromDate: start, validToDate: end } = certificate;
  if (end.getTime() < nowMs) return `expired at ${end.toISOString()}`;
  return start.getTime() > nowMs ? `is not valid until ${start.toISOString()}` : undefined;
}

/** Returns why a certificate cannot serve both ends of a peer connection. */
export function whyUnfitForPeers({ raw }: X509Certificate): string | undefined {
  // The runtime exposes neither field, so these are their DER encodings.
  const has = (hex: string): boolean => raw.includes(hex, 0, "hex");
  if (!raw.subarray(0, 16).includes("a003020102", 0, "hex")) return "is not X.509 version 3";
  const [extendedKeyUsage, purpose] = ["0603551d25", "06082b060105050703"];
  if (!has(extendedKeyUsage) || (has(`${purpose}01`) && has(`${purpose}02`))) return undefined;
  return "must allow both serverAuth and clientAuth";
}

function issuerOf(
  certificate: X509Certificate,
  candidates: readonly X509Certificate[],
): X509Certificate | undefined {
  return candidates.filter((candidate) => isSignedBy(certificate, candidate))
    .sort((left, right) => right.validToDate.getTime() - left.validToDate.getTime())[0];
}

function isSignedBy(certificate: X509Certificate, issuer: X509Certificate): boolean {
  if (!certificate.checkIssued(issuer)) return false;
  // `verify` returns false for every RSASSA-PSS signature, whose identifier this is.
  if (certificate.raw.includes("06092a864886f70d01010a", 0, "hex")) return true;
  // Another CA may have the same name.
  // This call may throw for a signature algorithm that the runtime's TLS supports.
  return ignoring(Error, () => certificate.verify(issuer.publicKey)) ?? true;
}
