/**
 * Opens connections to other nodes, and performs the handshake, within a time.
 *
 * Invariants:
 *
 *  1. Both sides of a returned connection have proven their identity.
 *  2. After `close` no connection of the dialer itself stays open.
 *
 * @module
 */
import { MalformedBytesError } from "../../storage/env/mod.ts";
import { ConsensusError } from "../errors.ts";
import { askOver } from "./asks_deno.ts";
import { frameSizeBytesMax, PeerConnection } from "./connection_deno.ts";
import { CertificateInspector, whyOwnInvalid } from "./expiry_deno.ts";
import type { DialPurpose, PeerGreeter } from "./greeter_deno.ts";
import { type Challenge, HandshakeRefusedError } from "./handshake.ts";
import { type PeerResolver, peerResolver } from "./resolver_deno.ts";
import { dialStream, type PeerTls, splitAddress } from "./stream_deno.ts";
import type { TransportIdentity } from "./transport.ts";

/** Dependencies of a {@linkcode PeerDialer}. */
export interface PeerDialerConfig {
  readonly greeter: PeerGreeter;
  readonly tls?: PeerTls;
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
  async dial(
    address: string,
    { identity, timeoutMs, ...purpose }: DialOptions,
  ): Promise<{ connection: PeerConnection; challenge: Challenge }> {
    const connection = await this.#open(address, timeoutMs);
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
      if (error instanceof HandshakeRefusedError) this.#noteRefusal(error, address, purpose);
      const isRefusal = error instanceof HandshakeRefusedError ||
        error instanceof MalformedBytesError || error instanceof RangeError;
      const why = isLate ? `no handshake for ${Math.round(limitMs)} ms` : messageOf(error);
      throw new ConsensusError(
        isRefusal ? "refused" : "unreachable",
        `Cannot connect to ${address}: ${this.withOwnExpiry(why)}`,
        { cause: error },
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
    return new HandshakeRefusedError(this.withOwnExpiry(reason), { isPassing });
  }

  async #open(address: string, timeoutMs: number): Promise<PeerConnection> {
    const { queueSizeBytesMax, resolver } = this.#config;
    const { tls } = this;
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
      if (isRefusal) this.#config.onRefused(error, address);
      const why = isRefusal
        ? `Cannot connect to ${address}: ${error.message}`
        : `Cannot reach ${address}: ${messageOf(error)}`;
      throw new ConsensusError(isRefusal ? "refused" : "unreachable", why, { cause: error });
    }
  }
}

function messageOf(error: unknown): string {
  // A socket that has tried several addresses has no message of its own.
  if (error instanceof AggregateError) return error.errors.map(messageOf).join(", ");
  return error instanceof Error ? error.message : String(error);
}
