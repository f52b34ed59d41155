/**
 * Reads the fields about the cluster: addresses, first members, role.
 *
 * @module
 */
import { threadName } from "../node/lifecycle.ts";
import { type Founder, memberNamePattern, type MemberRole, type ShardLayout } from "../node/mod.ts";
import { refuse, type ServerConfig } from "./config.ts";
import { formatHostPort, parseHostPort } from "./values.ts";
import type { SettingName } from "./settings.ts";

/** The node's part in its cluster. */
export interface ClusterSetup {
  /** The address for other nodes, `host:port`. Port 0 lets the system choose. */
  readonly peerListen: string;
  /** The address that other nodes are told, if it differs. */
  readonly peerAdvertise: string | undefined;
  readonly role: MemberRole;
  readonly zone: string;
  /** Set to found a cluster. */
  readonly founders: readonly Founder[] | undefined;
  /** Set to join a cluster: the peer address of a member. */
  readonly join: string | undefined;
  /** The shards of a new cluster, as far as they are given. */
  readonly layout: Partial<ShardLayout>;
  /** Set on a further data thread: the name of the first one. */
  readonly machine?: string;
}

const portMax = 65_535;

/**
 * Reads the fields about the cluster.
 *
 * @throws {ConfigError} for the first error.
 */
export function readClusterSetup(config: ServerConfig): ClusterSetup {
  const founders = config.text("cluster") === undefined ? undefined : readFounders(config);
  const join = config.text("join");
  if (founders !== undefined && join !== undefined) {
    throw refuse(config, "join", "--cluster and --join are mutually exclusive");
  }
  const role = config.word("role");
  if (role !== "data" && founders === undefined && join === undefined) {
    throw refuse(config, "role", "this role requires --cluster or --join");
  }
  if (role !== "data" && founders?.length === 1) {
    throw refuse(config, "role", "the only initial member must have the data role");
  }
  if ((role === "witness" || role === "router") && config.text("etcdListen") !== undefined) {
    throw refuse(config, "etcdListen", `a ${role} holds no data`);
  }
  const heartbeatMs = config.number("heartbeat");
  if (heartbeatMs * 2 > config.number("electionTimeout")) {
    throw refuse(config, "heartbeat", "it must be at most half of electionTimeout");
  }
  const setup = {
    peerListen: config.text("peerListen") ?? besideApi(config),
    peerAdvertise: config.text("peerAdvertise"),
    role,
    zone: config.text("zone") ?? "",
    founders,
    join,
    layout: readLayout(config),
  };
  const why = config.number("dataThreads") > 1 ? whyNoThreads(config, setup) : undefined;
  if (why !== undefined) throw refuse(config, "dataThreads", why);
  return setup;
}

/** Returns the peer address of a data thread from that of the first one. @param number From 1. */
export function threadAddress(first: string, number: number): string {
  return first.replace(
    /(?<=:)\d+$/,
    (port) => port === "0" ? port : String(Number(port) + number - 1),
  );
}

function whyNoThreads(config: ServerConfig, setup: ClusterSetup): string | undefined {
  const { role, founders = [], peerListen, peerAdvertise = peerListen } = setup;
  const count = config.number("dataThreads");
  if (role !== "data") return "multiple data threads require the data role";
  if (peerListen.endsWith(":0") && !peerAdvertise.endsWith(":0")) {
    return "threads advertise consecutive ports, so peerListen needs a fixed port";
  }
  for (let number = 2; number <= count; number++) {
    const name = threadName(config.word("name"), number);
    const [listen, told] = [peerListen, peerAdvertise].map((one) => threadAddress(one, number));
    if (!memberNamePattern.test(name)) return `the thread name ${name} is too long`;
    if (!parseHostPort(listen) || !parseHostPort(told)) {
      return `the port for ${name} would exceed 65535`;
    }
    const other = founders.find((founder) => founder.name === name || founder.address === told);
    if (other !== undefined) {
      return `${other.name} conflicts with the name or port of ${name} at ${told}`;
    }
  }
  return undefined;
}

/** Leaves defaults out: a cluster that exists may have other shards. */
function readLayout(config: ServerConfig): Partial<ShardLayout> {
  const isGiven = (name: SettingName) => config.source(name) !== "default";
  const [kind, count] = config.word("partitionKey").split("=");
  const partition = kind === "segments"
    ? { kind, count: Number(count) } as const
    // The table of fields allows no other word.
    : { kind: kind as "tag" | "whole" };
  return {
    ...(isGiven("shards") && { shardCount: config.number("shards") }),
    ...(isGiven("partitionKey") && { partition }),
  };
}

function readFounders(config: ServerConfig): Founder[] {
  const founders: Founder[] = [];
  for (const part of config.word("cluster").split(",")) {
    const [name, text] = part.split("=");
    const address = parseHostPort(text);
    if (!memberNamePattern.test(name) || address === undefined || address.port === 0) {
      throw refuse(config, "cluster", `${part} is not NAME=HOST:PORT`);
    }
    if (founders.some((other) => other.name === name)) {
      throw refuse(config, "cluster", `${name} is listed twice`);
    }
    founders.push({ name, address: formatHostPort(address) });
  }
  const own = config.word("name");
  if (!founders.some(({ name }) => name === own)) {
    throw refuse(config, "cluster", `this node, ${own}, is not among the members`);
  }
  return founders;
}

/** Returns the next port after that of the API, or 0 if the system chooses the API's port. */
function besideApi(config: ServerConfig): string {
  const api = parseHostPort(config.word("listen"));
  if (api === undefined) throw new TypeError(`Cannot read ${config.word("listen")}`);
  if (api.port === portMax) {
    throw refuse(
      config,
      "listen",
      "the default peer port would exceed 65535; specify --peer-listen",
    );
  }
  return formatHostPort({ host: api.host, port: api.port === 0 ? 0 : api.port + 1 });
}
