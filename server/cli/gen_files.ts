/**
 * The files that `ankylo gen` prints. None has a token or a secret.
 *
 * @module
 */
import { isIP, isIPv4 } from "node:net";
import { CliError, usageError } from "./cli_error.ts";
import type { MemberRow } from "./members_verb.ts";

type Member = Pick<MemberRow, "name" | "role" | "zone" | "url" | "threads">;

/** A cluster, as far as other programs have to know it. */
export interface ClusterShape {
  readonly members: readonly Member[];
  readonly shardCount: number;
  /** File of the authority that signs the certificates of the API; undefined for those of the system. */
  readonly caPath?: string;
}

/** A member with the address of its API. */
interface Target extends Member {
  readonly scheme: string;
  /** An address of IPv6 has brackets. */
  readonly host: string;
  readonly port: string;
}

const renewal = "# Written by `ankylo gen`. Write it again when members come or go.";

/** Returns `haproxy.cfg`. */
export function haproxyFile(
  shape: ClusterShape,
  { listen, balance, maxLag }: Readonly<Record<"listen" | "balance" | "maxLag", string>>,
): string {
  const targets = targetsOf(shape, ["data", "learner"]);
  const servers = linesOf(targets, ({ name, scheme, host, port }) => {
    const line = `  server ${name} ${host}:${port}`;
    if (scheme === "http") return line;
    // HAProxy finds only names in a certificate, no addresses.
    const named = isIP(host.replaceAll(/[[\]]/g, "")) === 0 ? ` verifyhost ${host}` : "";
    return `${line} ssl verify required ca-file ${quoted(shape.caPath ?? "@system-ca")}${named}`;
  });
  // With several shards every data node leads some.
  const writes = shape.shardCount > 1 ? `  balance ${balance}\n${servers}` : `\
${linesOf(targets, ({ name }) => `  use-server ${name} if { srv_is_up(leader/${name}) }`)}
${servers}

# Only tells which node leads. It gets no requests.
backend leader
  option httpchk GET /leader
  default-server inter 200ms fall 1
${servers}`;
  return `\
# One address for the whole cluster, http://${listen}. For TLS, add \`ssl crt FILE\` to \`bind\`.
${renewal}

defaults
  mode http
  timeout connect 1s
  timeout check 2s
  # A watch may be silent for long.
  timeout client 1h
  timeout server 1h
  # A request that did not reach a node goes to another one. So does one whose node died before it
  # answered, if that is safe.
  retries 3
  option redispatch 1
  retry-on conn-failure empty-response
  default-server check inter 500ms fall 2 rise 1

frontend ankylo
  bind ${listen}
  acl reads method GET HEAD
  acl repeats req.hdr(Idempotency-Key) -m found
  http-request disable-l7-retry unless reads or repeats
  acl has_replica nbsrv(replicas) gt 0
  use_backend replicas if reads has_replica
  default_backend nodes

# Nodes whose data is fresh. Reads are linearizable on all of them, unless the client asks for less.
backend replicas
  balance ${balance}
  option httpchk GET /replica?max_lag=${maxLag}
${servers}

# All nodes that run. While a leader is elected, they keep a write until there is one.
backend nodes
  option httpchk GET /livez
${writes}
`;
}

/** Returns `keepalived.conf` for the machine of one data node. */
export function keepalivedFile(
  shape: ClusterShape,
  options: Readonly<Record<"node" | "address" | "interface", string> & { routerId: number }>,
): string {
  const targets = machinesOf(shape);
  const own = targets.find(({ name }) => name === options.node);
  if (own === undefined) {
    const names = targets.map(({ name }) => name).join(", ");
    throw usageError(`Cannot use --node ${options.node}: the data nodes are ${names}`);
  }
  return `\
# Gives ${options.address} to the machine of ${own.name} while it leads. The node must listen on 0.0.0.0:${own.port}.
${renewal}

global_defs {
  enable_script_security
  script_user nobody
}

vrrp_script ankylo_leads {
  script "${
    leaderCheck(own, shape).map((word) => word.includes(" ") ? `'${word}'` : word).join(" ")
  }"
  interval 1
  timeout 2
  init_fail
}

vrrp_instance ankylo {
  version 3
  state BACKUP
  interface ${options.interface}
  virtual_router_id ${options.routerId}
  advert_int 0.3
  unicast_src_ip ${own.host}
  unicast_peer {
${linesOf(targets.filter((target) => target !== own), ({ host }) => `    ${host}`)}
  }
  virtual_ipaddress {
    ${options.address}
  }
  track_script {
    ankylo_leads
  }
}
`;
}

/** Returns the file `config` of gdnsd. */
export function dnsFile(shape: ClusterShape): string {
  const targets = machinesOf(shape);
  const check = leaderCheck({ ...targets[0], host: "%%ITEM%%" }, shape);
  return `\
# Lets gdnsd answer with the address of the leader, and with all while there is none. In a zone:
#
#   leader 5 DYNA multifo!ankylo
#
${renewal}

service_types => {
  ankylo_leads => {
    plugin => extmon
    cmd => [${check.map(quoted).join(", ")}]
    interval => 2
    timeout => 1
    up_thresh => 1
    ok_thresh => 1
    down_thresh => 1
  }
}

plugins => {
  multifo => {
    ankylo => {
      service_types => ankylo_leads
      up_thresh => 0.01
${linesOf(targets, ({ name, host }) => `      ${name} => ${host}`)}
    }
  }
}
`;
}

/** Returns `prometheus.yml`. */
export function prometheusFile(shape: ClusterShape): string {
  const { caPath } = shape;
  const authority = caPath === undefined ? "" : `\n    tls_config: { ca_file: ${quoted(caPath)} }`;
  const targets = linesOf(shape.members.map(targetOf), ({ scheme, host, port, role, zone }) =>
    `\
      - targets: ["${host}:${port}"]
        labels: { __scheme__: ${scheme}, role: ${role}, zone: ${quoted(zone)} }`);
  return `\
# Watches all members. Put deploy/prometheus/alerts.yaml beside this file.
${renewal}
global:
  scrape_interval: 10s

rule_files: [alerts.yaml]

scrape_configs:
  - job_name: ankylo${authority}
    # For nodes with --metrics-auth:
    # authorization: { credentials_file: /etc/prometheus/token }
    static_configs:
${targets}
`;
}

/** Returns `compose.yaml`. Services have numbers: not every name of a member is one for a host. */
export function composeFile({ members, shardCount }: ClusterShape): string {
  const nodes = members.map((member, index) => ({ ...member, service: `node${index + 1}` }));
  const founders = nodes.filter(({ role }) => role === "data" || role === "witness");
  const services = linesOf(nodes, (node, index) => {
    const { name, role, zone, service } = node;
    const way = founders.includes(node)
      ? {
        CLUSTER: founders.map((founder) => `${founder.name}=${founder.service}:4513`).join(","),
        SHARDS: String(shardCount),
      }
      : { JOIN: `${founders[0].service}:4513` };
    const threads = node.threads && { DATA_THREADS: String(node.threads.length) };
    const settings = {
      NAME: name,
      ROLE: role,
      ...(zone !== "" && { ZONE: zone }),
      ...way,
      ...threads,
    };
    return `
  ${service}:
    <<: *node
    environment:
      <<: *environment
${linesOf(Object.entries(settings), ([key, value]) => `      ANKYLO_${key}: ${quoted(value)}`)}
      ANKYLO_ADVERTISE: http://${service}:4512
      ANKYLO_PEER_ADVERTISE: ${service}:4513
    ports: ["127.0.0.1:${4_512 + 10 * index}:4512"]
    volumes: ["${service}:/data", "keys:/etc/ankylo:ro"]`;
  });
  return `\
# An empty cluster with the names, roles, zones and number of shards of another one. It needs the
# image of deploy/Dockerfile. Its token: docker compose exec -T node1 cat /etc/ankylo/tokens
${renewal}

x-image: &image
  image: ankylo
  read_only: true
  tmpfs: /tmp
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]

x-node: &node
  <<: *image
  depends_on:
    keys:
      condition: service_completed_successfully
  restart: unless-stopped
  stop_grace_period: 30s

x-environment: &environment
  ANKYLO_LISTEN: 0.0.0.0:4512
  ANKYLO_ACCESS_TOKEN_FILE: /etc/ankylo/tokens
  ANKYLO_CLUSTER_SECRET_FILE: /etc/ankylo/secret

services:
  # Makes a token and a cluster secret at the first start.
  keys:
    <<: *image
    entrypoint: [sh, -euc]
    command:
      - |
          cd /etc/ankylo
          random() { head -c 32 /dev/urandom | od -An -v -tx1 | tr -d ' \\n'; }
          umask 077
          [ -s tokens ] || random > tokens
          [ -s secret ] || random > secret
    volumes: ["keys:/etc/ankylo"]
${services}

volumes:
  keys:
${linesOf(nodes, ({ service }) => `  ${service}:`)}
`;
}

/** Returns the command that succeeds on the leader. */
function leaderCheck({ scheme, host, port }: Target, { caPath }: ClusterShape): string[] {
  return [
    ...["/usr/bin/curl", "--silent", "--fail", "--max-time", "0.9", "--output", "/dev/null"],
    ...(caPath === undefined ? [] : ["--cacert", caPath]),
    `${scheme}://${host}:${port}/leader`,
  ];
}

/** Returns the data nodes, if one address can stand for any of them. */
function machinesOf(shape: ClusterShape): Target[] {
  const targets = targetsOf(shape, ["data"]);
  const [first] = targets;
  for (const target of targets) {
    if (!isIPv4(target.host)) throw unusable(target, "give it --advertise with an IPv4 address");
    if (target.port !== first.port || target.scheme !== first.scheme) {
      throw unusable(
        target,
        `all need the same scheme and port, and ${first.name} has ${first.url}`,
      );
    }
  }
  return targets;
}

function targetsOf({ members }: ClusterShape, roles: readonly string[]): Target[] {
  return members.filter(({ role }) => roles.includes(role)).map(targetOf);
}

function targetOf(member: Member): Target {
  const url = URL.parse(member.url);
  // A host of a URL may have quotes and braces, which mean something in these files.
  if (
    url === null || !/^[\w.:[\]-]+$/.test(url.host) || /^(0\.0\.0\.0|\[::\])$/.test(url.hostname)
  ) {
    throw unusable(member, "give it --advertise with a URL that others reach");
  }
  const [scheme, port] = url.protocol === "https:" ? ["https", "443"] : ["http", "80"];
  return { ...member, scheme, host: url.hostname, port: url.port || port };
}

function unusable({ name, url }: Member, advice: string): CliError {
  return new CliError("address_unusable", `Cannot use the URL "${url}" of ${name}: ${advice}`);
}

function linesOf<Item>(items: readonly Item[], lineOf: (item: Item, index: number) => string) {
  return items.map(lineOf).join("\n");
}

function quoted(text: string): string {
  return JSON.stringify(text);
}
