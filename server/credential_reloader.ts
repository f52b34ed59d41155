/**
 * Puts new tokens and certificates to use in a running node.
 *
 * Invariants:
 *
 *  1. Reloads run one at a time.
 *  2. A part whose files cannot be used stays as it was, and holds up no other.
 *
 * @module
 */
import { type Clock, errorText, JobTracker, type Logger } from "../storage/env/mod.ts";
import type { CertificateHealth, CertificatePart } from "./config/certificate_health.ts";
import type { ServerConfig } from "./config/config.ts";
import {
  type AccessToken,
  type Credentials,
  type RenewablePart,
  renewableParts,
  renewPart,
} from "./config/credentials.ts";
import { whyHandshakeFails } from "./node/mod.ts";

/** Dependencies of a {@linkcode CredentialReloader}. */
export interface CredentialReloaderConfig {
  readonly config: ServerConfig;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly closing: AbortSignal;
  readonly health: CertificateHealth;
  /** Gives the API's listeners another certificate. @throws if they keep the old one. */
  renewListener(tls: NonNullable<Credentials["tls"]>): Promise<void>;
  /** Gives the rest of the node its credentials. @throws if the transport refuses them. */
  renew(credentials: Credentials): void;
  /** Replaces the trial handshake, which uses the real time, for tests. */
  readonly tryHandshake?: typeof whyHandshakeFails;
}

/** Holds the credentials in use. */
export class CredentialReloader {
  /** Reading the cluster secret. With an unusable file, the next start would fail. */
  readonly secretJob: JobTracker = new JobTracker();
  readonly #parts: CredentialReloaderConfig;
  #credentials: Credentials;
  #last: Promise<void> = Promise.resolve();
  /** Certificates that the runtime has refused. Each attempt interrupts the listener, so only SIGHUP repeats it. */
  readonly #refused = new Map<RenewablePart, { text: string; error: unknown }>();

  constructor(credentials: Credentials, parts: CredentialReloaderConfig) {
    this.#credentials = credentials;
    this.#parts = parts;
  }

  get tokens(): readonly AccessToken[] {
    return this.#credentials.tokens;
  }

  /** Reloads everything on request, and logs the outcome. */
  reloadAll(): Promise<void> {
    return this.#inTurn(async () => {
      const { config, logger } = this.#parts;
      const changed: RenewablePart[] = [];
      const reasons: string[] = [];
      this.#refused.clear();
      for (const part of renewableParts) {
        try {
          if (await this.#reload(part)) changed.push(part);
        } catch (error) {
          reasons.push(errorText(error));
        }
      }
      if (reasons.length === 0 || changed.some((part) => part !== "clusterSecret")) {
        this.#logReloaded(changed);
      }
      if (changed.includes("clusterSecret")) {
        const reason =
          "a change of the current or previous cluster secret takes effect after a restart";
        logger.log("warn", "cluster_secret_kept", { reason });
      }
      if (config.text("encryptionKeyFile") !== undefined) {
        const reason = "a new primary encryption key takes effect after a restart";
        logger.log("info", "encryption_keys_kept", { reason });
      }
      for (const reason of reasons) logger.log("error", "reload_failed", { reason });
    });
  }

  /** Reloads certificates whose files may have changed. It logs only a change, or a new reason for failing. */
  reloadCertificates(part: CertificatePart): Promise<void> {
    return this.#inTurn(async () => {
      const { health, logger } = this.#parts;
      const known = health.rejections.get(part);
      try {
        if (await this.#reload(part)) this.#logReloaded([part]);
      } catch (error) {
        const reason = errorText(error);
        if (reason !== known) logger.log("error", "reload_failed", { reason });
      }
    });
  }

  /** Uses tokens that were just read. It does not wait for a reload of certificates. */
  useTokens(tokens: readonly AccessToken[]): void {
    if (JSON.stringify(tokens) === JSON.stringify(this.#credentials.tokens)) return;
    this.#parts.renew(this.#credentials = { ...this.#credentials, tokens });
    this.#logReloaded(["tokens"]);
  }

  #inTurn(work: () => Promise<void>): Promise<void> {
    return this.#last = this.#last.then(() => this.#parts.closing.aborted ? undefined : work());
  }

  /** @returns Whether the files differ from what was in use. @throws if they cannot be used. */
  async #reload(part: RenewablePart): Promise<boolean> {
    const { config, clock, health } = this.#parts;
    const isCertificate = part === "tls" || part === "peerTls";
    const before = this.#credentials;
    try {
      const renewed = renewPart(config, part, { before, nowMs: clock.wallMicros() / 1_000 });
      const isChanged = JSON.stringify(renewed[part]) !== JSON.stringify(before[part]) ||
        (part === "clusterSecret" &&
          renewed.previousClusterSecret?.secret !== before.previousClusterSecret?.secret);
      // Only a restart ends the connections that a dropped secret has authenticated.
      if (isChanged && part !== "clusterSecret") await this.#apply(part, renewed);
      if (isCertificate) health.rejections.delete(part);
      if (part === "clusterSecret") this.secretJob.succeed();
      return isChanged;
    } catch (error) {
      if (isCertificate) health.rejections.set(part, errorText(error));
      if (part === "clusterSecret") this.secretJob.fail(error);
      throw error;
    }
  }

  async #apply(part: RenewablePart, renewed: Partial<Credentials>): Promise<void> {
    const { health, renew, renewListener } = this.#parts;
    const text = JSON.stringify(renewed);
    const refused = this.#refused.get(part);
    if (refused?.text === text) throw refused.error;
    try {
      if (renewed.peerTls !== undefined) await this.#tryPeerTls(renewed.peerTls);
      if (renewed.tls !== undefined) await renewListener(renewed.tls);
      renew({ ...this.#credentials, ...renewed });
    } catch (error) {
      this.#refused.set(part, { text, error });
      renew(this.#credentials);
      throw error;
    }
    this.#refused.delete(part);
    this.#credentials = { ...this.#credentials, ...renewed };
    health.use(this.#credentials);
  }

  /** @throws if peers could not connect with new certificates, although they can with those in use. */
  async #tryPeerTls(renewed: NonNullable<Credentials["peerTls"]>): Promise<void> {
    const { config, tryHandshake = whyHandshakeFails } = this.#parts;
    const why = await tryHandshake(renewed);
    if (why === undefined) return;
    const { peerTls = renewed } = this.#credentials;
    // After an expiry, or on a runtime that cannot run the trial, a renewal must remain possible.
    if (await tryHandshake(peerTls) !== undefined) return;
    throw new Error(
      `Cannot use peerTlsCert=${config.word("peerTlsCert")}: a trial handshake failed (${why}); ` +
        "check the certificate's key type, signature algorithm and extensions",
    );
  }

  #logReloaded(changed: readonly RenewablePart[]): void {
    this.#parts.logger.log("info", "reloaded", {
      tokens: changed.includes("tokens"),
      tls: changed.includes("tls"),
      peerTls: changed.includes("peerTls"),
    });
  }
}
