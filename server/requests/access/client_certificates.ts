/**
 * The expiry of the certificates that clients of the etcd port have presented.
 *
 * Only handshakes count. An open connection says nothing about the certificate that its client would present now.
 * A failed handshake proves no name, so a warning that lasts until the expiry is kept for a fixed time after it.
 *
 * @module
 */
import { type CredentialExpiry, isExpiring } from "../../telemetry/credential_expiry.ts";

/** A verified certificate of a client. */
export interface ClientCertificate {
  /** Its common name. */
  readonly name: string;
  readonly startsAtMs: number;
  readonly endsAtMs: number;
}

const nameCountMax = 1_000;
const idleMs = 25 * 3_600_000;
const expiredMs = 25 * 3_600_000;

/** Keeps the last certificate of each name. */
export class ClientCertificates {
  /** The most recent comes last. */
  readonly #byName = new Map<string, ClientCertificate & { readonly seenAtMs: number }>();

  note(certificate: ClientCertificate, nowMs: number): void {
    const { name } = certificate;
    this.#byName.delete(name);
    this.#byName.set(name, { ...certificate, seenAtMs: nowMs });
    if (this.#byName.size > nameCountMax) this.#byName.delete([...this.#byName.keys()][0]);
  }

  /** Returns the certificates that were presented recently, and those that have expired in spite of a warning. */
  inUse(nowMs: number): CredentialExpiry[] {
    return [...this.#byName.values()].flatMap((certificate): CredentialExpiry[] => {
      const { name, endsAtMs, seenAtMs } = certificate;
      if (Math.min(nowMs, endsAtMs) - seenAtMs >= idleMs) return [];
      const expiry = { kind: "client_certificate", name, endsAtMs } as const;
      const isLate = isExpiring(certificate, seenAtMs);
      if (nowMs < endsAtMs) return [{ ...expiry, state: isLate ? "expiring" : "valid" }];
      return isLate && nowMs - endsAtMs < expiredMs ? [{ ...expiry, state: "rejected" }] : [];
    });
  }
}
