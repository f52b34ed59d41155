/**
 * `ankylo gen`: writes the files of a new cluster, or prints files for other programs from a running one.
 *
 * @module
 */
import { type Command, InvalidArgumentError, Option } from "commander";
import { isIPv4 } from "node:net";
import { formatHostPort, parseListenAddress } from "../../config/values.ts";
import { CliError } from "../support/cli_error.ts";
import { type CliIo, givenPath } from "../cli_io.ts";
import { composeFile, dnsFile, keepalivedFile, prometheusFile } from "./gen_files.ts";
import { haproxyFile } from "./gen_haproxy.ts";
import type { ClusterShape } from "./gen_shape.ts";
import type { GenCertificateOptions } from "../setup/gen_certificate_run.ts";
import type { GenClusterOptions } from "../setup/gen_cluster_run.ts";
import type { ClusterStatus } from "../support/responses.ts";
import { printJson } from "../support/output.ts";
import {
  clientOf,
  duration,
  type ServerVerbOptions,
  wholeNumber,
  withExamples,
  withOutput,
  withServer,
} from "../support/verb_options.ts";

export function defineGen(command: Command, io: CliIo): void {
  withExamples(command, [
    "gen cluster 10.0.0.1 10.0.0.2 10.0.0.3 --archive s3://bucket/shop",
    "gen haproxy --listen 0.0.0.0:4500 --listen-cert /etc/haproxy/ankylo.pem > haproxy.cfg",
    "gen haproxy --url https://primary:4512,https://standby:4512",
    "gen keepalived --node node1 --address 10.0.0.100 > /etc/keepalived/keepalived.conf",
    "gen prometheus > /etc/prometheus/prometheus.yml",
  ]);
  defineGenCluster(command.command("cluster"), io);
  defineGenCertificate(command.command("certificate"), io);
  const part = <Options>(
    name: string,
    fileOf: (shape: ClusterShape, options: Options) => string,
    read = readShape,
  ) =>
    withServer(command.command(name)).action(async (options: Options & ServerVerbOptions) => {
      const text = fileOf(await read(io, options), options);
      await (options.output === "json" ? printJson(io, { text }) : io.write(text));
    });
  part("haproxy", haproxyFile, readClusters)
    .description(
      "print an HAProxy configuration that routes writes to leaders and reads to replicas. " +
        "If --url lists a primary and its standbys, it follows the primary",
    )
    .option("--listen <host:port>", "address that clients connect to", hostPort, "127.0.0.1:4500")
    .option(
      "--listen-cert <file>",
      "certificate and key (PEM) with which HAProxy serves TLS; required beyond loopback, " +
        "unless --plaintext-tokens is given",
    )
    .option(
      "--etcd-listen <host:port>",
      "address for etcd's clients, if the nodes serve them (default: the port after --listen)",
      hostPort,
    )
    .addOption(
      new Option("--balance <method>", "load balancing algorithm for reads")
        .choices(["leastconn", "roundrobin"]).default("leastconn"),
    )
    .option(
      "--max-lag <duration>",
      "maximum replication lag of a replica that serves reads",
      duration,
      "2s",
    );
  part("keepalived", keepalivedFile)
    .description(
      "print a keepalived configuration for a virtual IP that follows the leader. " +
        "Generate one for each data node",
    )
    .requiredOption("--node <member>", "member whose host will use the file")
    .requiredOption(
      "--address <ip>",
      "virtual IP: an unused IPv4 address on the nodes' network",
      ipAddress,
    )
    .option("--interface <device>", "network interface on that host", "eth0")
    .option("--router-id <n>", "VRRP router ID, unique on the network", wholeNumber(1, 255), 45);
  part("dns", dnsFile).description(
    "print a gdnsd configuration for a DNS name that follows the leader",
  );
  part("prometheus", prometheusFile).description(
    "print a Prometheus configuration that scrapes all members",
  );
  part("compose", composeFile)
    .description("print a Compose file for an empty test cluster with the same topology");
}

function defineGenCluster(command: Command, io: CliIo): void {
  command
    .description(
      "write the settings, certificates and secrets of a secure cluster. Run it again to add " +
        "the hosts that are new, and to renew the certificates of the others",
    )
    .argument("<hosts...>", "name or IP address of each node, with an optional :PORT for its API")
    .option(
      "--archive <url>",
      "destination for backups: file:///PATH or s3://BUCKET/PREFIX; repeatable",
      joined,
    )
    .option("--zone <zones>", "zone of each host, or one for all; comma-separated", joined)
    .option(
      "--set <name=value>",
      "any other setting of the nodes; a file that it names is copied to them; repeatable",
      collected,
    )
    .option(
      "--env <name>",
      "give the nodes this variable of your shell, such as AWS_ACCESS_KEY_ID; repeatable",
      collected,
    )
    .option("--follow <url>", "create a standby of this archive")
    .option(
      "--primary <dir>",
      "create a standby of the cluster that was generated there, with its CA, root token, keys " +
        "and settings",
    )
    .option(
      "--san <host>",
      "further name or IP address for the certificates, such as a load balancer's; repeatable",
      collected,
    )
    .option("--dir <dir>", "directory for the cluster's files", "./ankylo-cluster");
  withExamples(withOutput(command), [
    "gen cluster db1.example db2.example db3.example --archive s3://bucket/shop",
    "gen cluster db1.example db2.example db3.example --zone a,b,c --set retention=1h",
    "gen cluster db4.example",
    "gen cluster dr1.example --primary ankylo-cluster --dir ankylo-standby",
    "gen cluster 127.0.0.1:4512 127.0.0.1:4522 127.0.0.1:4532 --dir trial",
  ]).action(async (hosts: string[], options: GenClusterOptions) => {
    const { runGenCluster } = await import("../setup/gen_cluster_run.ts");
    await runGenCluster(io, hosts, options);
  });
}

function defineGenCertificate(command: Command, io: CliIo): void {
  command
    .description(
      "write a CA, and one certificate for all nodes of a cluster in containers. Run it again " +
        "to renew the certificate, or to add hosts",
    )
    .argument("<hosts...>", "name, *.NAME or IP address at which clients or peers reach a node")
    .option("--dir <dir>", "directory for the files", "./ankylo-tls");
  withExamples(withOutput(command), [
    "gen certificate ankylo ankylo.prod.svc '*.ankylo-peers.prod.svc'",
  ]).action(async (hosts: string[], options: GenCertificateOptions) => {
    const { runGenCertificate } = await import("../setup/gen_certificate_run.ts");
    await runGenCertificate(io, hosts, options);
  });
}

/** Combines the clusters behind all URLs. */
async function readClusters(io: CliIo, options: ServerVerbOptions): Promise<ClusterShape> {
  const { urls } = clientOf(io, options);
  const results = await Promise.allSettled(urls.map((url) => readShape(io, { ...options, url })));
  const found = results.flatMap((result) => result.status === "fulfilled" ? [result.value] : []);
  const errors = results.flatMap((result) => result.status === "rejected" ? [result.reason] : []);
  // A node that has responded knows more than one that is unreachable.
  if (found.length === 0) throw errors.find(({ code }) => code !== "unreachable") ?? errors[0];
  for (const [at, result] of results.entries()) {
    if (result.status === "fulfilled") continue;
    if (!(result.reason instanceof CliError)) throw result.reason;
    if (found.some(({ members }) => members.some(({ url }) => url === urls[at]))) continue;
    throw new CliError(
      result.reason.code,
      `Cannot tell whether ${urls[at]} is in another cluster, which the file would omit. ` +
        `Repair that node, or remove it from --url: ${result.reason.message}`,
    );
  }
  const shapes = [...new Map(found.map((shape) => [shape.clusterId, shape])).values()];
  if (shapes.length === 1) return shapes[0];
  return {
    // Clusters often have the same member names.
    members: shapes.flatMap(({ members }, at) =>
      members.map((member) => ({ ...member, name: `cluster${at + 1}.${member.name}` }))
    ),
    shardCount: Math.max(...shapes.map(({ shardCount }) => shardCount)),
    caPath: shapes[0].caPath,
    hasSeveralClusters: true,
  };
}

async function readShape(io: CliIo, options: ServerVerbOptions): Promise<ClusterShape> {
  const client = clientOf(io, options);
  const { clusterId, members, removed } = await client.json<ClusterStatus>("/v1/cluster");
  if (removed !== null) throw new CliError("removed", `${removed}: connect to another node`);
  const { count } = await client.json("/v1/shards?limit=1");
  const caPath = options.tlsCa ?? io.environment("ANKYLO_TLS_CA");
  return {
    clusterId,
    members: members.filter(({ state }) => state !== "expected" && state !== "removed"),
    shardCount: Number(count),
    caPath: caPath ? givenPath(io, caPath) : undefined,
  };
}

function joined(text: string, earlier?: string): string {
  return earlier === undefined ? text : `${earlier},${text}`;
}

function collected(text: string, earlier: string[] = []): string[] {
  return [...earlier, text];
}

function hostPort(text: string): string {
  const address = parseListenAddress(text);
  if (address?.port) return formatHostPort(address);
  throw new InvalidArgumentError("Use HOST:PORT, such as 0.0.0.0:4500");
}

function ipAddress(text: string): string {
  if (isIPv4(text)) return text;
  throw new InvalidArgumentError("Use an address such as 10.0.0.100");
}
