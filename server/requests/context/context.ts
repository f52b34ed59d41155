/**
 * Parts and settings of the HTTP application.
 *
 * @module
 */
import type { CertificateHealth } from "../../config/certificate_health.ts";
import type {
  ArchiveAdmin,
  ClusterAdmin,
  Database,
  Fencing,
  LinkAdmin,
  Node,
  NodeActivity,
  PeerChannel,
  Scratch,
  SnapshotHold,
  Standby,
  SwitchoverPeer,
  VacuumReport,
  VacuumRequest,
  Watch,
  WatchRequest,
} from "../../node/mod.ts";
import {
  type Clock,
  type Disk,
  type DiskStatistics,
  invariant,
  type Logger,
  type Random,
  within,
} from "../../../storage/env/mod.ts";
import type { ThreadMeter } from "../../telemetry/thread_meter.ts";
import type { JwtVerification } from "./jwt_verdict.ts";
import type { Commons } from "./commons.ts";
import type { Port } from "../../transport/thread_channels/port.ts";
import type { AccessToken } from "../../config/credentials.ts";
import {
  settingBounds,
  settingChoices,
  settingDefault,
  type SettingValue,
} from "../../config/settings.ts";
import { type ApiSettings, apiSettings, readApiSettings } from "../../config/readers.ts";

/** A further data thread, as the first one knows it. */
export interface DataThread {
  readonly name: string;
  readonly number: number;
  readonly port: Port;
  /** The reason while it is not open. */
  waiting: string | undefined;
}

/** Levels of the audit. Each includes those before it. */
export const auditLevels: readonly SettingValue<"audit">[] = settingChoices("audit");

/** The effective settings of a node. */
export type SettingsView = Pick<Node["settings"], "stored" | "effective" | "memberValues">;

/** Used part of a {@linkcode Node}. All results are plain data. */
export interface NodeView {
  /** Says what the disk has no room for; undefined while it has some. */
  readonly shortage: string | undefined;
  /** The node's part in a cluster that takes its data from an archive; undefined without data. */
  readonly standby?: Pick<
    Standby,
    "view" | "follow" | "promote" | "planPromotion" | "pause" | "resume" | "ended" | "here"
  >;
  /** The node's part in a planned switchover; undefined without data. */
  readonly switchover?: SwitchoverPeer;
  readonly fencing?: Pick<
    Fencing,
    | "view"
    | "currentView"
    | "override"
    | "dismiss"
    | "dismissCluster"
    | "unlisted"
    | "divergedWrites"
  >;
  readonly settings: SettingsView;
  readonly upgrade: Pick<Node["upgrade"], "status" | "finalize" | "standbys">;
  /** The background jobs that fail or stall. */
  readonly jobs?: Pick<Node["jobs"], "troubles" | "add" | "lastErrorOf">;
  /** The archives of the cluster. */
  readonly archives: ArchiveAdmin;
  /** The links of the cluster to others. */
  readonly links: LinkAdmin;
  /** Returns the time that the clocks of most voters show; undefined if too few are heard. */
  agreedMicros(): number | undefined;
  /** Returns the relation of wall times to versions; undefined if the clocks have never stepped. */
  timeScale?: Node["timeScale"];
  /** Returns a place for pieces of an archive that are looked at. */
  scratch(): Scratch;
  /** Returns numbers in nested objects, for `/metrics` and `/v1/status`. */
  statistics(): object;
  /** Returns the statistics that are cheap enough to sample continuously. */
  activity?(): NodeActivity & { readonly disk?: DiskStatistics };
  /** The state of the node's certificates. Only the main thread has it. */
  readonly certificates?: Pick<CertificateHealth, "problems" | "warningMs">;
  /** Returns why the certificate of a disconnected member is not valid now, if that is known. */
  whyCertificateInvalid?(nodeId: number): string | undefined;
  /** Reads every byte on disk. */
  check(...args: Parameters<Node["check"]>): Promise<object>;
  /** Compares indexes and keys in the shards of the node. */
  readonly checkIndexes: Node["checkIndexes"];
  /** Returns sizes and last uses of indexes in the shards of the node. */
  readonly indexFigures: Node["indexFigures"];
  /** Returns the keys for whose locks writes have recently waited on this node. */
  readonly lockWaits: Node["lockWaits"];
  /** Returns the cluster version whose messages and commands this node may send. */
  protocol(): number;
  /** Returns the usage of quotas in the shards that the node leads. */
  readonly quotaUsage: Node["quotaUsage"];
  /** Returns the bytes of prefixes in the shards that the node leads. */
  readonly prefixBytes: Node["prefixBytes"];
  /** Estimates the space that is freed if the oldest readable version rises from one to another. */
  readonly reclaimableBytes: Node["reclaimableBytes"];
  /** Gives up the history that is kept for etcd's clients. */
  readonly releaseHistory?: Node["releaseHistory"];
  /** Checks that the node has something to vacuum. @throws {ShardError} `no_shard`. */
  checkVacuum(): void;
  /** Drops versions that nobody can read any more. */
  vacuum(request: VacuumRequest): Promise<object>;
  /** Erases dropped keys from the shards on this node. */
  readonly erase: Node["erase"];
  /** Returns the key that encrypts, and bytes by their key. */
  readonly encryption: Node["encryption"];
  /** Writes anew what is under another key. */
  readonly reencrypt: Node["reencrypt"];
  readonly purgeLog?: Node["purgeLog"];
  /** Reports what a vacuum would drop. */
  vacuumReport(request: VacuumRequest): Promise<VacuumReport>;
  /** Draws samples of a prefix in the shards on this node. */
  readonly analyze: Node["analyze"];
  /** Returns the statistics of a prefix over all shards. */
  readonly prefixStatistics: Node["prefixStatistics"];
}

/** A {@linkcode Database} that may be in another thread. Then holds and watches begin a little later. */
export interface AppDatabase extends Omit<Database, "hold" | "watch" | "read"> {
  /** `Database.read`, typed so that a route cannot call it. Use `readsOf`, which filters by permission. */
  read(name: never, request: never, options: never): Promise<unknown>;
  hold(...asked: Parameters<Database["hold"]>): SnapshotHold | Promise<SnapshotHold>;
  watch(request: WatchRequest): Watch | Promise<Watch>;
}

/** The part of the database that HTTP workers have. */
export type WorkerDatabase = Omit<AppDatabase, "holders" | "releaseHolder">;

/** The location of an audit log, and the member that writes it. */
export interface TrailPlace {
  readonly disk: Disk;
  readonly directory: string;
  readonly nodeName: string;
  readonly nodeId: number;
}

/** The parts of the application that every thread has, including HTTP workers. */
export interface WorkerContext {
  readonly database: WorkerDatabase;
  readonly cluster:
    & Pick<
      ClusterAdmin,
      | "isAccessBehind"
      | "leadershipChangedAtMs"
      | "nowMicros"
      | "onAccess"
      | "refreshAccess"
      | "removal"
      | "resharding"
      | "run"
      | "shardMap"
    >
    & { readonly access: Pick<ClusterAdmin["access"], "isClosed" | "tokens" | "endedTokens"> };
  readonly node: Pick<NodeView, "agreedMicros" | "timeScale">;
  /** Measures this thread. Absent where the application has no thread of its own. */
  readonly meter?: ThreadMeter;
  readonly clock: Clock;
  /** Replaces the system's random bytes in stored request IDs, so that a simulation is reproducible. */
  readonly random?: Random;
  readonly logger: Logger;
  readonly config: AppConfig;
  /** Set if the node accepts JWTs. */
  readonly jwtVerifier?: JwtVerification;
  /** Set in all threads of a node with fronts. */
  readonly commons?: Commons;
  /** Aborted when the server begins to stop. Streams, watches and cursors end then. */
  readonly closing: AbortSignal;
  /** Called when an invariant does not hold. The process must end. */
  onFatal(error: unknown): void;
}

/** The parts of the application in a thread that has a node. */
export interface AppContext extends WorkerContext {
  readonly database: AppDatabase;
  readonly cluster: ClusterAdmin & Partial<Pick<Node["cluster"], "reports" | "ownSettings">>;
  /** Calls to and from the other nodes. */
  readonly peers: PeerChannel;
  readonly node: NodeView;
  /** The further data threads of the process; absent without any. */
  readonly threads?: readonly DataThread[];
  /** Without it there is no audit. */
  readonly trailPlace?: TrailPlace;
}

const mebibyte = 1_048_576;

/** Defaults of the options that `app_context.ts` computes. One that equals a setting belongs in `apiSettings`. */
const configDefault = {
  /** Without tokens the API is open. */
  tokens: [] as readonly AccessToken[],
  /** Host that clients without tokens may use beside loopback; empty for none. */
  advertisedHost: "",
  /** The advertised URL of this node's etcd port; empty without one. */
  etcdUrl: "",
  /** Like `advertisedHost`, for `--etcd-advertise`. */
  etcdHost: "",
  /** True if `/metrics` needs no token. */
  isMetricsOpen: !settingDefault("metricsAuth"),
  /** Resident memory that the process must stay below, at its start. */
  memoryLimitBytes: Infinity,
  /** Large answers in memory at once: sixteen of the largest pages. */
  answerSizeBytesInFlightMax: 256 * mebibyte,
  /** Lowers the memory pool `work`, so that a simulation can fill it. */
  workSizeBytesInFlightMax: Infinity,
  /** Results of queries under way in memory at once. */
  querySizeBytesInFlightMax: 256 * mebibyte,
};

/** The options that `appConfig` checks against the bounds of their settings. */
const boundedOptions = [
  "valueSizeBytesMax",
  "bodySizeBytesInFlightMax",
  "requestCountMax",
  "streamCountMax",
  "watchCountMax",
  "cursorCountMax",
] as const;

/** Settings of the application. */
export type AppConfig = ApiSettings & Readonly<typeof configDefault>;

/**
 * Returns the settings, with defaults for those not given.
 *
 * @throws {InvariantError} if a value is out of its bounds: callers check the input of users.
 */
export function appConfig(given: Partial<AppConfig> = {}): AppConfig {
  const config = { ...readApiSettings(), ...configDefault, ...given };
  invariant(
    /^[A-Za-z0-9._-]{1,255}$/.test(config.nodeName),
    () => `A node's name goes into a header: ${config.nodeName}`,
  );
  for (const option of boundedOptions) {
    within(option, config[option], settingBounds(apiSettings[option]));
  }
  return config;
}
