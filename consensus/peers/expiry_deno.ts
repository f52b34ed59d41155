/**
 * Finds out whether an expired certificate is the reason why two nodes cannot connect.
 *
 * @module
 */
import { X509Certificate } from "node:crypto";
import { type DialStreamOptions, type PeerTls, presentedCertificate } from "./stream_deno.ts";

interface Inspection {
  /** Infinity while it runs. */
  endMs: number;
  readonly why: Promise<string | undefined>;
}

const inspectionMs = 2_000;
const addressCountMax = 256;

/** Returns why this node's certificate is not valid now, such as "expired at …". */
export function whyOwnInvalid(tls: PeerTls | undefined): string | undefined {
  return tls && whyInvalid(new X509Certificate(tls.cert));
}

/** Inspects the certificates of other nodes, each at most once in two seconds. */
export class CertificateInspector {
  readonly #inspections = new Map<string, Inspection>();

  /** Returns why the certificate at an address is not valid now. Never rejects. */
  whyInvalid(address: string, options: DialStreamOptions): Promise<string | undefined> {
    const known = this.#inspections.get(address);
    if (known !== undefined && performance.now() - known.endMs < inspectionMs) return known.why;
    const inspection: Inspection = {
      endMs: Infinity,
      why: presentedCertificate(address, options)
        .then((certificate) => certificate && whyInvalid(certificate), () => undefined)
        .finally(() => inspection.endMs = performance.now()),
    };
    if (this.#inspections.size >= addressCountMax) this.#inspections.clear();
    this.#inspections.set(address, inspection);
    return inspection.why;
  }
}

function whyInvalid(
  { validFromDate: start, validToDate: end }: X509Certificate,
): string | undefined {
  if (end.getTime() < Date.now()) return `expired at ${end.toISOString()}`;
  return start.getTime() > Date.now() ? `is not valid until ${start.toISOString()}` : undefined;
}
