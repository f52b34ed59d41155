/**
 * The file that `ankylo gen haproxy` prints.
 *
 * @module
 */
import { isIP } from "node:net";
import { isLoopback, parseHostPort } from "../../config/values.ts";
import { usageError } from "../support/cli_error.ts";
import { checkTargetSection, combinedCheck } from "./gen_haproxy_checks.ts";
import {
  type ClusterShape,
  etcdTargetOf,
  linesOf,
  quoted,
  renewal,
  type Target,
  targetsOf,
} from "./gen_shape.ts";

/** The flags of the command. */
export interface HaproxyOptions {
  readonly listen: string;
  readonly listenCert?: string;
  readonly plaintextTokens?: boolean;
  readonly etcdListen?: string;
  readonly balance: string;
  readonly maxLag: string;
}

/**
 * Returns `haproxy.cfg`.
 *
 * A server of HAProxy has one check, but a node needs several: one that stops new requests quickly, and one that closes
 * connections only if the node is silent while others work. So the checks of the two backends with traffic
 * combine the probes of all nodes (`gen_haproxy_checks.ts`).
 */
export function haproxyFile(
  shape: ClusterShape,
  options: HaproxyOptions,
): string {
  const { listen, listenCert, balance, maxLag } = options;
  if (listenCert === "") throw usageError("--listen-cert must not be empty");
  if (listenCert === undefined) {
    refusePlaintext(listen, { ...options, advice: "add --listen-cert FILE" });
  }
  const targets = targetsOf(shape, ["data", "learner"]);
  const servers = linesOf(
    targets,
    (target) =>
      `  server ${target.name} ${target.host}:${target.port}${tlsOptions("ssl", target, shape)}`,
  );
  const forEach = (lineOf: (name: string) => string): string =>
    linesOf(targets, ({ name }) => `  ${lineOf(name)}`);
  const follows = shape.hasSeveralClusters === true;
  const checked = { listen, names: targets.map(({ name }) => name), follows };
  const ifPrimary = (name: string): string => follows ? ` { srv_is_up(ready/${name}) }` : "";
  const preference = `
  # Only the primary's nodes count as ready. Until the probes notice a change of role, the others
  # refuse requests with this header.
  http-request add-header Prefer role=primary`;
  // With several shards every data node leads some.
  const hasOneLeader = shape.shardCount <= 1;
  const leaderProbe = `
backend leader
  option httpchk GET /leader
  default-server check inter 200ms fall 1 rise 1
${servers}
`;
  return `\
# One address for the whole cluster, ${listenCert ? "https" : "http"}://${listen}.
${renewal}

defaults
  mode http
  # This includes the TLS handshake with a busy node.
  timeout connect 4s
  timeout check 2s
  # A watch may be idle for a long time.
  timeout client 1h
  timeout server 1h
  # Retry on another node after a connection failure, and after a lost response if the request
  # is idempotent.
  retries 3
  option redispatch 1
  retry-on conn-failure empty-response${follows ? " 503" : ""}

frontend ankylo
  bind ${listen}${listenCert ? ` ssl crt ${quoted(listenCert)}` : ""}
  # Nodes reject the h2c upgrade that Java's HttpClient requests by default.
  http-request del-header Upgrade${follows ? preference : ""}
  acl reads method GET HEAD
  acl repeats req.hdr(Idempotency-Key) -m found
  http-request disable-l7-retry unless reads or repeats
  acl has_replica nbsrv(replicas) gt 0
  use_backend replicas if reads has_replica
  default_backend nodes

# Up-to-date replicas. Reads are linearizable on all of them by default.
backend replicas
  balance ${balance}
${combinedCheck("replicas", checked)}
${servers}

# Ready nodes. Without any, as in an election, the live ones, which queue requests until there is
# a leader. If no node answers its probes in time, all of them.
backend nodes
  balance ${balance}
${combinedCheck("nodes", checked)}
  acl is_empty nbsrv(nodes) eq 0
${
  forEach((name) =>
    `use-server ${name} if ${
      hasOneLeader ? `{ srv_is_up(leader/${name}) }${ifPrimary(name)} or ` : ""
    }is_empty`
  )
}
${servers}

${checkTargetSection(listen)}

# The remaining backends only probe the nodes. They receive no requests.
backend live
  option httpchk GET /livez
  timeout check 4s
  default-server check inter 2s downinter 500ms fall 1 rise 1
${servers}

backend ready
  option httpchk GET ${follows ? "/primary" : "/readyz"}
  default-server check inter ${
    follows ? "200ms" : "1s fastinter 200ms downinter 500ms"
  } fall 2 rise 1
${servers}

backend fresh
  option httpchk GET /replica?max_lag=${maxLag}
  default-server check inter 1s fastinter 200ms downinter 500ms fall 2 rise 1
${servers}
${hasOneLeader ? leaderProbe : ""}${etcdSection(shape, options)}`;
}

/** Returns the proxy of the etcd port; empty if no node has one. */
function etcdSection(shape: ClusterShape, options: HaproxyOptions): string {
  const { listen, etcdListen, plaintextTokens } = options;
  const targets = targetsOf(shape, ["data", "learner"]).filter(({ etcdUrl }) => etcdUrl);
  if (targets.length === 0) {
    if (etcdListen === undefined) return "";
    throw usageError(
      "Cannot use --etcd-listen: no node reports an etcd port, which needs `serve --etcd-listen`",
    );
  }
  if (etcdListen === listen) throw usageError("--etcd-listen must differ from --listen");
  const address = etcdListen ?? listen.replace(/\d+$/, (port) => `${Number(port) + 1}`);
  if (targets.some((api) => etcdTargetOf(api).scheme === "http")) {
    const advice = "give the nodes --tls-cert for their etcd port";
    refusePlaintext(address, { plaintextTokens, advice });
  }
  const servers = linesOf(targets, (api) => {
    const { name, host, port } = etcdTargetOf(api);
    const check = `addr ${api.host}:${api.port} port ${api.port}${
      tlsOptions("check-ssl", api, shape)
    }`;
    return `  server ${name} ${host}:${port} ${check}`;
  });
  return `
# The etcd port of the primary. TLS passes through. etcd's clients keep one connection, so it is
# closed when its node stops being a ready node of the primary.
listen etcd
  mode tcp
  bind ${address}
  balance leastconn
  retry-on conn-failure
  option httpchk GET /primary
  default-server check inter 250ms fall 4 rise 1 on-marked-down shutdown-sessions
${servers}
`;
}

/** Applies the rule of a node's own ports to a port of the proxy that has no TLS. */
function refusePlaintext(
  address: string,
  { plaintextTokens, advice }: { readonly plaintextTokens?: boolean; readonly advice: string },
): void {
  if (plaintextTokens || isLoopback(parseHostPort(address)?.host ?? "")) return;
  throw usageError(
    `Cannot listen on ${address} without TLS, because tokens would cross the network ` +
      `unencrypted: ${advice}, or --plaintext-tokens if a TLS proxy or a service mesh encrypts the traffic`,
  );
}

function tlsOptions(keyword: string, { scheme, host }: Target, { caPath }: ClusterShape): string {
  if (scheme === "http") return "";
  // HAProxy finds only names in a certificate, no addresses.
  const named = isIP(host.replaceAll(/[[\]]/g, "")) === 0 ? ` verifyhost ${host}` : "";
  return ` ${keyword} verify required ca-file ${quoted(caPath ?? "@system-ca")}${named}`;
}
