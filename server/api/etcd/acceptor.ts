/**
 * The outer listener of the etcd port: accepts a bounded number of connections, and terminates TLS.
 *
 * It uses `node:tls`, because the runtime's own listener does not verify client certificates.
 *
 * @module
 */
import { once } from "node:events";
import { type AddressInfo, connect, createServer, type Server, type Socket } from "node:net";
import tls from "node:tls";
import { type LogFields, mayConnect } from "../../../storage/env/mod.ts";
import type { ClientCertificate } from "../../requests/access/client_certificates.ts";
import type { Credentials } from "../../config/credentials.ts";
import { formatHostPort, type HostPort } from "../../config/values.ts";
import { propagatePauses } from "../../node/mod.ts";

const keepAliveMs = 30_000;
/** The runtime reports both causes alike, and has discarded the certificate by then. */
const unverifiedAdvice =
  "the client's certificate is not signed by --etcd-client-ca, or has X.509 " +
  "version 1, which is not supported; check it with `openssl x509 -text`";

/** After a failed handshake, only the TCP socket still knows the client's address. */
type TlsSocket = tls.TLSSocket & { readonly _parent?: Socket };

/** Options of an {@linkcode Acceptor}. */
export interface AcceptorOptions {
  readonly tls: Credentials["tls"];
  readonly connectionCountMax: number;
  readonly handshakeMs: number;
  /** Counts the memory of a connection until the returned function is called; undefined if it does not fit. */
  reserve?(): (() => void) | undefined;
  /** @param certifiedName The common name of the client's verified certificate. */
  onClient(socket: Socket, certifiedName: string | undefined): void;
  /** Called for each verified certificate of a client. */
  onCertificate?(certificate: ClientCertificate): void;
  warn(event: string, fields: LogFields): void;
}

/** Listens for clients. */
export class Acceptor {
  readonly #options: AcceptorOptions;
  readonly #server: Server = createServer((socket) => this.#accept(socket));
  readonly #sockets = new Set<Socket>();
  /** The sockets whose TLS handshake is not complete, by `endsOf`. */
  readonly #handshakes = new Map<string, { readonly socket: Socket; elapsedMs: number }>();
  /** It never listens, and is given each accepted socket. */
  #tlsServer: tls.Server | undefined;
  #address: HostPort = { host: "", port: 0 };
  #probe: Socket | undefined;
  #hasAccepted = false;

  constructor(options: AcceptorOptions) {
    this.#options = options;
    // `checkAccepting` recovers from errors.
    this.#server.on("error", () => {});
    if (options.tls !== undefined) this.renew(options.tls);
  }

  /** The bound address. */
  get address(): HostPort {
    return this.#address;
  }

  /** @throws if it cannot listen. */
  async listen({ host, port }: HostPort): Promise<void> {
    this.#server.listen(port, host);
    await once(this.#server, "listening");
    const { address, port: chosen } = this.#server.address() as AddressInfo;
    this.#address = { host: mayConnect(address, chosen) ? address : host, port: chosen };
  }

  /** Uses other certificates for new connections. */
  renew({ cert, key, etcdClientCa: ca }: NonNullable<Credentials["tls"]>): void {
    const verifies = ca !== undefined;
    const options = { cert, key, ca, requestCert: verifies, rejectUnauthorized: verifies };
    const ALPNProtocols = ["h2", "http/1.1"];
    this.#tlsServer = tls.createServer({ ...options, ALPNProtocols }, (socket) => {
      if (!this.#handshakes.delete(endsOf(socket))) return void socket.destroy();
      propagatePauses(socket);
      // Several common names come as an array, and name no token.
      const certificate = verifies ? socket.getPeerCertificate() : undefined;
      const name: unknown = certificate?.subject?.CN;
      if (certificate?.valid_to !== undefined) {
        const [startsAtMs, endsAtMs] = [certificate.valid_from, certificate.valid_to].map(
          Date.parse,
        );
        const shown = String(name ?? "a client without a common name");
        this.#options.onCertificate?.({ name: shown, startsAtMs, endsAtMs });
      }
      this.#options.onClient(socket, typeof name === "string" ? name : undefined);
    }).on("tlsClientError", (error: NodeJS.ErrnoException, socket: TlsSocket) => {
      const { authorizationError: rejection, _parent: tcp } = socket;
      // A health check closes its connection without a handshake.
      if (rejection || error.code !== "ECONNRESET") {
        const reason = String(rejection ?? error.message);
        const advice = reason === "UNABLE_TO_VERIFY_LEAF_SIGNATURE" && { advice: unverifiedAdvice };
        this.#options.warn("etcd_tls_failed", {
          client: clientName(tcp ?? socket),
          reason,
          ...advice,
        });
      }
      socket.destroy();
    });
  }

  /** Closes the connections whose handshake takes too long. */
  tick(elapsedMs: number): void {
    for (const handshake of this.#handshakes.values()) {
      handshake.elapsedMs += elapsedMs;
      if (handshake.elapsedMs > this.#options.handshakeMs) handshake.socket.destroy();
    }
  }

  /**
   * Listens again if the previous call's probe has connected and nothing was accepted since. A `node:net` server that
   * once finds no free file descriptor stops accepting for good, without an event.
   */
  checkAccepting(): void {
    const { host, port } = this.#address;
    const isStuck = this.#probe?.readyState === "open" && !this.#hasAccepted;
    this.#probe?.destroy();
    this.#probe = undefined;
    this.#hasAccepted = false;
    if (isStuck) this.#server.close();
    if (!this.#server.listening) this.#server.listen(port, host);
    else if (mayConnect(host, port)) this.#probe = connect(port, host).on("error", () => {});
  }

  /** Stops listening, and closes the connections that have not been handed over. */
  close(): void {
    this.#probe?.destroy();
    this.#server.close();
    for (const { socket } of this.#handshakes.values()) socket.destroy();
  }

  #accept(socket: Socket): void {
    const { connectionCountMax: limit, onClient, warn, reserve } = this.#options;
    this.#hasAccepted = true;
    socket.on("error", () => {});
    const probe = this.#probe;
    const isProbe = probe !== undefined && probe.localPort === socket.remotePort &&
      probe.localAddress === socket.remoteAddress;
    if (isProbe || this.#sockets.size >= limit) {
      if (!isProbe) warn("etcd_connection_limit", { client: clientName(socket), limit });
      socket.destroy();
      return;
    }
    const release = reserve?.();
    if (reserve !== undefined && release === undefined) {
      warn("etcd_connection_limit", { client: clientName(socket), limit: this.#sockets.size });
      socket.destroy();
      return;
    }
    const ends = endsOf(socket);
    this.#sockets.add(socket);
    socket.setNoDelay(true).setKeepAlive(true, keepAliveMs).on("close", () => {
      this.#sockets.delete(socket);
      release?.();
      if (this.#handshakes.get(ends)?.socket === socket) this.#handshakes.delete(ends);
    });
    if (this.#tlsServer === undefined) return onClient(socket, undefined);
    this.#handshakes.set(ends, { socket, elapsedMs: 0 });
    this.#tlsServer.emit("connection", socket);
  }
}

/** Returns the address and port of a client, for the log. */
export function clientName({ remoteAddress = "", remotePort = 0 }: Socket): string {
  return formatHostPort({ host: remoteAddress, port: remotePort });
}

/** Identifies a connection. A TLS socket has no public reference to its TCP socket. */
function endsOf(socket: Socket): string {
  return `${clientName(socket)} ${socket.localAddress}`;
}
