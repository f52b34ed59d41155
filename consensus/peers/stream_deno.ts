/**
 * Byte streams to other nodes: TCP, or TLS with certificates on both sides.
 *
 * TLS uses `node:tls`, as the runtime's own listener does not check the certificates of clients.
 *
 * @module
 */
import { X509Certificate } from "node:crypto";
import { once } from "node:events";
import { connect, createServer, type Socket } from "node:net";
import tls from "node:tls";
import type { Buffer } from "node:buffer";
import { isIpAddress, mayConnect } from "../../storage/env/mod.ts";
import { ConsensusError } from "../errors.ts";
import { HandshakeRefusedError } from "./handshake.ts";
import { type Endpoint, type PeerResolver, peerResolver } from "./resolver_deno.ts";
import { propagatePauses } from "./tls_backpressure_deno.ts";

/** The first byte of a TLS connection. A plaintext one begins with the size of a hello, which is larger. */
export const tlsHandshakeRecord = 0x16;
/** The remedy if only one of two nodes uses TLS. */
export const tlsModeAdvice =
  "to turn peer TLS on or off, first restart all members with --peer-tls-mode optional";
const authorityAdvice = "to replace the CA, first add the new one to --peer-tls-ca on all members";
/** A socket holds several copies of what it is given, so a large write is divided. */
const pieceSizeBytes = 1_048_576;

/** A byte stream. */
export interface PeerStream {
  /** Reads at least one byte. @returns `null` at the end. @throws if the connection is broken. */
  read(target: Uint8Array): Promise<number | null>;
  /** Writes all bytes. @throws if the connection is broken. */
  write(source: Uint8Array): Promise<void>;
  /** Closes the stream. Running reads and writes end. May be called again. */
  close(): void;
}

/** A listener for connections. */
export interface PeerListener {
  /** Its address, with the chosen port. */
  readonly address: string;
  /** Uses other certificates for new connections. */
  renew(tls: PeerTls): void;
  /** Takes no more connections. Resolves once the port is free. */
  close(): Promise<void>;
}

/** Options of {@linkcode listenStreams}. */
export interface ListenOptions {
  readonly tls?: PeerTls;
  /** Accepts plaintext connections as well. */
  readonly isTlsOptional?: boolean;
  /** @param from Address of the other side. */
  onStream(stream: PeerStream, from: string): void;
  /** Called for a client whose TLS handshake failed. */
  onTlsRefused?(error: HandshakeRefusedError): void;
}

/**
 * Certificates, as PEM. They must be of X.509 version 3: the runtime takes no older ones. Whoever gives them
 * has checked that they fit: the runtime takes any, and each handshake would fail.
 */
export interface PeerTls {
  readonly cert: string;
  readonly key: string;
  /** Authorities that sign the certificates of peers. */
  readonly ca: string;
}

/** Splits `host:port` or `[host]:port`. */
export function splitAddress(address: string): { hostname: string; port: number } {
  const colon = address.lastIndexOf(":");
  const hostname = address.slice(0, colon).replace(/^\[|\]$/g, "");
  return { hostname, port: Number(address.slice(colon + 1)) };
}

/** Options of {@linkcode dialStream}. */
export interface DialStreamOptions {
  readonly tls?: PeerTls;
  /** For the lookup, and again for the connection. */
  readonly timeoutMs: number;
  readonly resolver?: PeerResolver;
}

/**
 * Opens a connection.
 *
 * @throws {HandshakeRefusedError} if one side does not accept the certificate of the other.
 * @throws if nobody accepts it in time.
 */
export function dialStream(address: string, options: DialStreamOptions): Promise<PeerStream> {
  return dial(address, options, { isVerified: true });
}

/**
 * Returns the certificate that a listener presents, unverified. It only serves to explain a failure, because the
 * runtime reports an expired certificate as an untrusted one.
 */
export async function presentedCertificate(
  address: string,
  options: DialStreamOptions,
): Promise<X509Certificate | undefined> {
  const stream = await dial(address, options, { isVerified: false });
  try {
    return stream instanceof SocketStream ? stream.peerCertificate() : undefined;
  } finally {
    stream.close();
  }
}

async function dial(
  address: string,
  options: DialStreamOptions,
  { isVerified }: { readonly isVerified: boolean },
): Promise<PeerStream> {
  const { timeoutMs, resolver = peerResolver } = options;
  const tls = options.tls && { ...options.tls, isVerified };
  const target = splitAddress(address);
  const { hostname, port } = target;
  const hosts = isIpAddress(hostname) ? [hostname] : await resolver.addressesOf(target, timeoutMs);
  if (hosts.length === 0) {
    // Unlike `Deno.connect`, these sockets report when their lookup has ended.
    const open = () => tls ? connectTls(hostname, target, tls) : connect(port, hostname);
    return await established(
      await resolver.connectByName(target, { timeoutMs, connect: open }),
      timeoutMs,
    );
  }
  let failure: unknown;
  for (const host of hosts) {
    const shareMs = Math.ceil(timeoutMs / hosts.length);
    try {
      return tls === undefined
        ? await dialTcp({ hostname: host, port }, shareMs)
        : await established(connectTls(host, target, tls), shareMs);
    } catch (error) {
      if (!(failure instanceof HandshakeRefusedError)) failure = error;
    }
  }
  const stale = resolver.whyStale(target);
  if (stale === undefined || failure instanceof HandshakeRefusedError) throw failure;
  const found = failure instanceof Error ? failure.message : String(failure);
  throw new Error(`${found}; ${stale}`, { cause: failure });
}

async function dialTcp(target: Endpoint, timeoutMs: number): Promise<PeerStream> {
  const abandoned = new AbortController();
  try {
    const dialing = Deno.connect({ ...target, signal: abandoned.signal });
    const connection = await within(dialing, timeoutMs, (late) => late.close());
    connection.setNoDelay(true);
    return new TcpStream(connection);
  } catch (error) {
    // The system would keep the socket, and retry for two minutes.
    abandoned.abort();
    throw error;
  }
}

/** Listens. @throws {ConsensusError} `refused` if the port is in use, or not allowed. */
export async function listenStreams(
  address: string,
  options: ListenOptions,
): Promise<PeerListener> {
  try {
    const { tls } = options;
    return tls === undefined
      ? listenTcp(splitAddress(address), options)
      : await listenTls(splitAddress(address), tls, options);
  } catch (error) {
    const why = isAddressInUse(error) ? "the port is in use" : String(error);
    const message = `Cannot listen for peers on ${address}: ${why}`;
    throw new ConsensusError("refused", message, { cause: error });
  }
}

function isAddressInUse(error: unknown): boolean {
  if (error instanceof Deno.errors.AddrInUse) return true;
  return error instanceof Error && "code" in error && error.code === "EADDRINUSE";
}

function listenTcp(
  { hostname, port }: { hostname: string; port: number },
  options: ListenOptions,
): PeerListener {
  const listener = Deno.listen({ hostname, port });
  const accept = async () => {
    for (;;) {
      try {
        const connection = await listener.accept();
        connection.setNoDelay(true);
        const { hostname, port } = connection.remoteAddr;
        options.onStream(new TcpStream(connection), joined(hostname, port));
      } catch (error) {
        if (error instanceof Deno.errors.BadResource) return;
        // The connection broke before it was accepted, or there is no file descriptor left.
        await new Promise((resolve) => setTimeout(resolve, acceptPauseMs));
      }
    }
  };
  const accepting = accept().catch(() => listener.close());
  const close = () => {
    listener.close();
    // The runtime keeps the socket until the waiting `accept` has ended.
    return accepting;
  };
  const { hostname: host, port: chosen } = listener.addr;
  return { address: joined(host, chosen), renew: () => {}, close };
}

const acceptPauseMs = 10;
const tlsHandshakeMsMax = 5_000;
const lookMs = 1_000;
const tlsSocketCountMax = 1_024;
/** Unread bytes at which a socket is paused. */
const unreadSizeBytesMax = 262_144;

class TcpStream implements PeerStream {
  readonly #connection: Deno.TcpConn;
  #isClosed = false;

  constructor(connection: Deno.TcpConn) {
    this.#connection = connection;
  }

  read(target: Uint8Array): Promise<number | null> {
    return this.#connection.read(target);
  }

  async write(source: Uint8Array): Promise<void> {
    let written = await this.#connection.write(source);
    while (written < source.length) {
      written += await this.#connection.write(source.subarray(written));
    }
  }

  close(): void {
    if (this.#isClosed) return;
    this.#isClosed = true;
    this.#connection.close();
  }
}

class SocketStream implements PeerStream {
  readonly #socket: Socket;
  readonly #chunks: Buffer[] = [];
  #unreadSizeBytes = 0;
  #isEnded = false;
  #error: Error | undefined;
  #wake: () => void = () => {};

  constructor(socket: Socket) {
    this.#socket = socket;
    socket.setNoDelay(true);
    if (socket instanceof tls.TLSSocket) propagatePauses(socket);
    socket.on("data", (chunk: Buffer) => {
      this.#chunks.push(chunk);
      this.#unreadSizeBytes += chunk.length;
      if (this.#unreadSizeBytes >= unreadSizeBytesMax) socket.pause();
      this.#wake();
    });
    socket.on("close", () => {
      this.#isEnded = true;
      this.#wake();
    });
    socket.on("error", (error: Error) => {
      this.#error = error;
      this.#wake();
    });
  }

  async read(target: Uint8Array): Promise<number | null> {
    while (this.#chunks.length === 0) {
      if (this.#error !== undefined) throw this.#error;
      if (this.#isEnded) return null;
      await new Promise<void>((resolve) => this.#wake = resolve);
    }
    const chunk = this.#chunks[0];
    const sizeBytes = Math.min(chunk.length, target.length);
    target.set(chunk.subarray(0, sizeBytes));
    if (sizeBytes < chunk.length) this.#chunks[0] = chunk.subarray(sizeBytes);
    else this.#chunks.shift();
    this.#unreadSizeBytes -= sizeBytes;
    if (this.#chunks.length === 0) this.#socket.resume();
    return sizeBytes;
  }

  write(source: Uint8Array): Promise<void> {
    if (source.length > pieceSizeBytes) {
      return this.write(source.subarray(0, pieceSizeBytes))
        .then(() => this.write(source.subarray(pieceSizeBytes)));
    }
    return new Promise((resolve, reject) => {
      if (this.#isEnded) return reject(new Error("The connection is closed"));
      // The socket uses the buffer until it is sent.
      this.#socket.write(source.slice(), (error) => error ? reject(error) : resolve());
    });
  }

  close(): void {
    this.#socket.destroy();
  }

  peerCertificate(): X509Certificate | undefined {
    const socket = this.#socket;
    const raw = socket instanceof tls.TLSSocket ? socket.getPeerCertificate()?.raw : undefined;
    return raw && new X509Certificate(raw);
  }
}

/** @param host An address of the target, or its name. */
function connectTls(
  host: string,
  target: Endpoint,
  { cert, key, ca, isVerified }: PeerTls & { readonly isVerified: boolean },
): tls.TLSSocket {
  return tls.connect({
    host,
    port: target.port,
    cert,
    key,
    ca,
    rejectUnauthorized: isVerified,
    servername: isIpAddress(target.hostname) ? undefined : target.hostname,
    // The authority and the cluster secret identify a peer. Its address may change.
    checkServerIdentity: () => undefined,
  });
}

/** Waits until a socket is connected, and has finished its TLS handshake if it uses TLS. */
async function established(socket: Socket, timeoutMs: number): Promise<PeerStream> {
  let isConnected = false;
  let failure: Error | undefined;
  socket.once("connect", () => isConnected = true);
  socket.once("error", (error: Error) => failure = error);
  try {
    const event = socket instanceof tls.TLSSocket ? "secureConnect" : "connect";
    await within(once(socket, event), timeoutMs, () => {});
    return new SocketStream(socket);
  } catch (error) {
    socket.on("error", () => {});
    socket.destroy();
    if (!isConnected || failure === undefined) throw error;
    const advice = /certificate/i.test(failure.message) ? authorityAdvice : tlsModeAdvice;
    throw tlsRefused(new Error(`${failure.message}; ${advice}`));
  }
}

function tlsRefused({ message }: Error): HandshakeRefusedError {
  // It may be a node that has just stopped.
  return new HandshakeRefusedError(`the TLS handshake failed: ${message}`, { isPassing: true });
}

async function listenTls(
  target: { hostname: string; port: number },
  peerTls: PeerTls,
  options: ListenOptions,
): Promise<PeerListener> {
  const deliver = (socket: Socket): void => {
    const { remoteAddress = "", remotePort = 0 } = socket;
    young.delete(`${remoteAddress} ${remotePort}`);
    options.onStream(new SocketStream(socket), joined(remoteAddress, remotePort));
  };
  const server = createServer();
  // It never listens, and is given the accepted sockets.
  const tlsServer = tls.createServer(
    {
      ...peerTls,
      requestCert: true,
      rejectUnauthorized: true,
      handshakeTimeout: tlsHandshakeMsMax,
    },
    deliver,
  );
  const raw = new Set<Socket>();
  // Connections without a finished TLS handshake. The oldest are closed first.
  const young = new Map<string, Socket>();
  let acceptedCount = 0;
  server.on("connection", (socket: Socket) => {
    acceptedCount++;
    const from = `${socket.remoteAddress} ${socket.remotePort}`;
    const [oldest] = young;
    if (young.size >= tlsSocketCountMax) {
      young.delete(oldest[0]);
      oldest[1].destroy();
    }
    raw.add(socket);
    young.set(from, socket);
    socket.on("close", () => {
      raw.delete(socket);
      if (young.get(from) === socket) young.delete(from);
    }).on("error", () => {});
    if (options.isTlsOptional !== true) return void tlsServer.emit("connection", socket);
    peekFirstByte(socket, (byte) => {
      if (byte === tlsHandshakeRecord) tlsServer.emit("connection", socket);
      else deliver(socket);
    });
  });
  /** Set while the end of a trial, which is no failure, may be reported as one. */
  let isTrialEnding = false;
  tlsServer.on("tlsClientError", (error: NodeJS.ErrnoException, socket: tls.TLSSocket) => {
    // The error itself only says that the socket was closed.
    const rejection = socket?.authorizationError;
    if (rejection) {
      const found = `the client's certificate was rejected (${rejection}); check its dates and CA`;
      options.onTlsRefused?.(tlsRefused(new Error(`${found}; ${authorityAdvice}`)));
    } else if (error.code === "ERR_SSL_WRONG_VERSION_NUMBER") {
      const found = `a client connected without TLS; ${tlsModeAdvice}`;
      options.onTlsRefused?.(tlsRefused(new Error(found)));
    } else if (!isTrialEnding) options.onTlsRefused?.(tlsRefused(error));
    isTrialEnding = false;
  });
  server.listen(target.port, target.hostname);
  await once(server, "listening");
  const address = server.address();
  const bound = typeof address === "object" ? address : null;
  const port = bound?.port ?? target.port;
  // By its address where that is permitted, so that the check below does not depend on DNS.
  const host = bound !== null && mayConnect(bound.address, port) ? bound.address : target.hostname;
  // Without a free file descriptor the server stops to accept for ever, and tells nobody. So it is
  // tried with a connection, and listens anew if it does not take it.
  server.on("error", () => {});
  let trial: Socket | undefined;
  let countBefore = 0;
  let resolvedAtMs = 0;
  const look = setInterval(() => {
    // A trial that has been waiting for its lookup says nothing yet.
    if (trial !== undefined && performance.now() - resolvedAtMs < lookMs / 2) return;
    if (trial !== undefined && acceptedCount === countBefore) {
      server.close();
      server.listen(port, host);
    }
    isTrialEnding = trial !== undefined && options.isTlsOptional !== true;
    trial?.destroy();
    countBefore = acceptedCount;
    const next = connect(port, host);
    resolvedAtMs = isIpAddress(host) ? -Infinity : Infinity;
    next.once("lookup", () => resolvedAtMs = performance.now());
    trial = next;
    next.on("error", () => {
      // It says nothing of the server: there may be no descriptor for the trial itself.
      if (trial === next) trial = undefined;
    });
  }, lookMs);
  const close = () => {
    clearInterval(look);
    trial?.destroy();
    server.close();
    for (const socket of raw) socket.destroy();
    return Promise.resolve();
  };
  const renew = (renewed: PeerTls) => tlsServer.setSecureContext({ ...renewed });
  return { address: joined(target.hostname, port), renew, close };
}

/** Reports the first byte of a socket without consuming it. Closes a socket that sends nothing. */
function peekFirstByte(socket: Socket, onByte: (byte: number) => void): void {
  const timer = setTimeout(() => socket.destroy(), tlsHandshakeMsMax);
  socket.once("close", () => clearTimeout(timer)).once("readable", () => {
    clearTimeout(timer);
    const chunk: Buffer | null = socket.read();
    if (chunk === null) return void socket.destroy();
    socket.unshift(chunk);
    onByte(chunk[0]);
  });
}

function joined(hostname: string, port: number): string {
  return hostname.includes(":") ? `[${hostname}]:${port}` : `${hostname}:${port}`;
}

/** Waits for a result until a time-out. A later result goes to `dispose`. */
function within<T>(
  work: Promise<T>,
  timeoutMs: number,
  dispose: (late: T) => void,
): Promise<T> {
  return new Promise((resolve, reject) => {
    let isLate = false;
    const timer = setTimeout(() => {
      isLate = true;
      reject(new Error(`No response for ${timeoutMs} ms`));
    }, timeoutMs);
    work.then((value) => {
      clearTimeout(timer);
      if (isLate) dispose(value);
      else resolve(value);
    }, (error) => {
      clearTimeout(timer);
      reject(error);
    });
  });
}
