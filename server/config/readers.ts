/**
 * Assigns every setting to the code that reads it. A setting that is in neither table does not compile.
 *
 * @module
 */
import type { StoredSettings } from "../node/mod.ts";
import type { None } from "../formats/type_checks.ts";
import type { ServerConfig } from "./config.ts";
import { configFields, type DeclaredField } from "./fields.ts";
import type { SettingName, SettingValue } from "./settings.ts";
import { type StoredFieldName, storedFields } from "./stored_fields.ts";

/** The options in `context.config` that take their type, default and value from a setting. */
export const apiSettings = {
  /** Stands in the header `Ankylo-Node`, where a client asks for it. */
  nodeName: "name",
  /** Origin whose web pages may use the API; empty for none but the node's own. */
  pageOrigin: "corsOrigin",
  /** Largest value accepted. */
  valueSizeBytesMax: "valueSizeMax",
  /** Requests in work at once. */
  requestCountMax: "requestsMax",
  /** Request bodies in memory at once. */
  bodySizeBytesInFlightMax: "bodyMemoryMax",
  /** Entries that a page, a count or the groups of a query may examine. */
  queryEntryCountMax: "queryEntriesMax",
  /** NDJSON streams open at once. */
  streamCountMax: "streamsMax",
  /** Watches open at once. */
  watchCountMax: "watchesMax",
  /** Time that a stream or a large answer waits for a client that does not read. */
  streamIdleMs: "streamIdle",
  /** Versions held by cursors at once. */
  cursorCountMax: "cursorsMax",
  /** Duration from which a request is logged as slow. */
  slowRequestMs: "slowRequest",
  /** True if every request is logged, at level debug. */
  isAccessLogged: "accessLog",
  /** True if every response names its node, shards, consistency level and request ID. */
  hasDiagnosticHeaders: "diagnosticHeaders",
  /** Waits for a leader derive from it (`electionWaitMs`). */
  electionTimeoutMs: "electionTimeout",
  queryPlus: "queryPlus",
  auditLevel: "audit",
  /** Size of the audit's files, beyond which the oldest go. */
  auditSizeBytesMax: "auditSizeMax",
  readPolicy: "readPolicy",
  /** Failure domain of the node; empty for none. */
  zone: "zone",
  etcdDefaultToken: "etcdDefaultToken",
} as const satisfies Record<
  string,
  Extract<DeclaredField, { default: unknown } | { kind: "text" }>["name"]
>;

/** The other settings, by the file in `server/` that reads them. `tests/lint/setting_rules.ts` verifies both tables. */
export const startupSettings = {
  "assemble.ts": ["stopQuorumWait"],
  "assembly/app_context.ts": ["advertise", "metricsAuth", "etcdAdvertise"],
  "assembly/archives.ts": ["follow", "delay", "archiveKeyFile"],
  "assembly/host.ts": ["dataDir", "encryptionKeyFile", "logLevel", "logFormat"],
  "assembly/node_options.ts": [
    "retention",
    "autovacuum",
    "vacuumDeadRatio",
    "vacuumIoMax",
    "vacuumInterval",
    "memoryBudget",
    "memtableSize",
    "blockCache",
    "metadataCache",
    "raftCache",
    "blockSize",
    "compression",
    "logSizeMax",
    "logSegmentSize",
    "heartbeat",
    "clockOffsetMax",
    "leaseReads",
    "handOver",
    "etcdHistoryMax",
    "watchLagMax",
  ],
  "assembly/open_node.ts": ["linkLogMax", "linkRetention", "certWarning", "replicas"],
  "assembly/own_settings.ts": ["reinstateToken", "allowWeaker"],
  "assembly/peers.ts": ["peerProtocol", "peerTlsMode", "plaintextTokens"],
  "config/archive_settings.ts": [
    "archive",
    "archiveEvery",
    "archiveBacklog",
    "backupFull",
    "backupDifferential",
    "backupIncremental",
    "backupDrill",
    "backupKeep",
    "backupKeepFull",
    "backupIoMax",
  ],
  "config/bootstrap_settings.ts": ["bootstrapWait", "replaceCluster", "firstStart"],
  "config/cluster_settings.ts": [
    "listen",
    "peerListen",
    "peerAdvertise",
    "cluster",
    "join",
    "role",
    "shards",
    "partitionKey",
    "dataThreads",
  ],
  "config/credentials.ts": [
    "accessToken",
    "accessTokenFile",
    "clusterSecretFile",
    "previousClusterSecretFile",
    "tlsCert",
    "tlsKey",
    "peerTlsCert",
    "peerTlsKey",
    "peerTlsCa",
    "etcdClientCa",
  ],
  "config/jwt_issuers.ts": ["jwtIssuersFile"],
  "config/memory_settings.ts": ["storageMemory", "memoryLimit"],
  "config/open_files.ts": ["tableFilesMax"],
  "api/etcd/port.ts": ["etcdListen", "etcdConnectionsMax"],
  "listeners.ts": ["httpWorkersAlways"],
  "mod.ts": ["stopTimeout"],
  "threads/front_count.ts": ["httpWorkers"],
} as const satisfies Record<string, readonly SettingName[]>;

/** The names of the fields that are in neither table. */
export type Unread<Field extends { readonly name: string }> = Exclude<
  Field["name"],
  | typeof apiSettings[keyof typeof apiSettings]
  | typeof startupSettings[keyof typeof startupSettings][number]
>;

type _EverySettingHasAReader = None<Unread<DeclaredField>>;

// The meta state has a field for each stored setting, and no other.
type _EveryStoredSettingHasAField = None<Exclude<StoredFieldName, keyof StoredSettings>>;
type _EveryStoredFieldIsDeclared = None<Exclude<keyof StoredSettings, StoredFieldName>>;

/** The values of {@linkcode apiSettings}. */
export type ApiSettings = {
  readonly [Option in keyof typeof apiSettings]: SettingValue<typeof apiSettings[Option]>;
};

/** Returns the values in a configuration, or the defaults without one. Unset text is empty. */
export function readApiSettings(config?: ServerConfig): ApiSettings {
  const settings = config?.settings ??
    configFields.map((field) => ({ field, value: field.default }));
  const values = new Map(settings.map(({ field, value }) => [field.name, value ?? ""]));
  return Object.fromEntries(
    Object.entries(apiSettings).map(([option, name]) => [option, values.get(name)]),
  ) as ApiSettings;
}

/** The options whose settings the cluster can store. They change while a node runs: read them at each use. */
export const storedOptions: readonly (keyof ApiSettings)[] = (
  Object.keys(apiSettings) as (keyof ApiSettings)[]
).filter((option) => storedFields.some(({ name }) => name === apiSettings[option]));
