/**
 * What is wrong with the certificates of a node: those in use that expire, and files that it has rejected.
 *
 * @module
 */
import type { X509Certificate } from "node:crypto";
import type { Logger } from "../../storage/env/mod.ts";
import { certificatesIn, chainOf, firstToExpire, whyInvalidAt } from "./certificate_chain.ts";
import type { Credentials } from "./credentials.ts";

/** The parts of {@linkcode Credentials} that hold certificates. */
export const certificateParts = ["tls", "peerTls"] as const;
/** One of {@linkcode certificateParts}. */
export type CertificatePart = typeof certificateParts[number];

/** A problem of one node. On the wire between nodes. */
export interface CertificateProblem {
  readonly code: "certificate_expired" | "certificate_expiring" | "certificate_rejected";
  readonly detail: string;
}

/** Labels of the metric. */
type Use = "api" | "api_ca" | "peer" | "peer_ca" | "etcd_client_ca" | "deno_cert";

const titles: Readonly<Record<Use, string>> = {
  api: "API certificate",
  api_ca: "CA of the API certificate",
  peer: "peer certificate",
  peer_ca: "peer CA certificate",
  etcd_client_ca: "CA certificate for etcd clients",
  deno_cert: "CA certificate in DENO_CERT",
};
const repeatMs = 6 * 3_600_000;

/** Returns the problem of a certificate that has expired or expires within `warningMs`. */
export function expiryProblem(
  title: string,
  { endMs, nowMs, warningMs }: { endMs: number; nowMs: number; warningMs: number },
): CertificateProblem | undefined {
  if (endMs - nowMs >= warningMs) return undefined;
  const time = new Date(endMs).toISOString();
  return endMs < nowMs
    ? { code: "certificate_expired", detail: `${title} expired at ${time}` }
    : { code: "certificate_expiring", detail: `${title} expires at ${time}` };
}

/** Logs each problem when it appears, and every six hours while it lasts. */
export class CertificateLog {
  readonly #logger: Logger;
  readonly #loggedAtMs = new Map<string, number>();

  constructor(logger: Logger) {
    this.#logger = logger;
  }

  note({ code, detail: reason }: CertificateProblem, nowMs: number): void {
    for (const [known, atMs] of this.#loggedAtMs) {
      if (Math.abs(nowMs - atMs) >= repeatMs) this.#loggedAtMs.delete(known);
    }
    if (this.#loggedAtMs.has(reason)) return;
    this.#loggedAtMs.set(reason, nowMs);
    if (code === "certificate_expired") this.#logger.log("error", code, { reason });
    if (code === "certificate_expiring") this.#logger.log("warn", code, { reason });
  }
}

/** The state of a node's certificates. */
export class CertificateHealth {
  /** Why the current files of a part are not in use. */
  readonly rejections = new Map<CertificatePart, string>();
  readonly warningMs: number;
  readonly #chains = new Map<Use, readonly X509Certificate[]>();
  readonly #runtimeCa: string;

  /** @param runtimeCa The bundle in `DENO_CERT`. */
  constructor(credentials: Pick<Credentials, CertificatePart>, warningMs: number, runtimeCa = "") {
    this.#runtimeCa = runtimeCa;
    this.warningMs = warningMs;
    this.use(credentials);
  }

  /** Records the certificates that are in use from now on. */
  use({ tls, peerTls }: Pick<Credentials, CertificatePart>): void {
    const peer = peerTls && chainOf(peerTls.cert, peerTls.ca);
    // No setting names the CA of the API certificate, but one of the bundles may have it.
    const bundles = [peerTls?.ca, tls?.etcdClientCa, this.#runtimeCa].join("\n");
    const apiCa = tls && chainOf(tls.cert, bundles).authority;
    const chains = [
      ["api", tls && chainOf(tls.cert).own],
      ["peer", peer?.own],
      // Other CAs in the bundle are reported by the members that depend on them.
      ["peer_ca", peer?.authority && [peer.authority]],
      ["etcd_client_ca", lastToExpireIn(tls?.etcdClientCa)],
      ["deno_cert", lastToExpireIn(this.#runtimeCa)],
    ] as const;
    this.#chains.clear();
    for (const [use, chain] of chains) if (chain?.length) this.#chains.set(use, chain);
    const covered = [...this.#chains.values()].flat().map(({ fingerprint256 }) => fingerprint256);
    if (apiCa && !covered.includes(apiCa.fingerprint256)) this.#chains.set("api_ca", [apiCa]);
  }

  /** Returns when each certificate or its chain expires, in seconds since 1970. */
  endTimes(): Partial<Record<Use, number>> {
    return Object.fromEntries(
      [...this.#chains].map(([use, chain]) => [use, endMsOf(chain) / 1_000]),
    );
  }

  problems(nowMs: number): CertificateProblem[] {
    const found: CertificateProblem[] = [];
    for (const [use, chain] of this.#chains) {
      const title = `${firstToExpire(chain) === chain[0] ? "the" : "an issuer of the"} ${
        titles[use]
      }`;
      const invalid = whyInvalidAt(chain[0], nowMs);
      const problem = invalid === undefined
        ? expiryProblem(title, { endMs: endMsOf(chain), nowMs, warningMs: this.warningMs })
        : { code: "certificate_expired" as const, detail: `the ${titles[use]} ${invalid}` };
      if (problem !== undefined) found.push(problem);
    }
    for (const reason of this.rejections.values()) {
      const detail = `the previous certificate stays in use. ${reason}`;
      found.push({ code: "certificate_rejected", detail });
    }
    return found;
  }
}

/** A bundle counts as valid until its last certificate expires. */
function lastToExpireIn(bundle = ""): X509Certificate[] {
  return certificatesIn(bundle)
    .sort((left, right) => right.validToDate.getTime() - left.validToDate.getTime()).slice(0, 1);
}

function endMsOf(chain: readonly X509Certificate[]): number {
  return firstToExpire(chain).validToDate.getTime();
}
