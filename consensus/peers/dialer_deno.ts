/**
 * Opens connections to other nodes, and performs the handshake, within a time.
 *
 * Invariants:
 *
 *  1. Both sides of a returned connection have proven their identity.
 *  2. After `close` no connection of the dialer itself stays open.
 *  3. With certificates, it dials in plaintext only if TLS is optional and has just failed.
 *
 * @module
 */
import { MalformedBytesError } from "../../storage/env/mod.ts";
import { ConsensusError } from "../errors.ts";
import { askOver } from "./asks_deno.ts";
import { frameSizeBytesMax, PeerConnection } from "./connection_deno.ts";
import { CertificateInspector, whyOwnInvalid } from "./expiry_deno.ts";
import {
  ConnectionEndedError,
  type DialPurpose,
  type PeerGreeter,
  type PeerSecret,
  SecretRefusedError,
  TlsExpectedError,
} from "./greeter_deno.ts";
import { type Challenge, HandshakeRefusedError } from "./handshake.ts";
import { type PeerResolver, peerResolver } from "./resolver_deno.ts";
import { dialStream, type PeerTls, splitAddress, tlsModeAdvice } from "./stream_deno.ts";
import type { TransportIdentity } from "./transport.ts";

/** Dependencies of a {@linkcode PeerDialer}. */
export interface PeerDialerConfig {
  readonly greeter: PeerGreeter;
  readonly tls?: PeerTls;
  readonly isTlsOptional?: boolean;
  readonly resolver?: PeerResolver;
  readonly queueSizeBytesMax: number;
  /** Called if a node refuses this one, or the other way round. */
  onRefused(error: HandshakeRefusedError, address: string): void;
}

/** Options of a new connection. */
export interface DialOptions extends DialPurpose {
  readonly identity: TransportIdentity;
  readonly timeoutMs: number;
}

/** A connection whose handshake has succeeded. */
export interface Dialed {
  readonly connection: PeerConnection;
  readonly challenge: Challenge;
  /** Why TLS failed, if the connection has fallen back to plaintext. */
  readonly tlsFailure?: string;
}

interface Attempt extends DialOptions {
  readonly tls: PeerTls | undefined;
}

/** The TLS handshake was refused. */
class TlsRefusedError extends HandshakeRefusedError {}

const handshakeMsMax = 5_000;

/** Opens connections. */
export class PeerDialer {
  readonly #config: PeerDialerConfig;
  /** Certificates for new connections. */
  tls: PeerTls | undefined;
  /** Connections in their handshake, and those of asks. */
  readonly #own = new Set<PeerConnection>();
  readonly #inspector = new CertificateInspector();
  #isClosed = false;

  constructor(config: PeerDialerConfig) {
    this.#config = config;
    this.tls = config.tls;
  }

  /**
   * Opens a connection. The caller closes it.
   *
   * @throws {ConsensusError} `unreachable`, `refused`.
   */
  async dial(address: string, options: DialOptions): Promise<Dialed> {
    try {
      return await this.#preferTls(address, options);
    } catch (failure) {
      const error = causeOf(failure);
      if (error instanceof HandshakeRefusedError) this.#noteRefusal(error, address, options);
      throw failure;
    }
  }

  async #preferTls(address: string, options: DialOptions): Promise<Dialed> {
    try {
      return await this.#trySecrets(address, { ...options, tls: this.tls });
    } catch (error) {
      if (this.#config.isTlsOptional !== true || this.#isClosed || !isTlsFailure(error)) {
        throw error;
      }
      const dialed = await this.#trySecrets(address, { ...options, tls: undefined })
        .catch((second) => {
          throw causeOf(second) instanceof TlsExpectedError ? error : second;
        });
      return { ...dialed, tlsFailure: messageOf(causeOf(error)).replace(`; ${tlsModeAdvice}`, "") };
    }
  }

  /** A handshake carries one proof, so the previous secret needs another connection. */
  async #trySecrets(address: string, attempt: Attempt): Promise<Dialed> {
    const [secret, previous] = this.#config.greeter.secrets;
    try {
      return await this.#connect(address, { ...attempt, secret });
    } catch (error) {
      if (previous === undefined || !(causeOf(error) instanceof SecretRefusedError)) throw error;
      return await this.#connect(address, { ...attempt, secret: previous });
    }
  }

  async #connect(
    address: string,
    { identity, timeoutMs, tls, ...purpose }: Attempt & { readonly secret: PeerSecret },
  ): Promise<Dialed> {
    const connection = await this.#open(address, { tls, timeoutMs });
    const limitMs = Math.min(handshakeMsMax, timeoutMs);
    let isLate = false;
    const timer = setTimeout(() => {
      isLate = true;
      connection.close();
    }, limitMs);
    this.#own.add(connection);
    try {
      const challenge = await this.#config.greeter.dial(connection, identity, purpose);
      connection.frameSizeBytesMax = frameSizeBytesMax;
      return { connection, challenge };
    } catch (error) {
      connection.close();
      const isRefusal = error instanceof HandshakeRefusedError ||
        error instanceof MalformedBytesError || error instanceof RangeError;
      const why = isLate ? `no handshake for ${Math.round(limitMs)} ms` : messageOf(error);
      throw new ConsensusError(
        isRefusal ? "refused" : "unreachable",
        `Cannot connect to ${address}: ${this.withOwnExpiry(why)}`,
        { cause: isLate ? undefined : error },
      );
    } finally {
      clearTimeout(timer);
      this.#own.delete(connection);
    }
  }

  /** Asks over a new connection. @throws {ConsensusError} As `Transport.ask` does. */
  async ask(
    address: string,
    question: Uint8Array,
    options: Omit<DialOptions, "purpose">,
  ): Promise<Uint8Array> {
    const startMs = performance.now();
    const { connection } = await this.dial(address, { ...options, purpose: "ask" });
    this.#own.add(connection);
    try {
      const { resolver = peerResolver } = this.#config;
      const spentMs = performance.now() - startMs - resolver.allowanceMs(splitAddress(address));
      const timeoutMs = Math.max(1, options.timeoutMs - Math.max(0, spentMs));
      return await askOver(connection, question, { address, timeoutMs });
    } finally {
      this.#own.delete(connection);
    }
  }

  /** Returns why the certificate at an address is not valid now, if that can be found out. */
  whyCertificateInvalid(address: string, timeoutMs: number): Promise<string | undefined> {
    const { tls } = this;
    if (tls === undefined || this.#isClosed) return Promise.resolve(undefined);
    return this.#inspector.whyInvalid(address, { tls, timeoutMs, resolver: this.#config.resolver });
  }

  /** Adds to the reason of a failed handshake that this node's certificate is not valid, if so. */
  withOwnExpiry(reason: string): string {
    const invalid = whyOwnInvalid(this.tls);
    return invalid === undefined ? reason : `${reason}; this node's certificate ${invalid}`;
  }

  /** Closes the connections of the dialer itself. Later ones are closed at once. */
  close(): void {
    this.#isClosed = true;
    for (const connection of this.#own) connection.close();
  }

  /** Notes a refusal. Members may learn of this node soon; an ask depends on nothing of that kind. */
  #noteRefusal(error: HandshakeRefusedError, address: string, { purpose }: DialPurpose): void {
    const isPassing = error.isPassing || purpose !== "ask";
    this.#config.onRefused(new HandshakeRefusedError(error.message, { isPassing }), address);
  }

  async #explained(
    { message, isPassing }: HandshakeRefusedError,
    { address, timeoutMs }: { address: string; timeoutMs: number },
  ): Promise<HandshakeRefusedError> {
    const invalid = /certificate/i.test(message)
      ? await this.whyCertificateInvalid(address, Math.min(handshakeMsMax, timeoutMs))
      : undefined;
    const reason = invalid === undefined
      ? message
      : `the TLS handshake failed: its certificate ${invalid}`;
    return new TlsRefusedError(this.withOwnExpiry(reason), { isPassing });
  }

  async #open(
    address: string,
    { tls, timeoutMs }: Pick<Attempt, "tls" | "timeoutMs">,
  ): Promise<PeerConnection> {
    const { queueSizeBytesMax, resolver } = this.#config;
    try {
      const stream = await dialStream(address, {
        tls,
        resolver,
        timeoutMs: Math.min(handshakeMsMax, timeoutMs),
      });
      const connection = new PeerConnection(stream, { queueSizeBytesMax });
      if (this.#isClosed) connection.close();
      return connection;
    } catch (cause) {
      const error = cause instanceof HandshakeRefusedError
        ? await this.#explained(cause, { address, timeoutMs })
        : cause;
      const isRefusal = error instanceof HandshakeRefusedError;
      const why = isRefusal
        ? `Cannot connect to ${address}: ${error.message}`
        : `Cannot reach ${address}: ${messageOf(error)}`;
      throw new ConsensusError(isRefusal ? "refused" : "unreachable", why, { cause: error });
    }
  }
}

/** A listener that rejects this node's certificate closes the connection after the TLS handshake has finished here. */
function isTlsFailure(error: unknown): boolean {
  const cause = causeOf(error);
  return cause instanceof TlsRefusedError || cause instanceof ConnectionEndedError;
}

function causeOf(error: unknown): unknown {
  return error instanceof ConsensusError ? error.cause : undefined;
}

function messageOf(error: unknown): string {
  // A socket that has tried several addresses has no message of its own.
  if (error instanceof AggregateError) return error.errors.map(messageOf).join(", ");
  return error instanceof Error ? error.message : String(error);
}
