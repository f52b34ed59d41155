/**
 * The files that `ankylo gen` prints, apart from that of HAProxy. None has a token or a secret.
 *
 * @module
 */
import { isIPv4 } from "node:net";
import { usageError } from "../support/cli_error.ts";
import {
  type ClusterShape,
  linesOf,
  quoted,
  renewal,
  type Target,
  targetOf,
  targetsOf,
  unusable,
} from "./gen_shape.ts";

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
  const isSecure = own.scheme === "https";
  const probe = (path: string): string =>
    probeCommand(own, { path, seconds: 3, flags: isSecure ? ["--insecure"] : [] }).join(" ");
  const trust = `
# The checks never leave this host and send no secret. They do not verify the node's certificate,
# so they need no access to its files.`;
  return `\
# Assigns ${options.address} to the host of ${own.name} while it leads. The node must listen on 0.0.0.0:${own.port}.${
  isSecure ? trust : ""
}
${renewal}

global_defs {
  enable_script_security
  script_user nobody
  # Late advertisements from a busy host would move the address.
  vrrp_priority -20
}

# A node that keeps failing gives up the address, even if it hears no other host. A timeout (28)
# does not count, because all nodes may be busy.
vrrp_script ankylo_serves {
  script "/bin/sh -c '${probe("/readyz/replicas")} || test $? = 28'"
  interval 1
  timeout 4
  fall 5
  init_fail
}

# The leader takes the address. While no node is known to lead, the address stays where it is.
vrrp_script ankylo_leads {
  script "${probe("/leader")}"
  interval 1
  timeout 4
  weight 100
  init_fail
}

vrrp_instance ankylo {
  version 3
  state BACKUP
  interface ${options.interface}
  virtual_router_id ${options.routerId}
  priority 100
  advert_int 0.3
  unicast_src_ip ${own.host}
  unicast_peer {
${linesOf(targets.filter((target) => target !== own), ({ host }) => `    ${host}`)}
  }
  virtual_ipaddress {
    ${options.address}
  }
  track_script {
    ankylo_serves
    ankylo_leads
  }
}
`;
}

/** Returns the file `config` of gdnsd. */
export function dnsFile(shape: ClusterShape): string {
  const targets = machinesOf(shape);
  const flags = shape.caPath === undefined ? [] : ["--cacert", shape.caPath];
  const check = probeCommand(
    { ...targets[0], host: "%%ITEM%%" },
    { path: "/leader", seconds: 1.9, flags },
  );
  return `\
# Resolves to the leader, or to all data nodes while there is none. Add to the zone file:
#
#   leader 5 DYNA multifo!ankylo
#
${authorityNote(shape, "gdnsd")}${renewal}

service_types => {
  ankylo_leads => {
    plugin => extmon
    cmd => [${check.map(quoted).join(", ")}]
    interval => 3
    timeout => 2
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
  const targets = linesOf(shape.members.map(targetOf), ({ scheme, host, port, role, zone }) => `\
      - targets: ["${host}:${port}"]
        labels: { __scheme__: ${scheme}, role: ${role}, zone: ${quoted(zone)} }`);
  return `\
# Scrapes all members. Put deploy/prometheus/alerts.yaml beside this file.
${authorityNote(shape, "Prometheus")}${renewal}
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
      ANKYLO_ADVERTISE: https://${service}:4512
      ANKYLO_PEER_ADVERTISE: ${service}:4513
    ports: ["127.0.0.1:${4_512 + 10 * index}:4512"]
    volumes: ["${service}:/data", "keys:/etc/ankylo:ro"]`;
  });
  return `\
# An empty cluster with the names, roles, zones and number of shards of another one. It needs the
# image of deploy/Dockerfile. Clients use TLS, and need its token and its CA:
#
#   docker compose exec -T node1 cat /etc/ankylo/tokens
#   docker compose exec -T node1 cat /etc/ankylo/ca.pem
#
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
  ANKYLO_TLS_CERT: /etc/ankylo/node.pem
  ANKYLO_TLS_KEY: /etc/ankylo/node.key
  ANKYLO_PEER_TLS_CERT: /etc/ankylo/node.pem
  ANKYLO_PEER_TLS_KEY: /etc/ankylo/node.key
  ANKYLO_PEER_TLS_CA: /etc/ankylo/ca.pem
  # For the CLI in the container.
  ANKYLO_URL: https://127.0.0.1:4512
  ANKYLO_TLS_CA: /etc/ankylo/ca.pem

services:
  # Generates a token, a cluster secret and a CA at the first start, and renews the certificate at every \`up\`.
  keys:
    <<: *image
    entrypoint: [sh, -euc]
    command:
      - |
          cd /etc/ankylo
          ankylo gen certificate ${nodes.map(({ service }) => service).join(" ")} --dir /data
          install -m 600 /data/ca.pem /data/node.key /data/node.pem .
          random() { head -c 32 /dev/urandom | od -An -v -tx1 | tr -d ' \\n'; }
          umask 077
          [ -s tokens ] || random > tokens
          [ -s secret ] || random > secret
    volumes: ["keys:/etc/ankylo", "authority:/data"]
${services}

volumes:
  keys:
  authority:
${linesOf(nodes, ({ service }) => `  ${service}:`)}
`;
}

/** Returns the command that succeeds if a node answers a path with 200 in time. */
function probeCommand(
  { scheme, host, port }: Target,
  { path, seconds, flags }: {
    readonly path: string;
    readonly seconds: number;
    readonly flags: readonly string[];
  },
): string[] {
  return [
    ...["/usr/bin/curl", "--silent", "--fail", "--max-time", String(seconds)],
    ...["--noproxy", host, "--output", "/dev/null", ...flags],
    `${scheme}://${host}:${port}${path}`,
  ];
}

/** Returns a comment line for a program that opens the CA file without root; empty without such a file. */
function authorityNote({ caPath }: ClusterShape, program: string): string {
  if (caPath === undefined) return "";
  return `# The user that runs ${program} must be able to read ${quoted(caPath)}.\n`;
}

/** Returns the data nodes, if one address can stand for any of them. */
function machinesOf(shape: ClusterShape): Target[] {
  const targets = targetsOf(shape, ["data"]);
  const [first] = targets;
  for (const target of targets) {
    if (!isIPv4(target.host)) throw unusable(target, "set its --advertise to an IPv4 address");
    if (target.port !== first.port || target.scheme !== first.scheme) {
      throw unusable(
        target,
        `all data nodes need the same scheme and port, but ${first.name} has ${first.url}`,
      );
    }
  }
  return targets;
}
