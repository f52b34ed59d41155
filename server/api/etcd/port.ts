/**
 * The etcd port of a node. This is the entry point of the folder, and is loaded only with `--etcd-listen`.
 *
 * @module
 */
import { countBuffer, Reservation } from "../../../storage/env/mod.ts";
import type { ServerConfig } from "../../config/config.ts";
import { formatHostPort, isLoopback, parseHostPort } from "../../config/values.ts";
import type { AppContext } from "../../requests/context/context.ts";
import {
  connectionOwner,
  type OpenMemory,
  openSizes,
} from "../../requests/exchange/open_memory.ts";
import type { Handler } from "../../requests/exchange/page_access.ts";
import { ShardError } from "../../node/mod.ts";
import type { RequestServer } from "../../requests/pipeline/request_server.ts";
import { electionWaitMs } from "../../node/defaults.ts";
import { EtcdListener, type ListenerOptions } from "./listener.ts";
import { etcdHandler } from "./service.ts";

const catchUpMs = 2_000;
const loopbackOfWildcard: ReadonlyMap<string, string> = new Map([
  ["0.0.0.0", "127.0.0.1"],
  ["::", "::1"],
]);

/** A bound port. Its clients wait until it is open and the node has caught up. */
export interface EtcdPort {
  /** The URL that is advertised to clients. */
  readonly url: string;
  readonly listener: EtcdListener;
  /** Begins to serve requests. */
  open(server: RequestServer): void;
}

/** Binds the port. @throws {Error} with a message of one line. */
export async function listenForEtcd(
  config: ServerConfig,
  parts: Pick<ListenerOptions, "tls" | "logger" | "whyOverloaded">,
): Promise<EtcdPort> {
  const listen = config.word("etcdListen");
  const address = parseHostPort(listen);
  if (address === undefined) throw new TypeError(`Invalid listen address ${listen}`);
  const headers = { "retry-after": "1", connection: "close" };
  let handle: Handler = () => new Response(null, { status: 503, headers });
  let open: OpenMemory | undefined;
  let onCertificate: ListenerOptions["onCertificate"];
  const listener = new EtcdListener({
    ...parts,
    connectionCountMax: config.number("etcdConnectionsMax"),
    streamCountMax: config.number("watchesMax") + config.number("requestsMax"),
    reserve() {
      if (open === undefined) return () => {};
      const fits = open.hasRoom(connectionOwner, openSizes.etcdConnection);
      return fits ? open.charge(connectionOwner, openSizes.etcdConnection) : undefined;
    },
    onCertificate: (certificate) => onCertificate?.(certificate),
    handle: (request, connection) => handle(request, connection),
  });
  listener.isHolding = true;
  await listener.listen(address).catch((error: NodeJS.ErrnoException) => {
    const reason = error.code === "EADDRINUSE" ? "the port is in use" : error.message;
    throw new Error(`Cannot listen for etcd clients on ${listen}: ${reason}`, { cause: error });
  });
  const scheme = parts.tls === undefined ? "http" : "https";
  const given = config.text("etcdAdvertise") ?? `${scheme}://${formatHostPort(listener.address)}`;
  const url = withoutWildcard(given, config);
  return {
    url,
    listener,
    open(server) {
      open = server.open;
      onCertificate = (certificate) =>
        server.clientCertificates.note(certificate, server.context.clock.wallMicros() / 1_000);
      const reservation = new Reservation(server.memory.etcd_connections);
      const bytesMin = listener.memory.limitBytes;
      listener.memory.onChange = (addedBytes) => {
        reservation.resize(Math.max(0, reservation.sizeBytes + addedBytes));
        countBuffer(Math.abs(addedBytes));
        // Not the pool's current capacity: other clients' load must not close connections.
        const { poolBytesMax } = server.admission.memory.plan;
        listener.memory.limitBytes = Math.max(bytesMin, poolBytesMax.etcd_connections);
      };
      listener.memory.onChange(0);
      handle = etcdHandler(server);
      whenCaughtUp(server.context).then(() => listener.release(), server.context.onFatal);
      if (url === given) return;
      const advice = "set --etcd-advertise to the address at which clients reach this node";
      parts.logger()?.log("warn", "etcd_url_guessed", { url, advice });
    },
  };
}

/** Waits while the node lags behind its leaders. Without leaders it must still serve serializable reads. */
export async function whenCaughtUp(context: AppContext): Promise<void> {
  const { database, cluster, clock, closing } = context;
  const waitMs = electionWaitMs(context.config, catchUpMs);
  for (; !closing.aborted; await clock.sleep(catchUpMs / 20)) {
    try {
      return void await database.fresh({ deadlineMs: clock.monotonicMs() + waitMs, range: {} });
    } catch (error) {
      if (!(error instanceof ShardError)) throw error;
      const isLate = error.code === "no_leader" || error.code === "deadline_exceeded";
      if (!isLate || cluster.leaderless !== undefined) return;
    }
  }
}

/** Replaces a wildcard host with the node's host in another setting, or else with loopback. */
export function withoutWildcard(url: string, config: ServerConfig): string {
  const loopback = loopbackOfWildcard.get(hostOf(url));
  if (loopback === undefined) return url;
  const known = (["advertise", "etcdListen", "listen", "peerAdvertise", "peerListen"] as const)
    .map((name) => hostOf(config.text(name) ?? ""))
    .find((host) => host !== "" && !loopbackOfWildcard.has(host) && !isLoopback(host));
  const { protocol, port } = new URL(url);
  // Go's client needs the port, even if it is the scheme's default.
  const address = {
    host: known ?? loopback,
    port: Number(port || (protocol === "https:" ? 443 : 80)),
  };
  return `${protocol}//${formatHostPort(address)}`;
}

/** Returns the canonical host of a URL or of `HOST:PORT`; "" if there is none. */
function hostOf(address: string): string {
  const url = URL.parse(address.includes("://") ? address : `http://${address}`);
  return url?.hostname.replace(/^\[|\]$/g, "") ?? "";
}
