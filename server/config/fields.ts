/**
 * The table of all configuration fields: names, scope, unit, default, bounds.
 *
 * `config.ts` reads values by this table, `serve --help` and `help config` print it, and the flags of
 * `serve` come from it.
 *
 * A default or bound that the deterministic core also needs is defined there and imported here. The layers above
 * read this table through `settings.ts`.
 *
 * `serve --print-command` lets a node read each field of the shape `FILE`, and also write each `DIR`.
 *
 * @module
 */
import {
  autovacuumDeadRatioBounds,
  backlogBytesDefault,
  defaultPolicy,
  frameAlignmentBytes,
  linkLimitsDefault,
  memberNamePattern,
  memberRoles,
  memtableSizeBytesCeiling,
  nodeLogOptionsDefault,
  nodeOptionsDefault,
  plainLayout,
  protocolVersionMax,
  raftGroupOptionsDefault,
  replicaCountDefault,
  segmentSizeBytesCeiling,
  shardCountMax,
  treeOptionsDefault,
  valueSizeBytesBounds,
  watchCountBounds,
} from "../node/defaults.ts";
import { ruleRetentionMsMax } from "../formats/limits.ts";
import type { ConfigField } from "./field.ts";
import { defaultListenAddress } from "./values.ts";

const kibibyte = 1_024;
const mebibyte = 1_048_576;
const gibibyte = 1_073_741_824;
const secondMs = 1_000;
const minuteMs = 60_000;
const dayMs = 86_400_000;

/** The default of `tableFilesMax`. With logs, workers and the reserve, it leaves half of the common limit of 1,024 to connections. */
export const tableFileCountDefault = 352;

const nameRule = "up to 63 letters, digits, dots, hyphens and underscores that begin with a " +
  "letter or digit";

/** The shapes of the fields that name none, by kind. */
const usualShapes = {
  address: "HOST:PORT",
  duration: "DURATION",
  integer: "N",
  size: "SIZE",
  switch: "true|false",
};

type UsualField = Omit<ConfigField, "shape"> & { readonly kind: keyof typeof usualShapes };
type FieldGroup = readonly (ConfigField | UsualField)[];

/** Fields of old versions and VACUUM. */
const historyFields = [
  {
    name: "retention",
    scope: "stored",
    safest: "largest",
    kind: "duration",
    description:
      "how long old versions remain readable; `ankylo retention` overrides it per prefix",
    default: nodeOptionsDefault.retentionMs,
    bounds: [0, ruleRetentionMsMax],
  },
  {
    name: "autovacuum",
    scope: "stored",
    kind: "switch",
    description: "reclaim dead versions automatically in the background",
    default: treeOptionsDefault.isAutovacuumOn,
  },
  {
    name: "vacuumDeadRatio",
    scope: "stored",
    kind: "integer",
    shape: "PERCENT",
    description: "percentage of dead bytes at which autovacuum rewrites a file",
    default: 100 * treeOptionsDefault.autovacuumDeadRatio,
    bounds: [100 * autovacuumDeadRatioBounds[0], 100 * autovacuumDeadRatioBounds[1]],
  },
  {
    name: "vacuumIoMax",
    scope: "stored",
    kind: "size",
    description: "vacuum I/O limit in bytes per second; 0 for no limit",
    default: treeOptionsDefault.vacuumIoBytesPerSecond,
    bounds: [0, 1_024 * gibibyte],
  },
  {
    name: "vacuumInterval",
    scope: "stored",
    kind: "duration",
    description: "interval between autovacuum checks",
    default: nodeOptionsDefault.upkeepMs,
    bounds: [100, dayMs],
  },
] as const satisfies FieldGroup;

/** Fields of tables and log. */
const storageFields = [
  {
    name: "valueSizeMax",
    scope: "stored",
    kind: "size",
    description: "maximum size of a value",
    default: nodeOptionsDefault.valueSizeBytesMax,
    bounds: valueSizeBytesBounds,
  },
  {
    name: "storageMemory",
    scope: "local",
    kind: "size",
    description: "total memory for memtables and the block, metadata and Raft caches; " +
      "by default at most a quarter of the memory limit, up to 1GiB",
    bounds: [4 * mebibyte, 1_024 * gibibyte],
  },
  {
    name: "memoryBudget",
    scope: "local",
    kind: "size",
    description: "total memory for all memtables; by default a share of --storage-memory",
    bounds: [2 * mebibyte, 256 * gibibyte],
  },
  {
    name: "memtableSize",
    scope: "local",
    kind: "size",
    description: "maximum size of a memtable before it is flushed",
    default: treeOptionsDefault.memtableSizeBytesMax,
    bounds: [64 * kibibyte, memtableSizeBytesCeiling],
  },
  {
    name: "blockCache",
    scope: "local",
    kind: "size",
    description: "size of the SSTable block cache; by default a share of --storage-memory",
    bounds: [mebibyte, 256 * gibibyte],
  },
  {
    name: "metadataCache",
    scope: "local",
    kind: "size",
    description: "memory for SSTable indexes and filters; by default a share of --storage-memory",
    bounds: [mebibyte, 256 * gibibyte],
  },
  {
    name: "tableFilesMax",
    scope: "local",
    kind: "integer",
    description:
      `file descriptors for SSTables; by default ${tableFileCountDefault}, or up to a quarter of ` +
      "the open file limit on Linux",
    bounds: [32, 1_000_000],
  },
  {
    name: "raftCache",
    scope: "local",
    kind: "size",
    description: "memory for recent Raft entries; by default a share of --storage-memory",
    bounds: [mebibyte, 256 * gibibyte],
  },
  {
    name: "blockSize",
    scope: "local",
    kind: "size",
    description: "SSTable block size",
    default: treeOptionsDefault.table.blockSizeBytes,
    bounds: [kibibyte, mebibyte],
  },
  {
    name: "compression",
    scope: "local",
    kind: "choice",
    shape: "METHOD",
    description: "block compression; saves disk space, but slows uncached reads",
    default: treeOptionsDefault.table.compression,
    choices: ["none", "deflate", "zstd"],
  },
  {
    name: "logSizeMax",
    scope: "local",
    kind: "size",
    description:
      "write-ahead log size that triggers a flush, which bounds recovery time at restart",
    default: nodeLogOptionsDefault.logSizeBytesMax,
    bounds: [32 * mebibyte, 1_024 * gibibyte],
  },
  {
    name: "logSegmentSize",
    scope: "local",
    kind: "size",
    description: `size of a write-ahead log segment; must be a multiple of ${frameAlignmentBytes}`,
    default: nodeLogOptionsDefault.segmentSizeBytes,
    bounds: [32 * mebibyte, segmentSizeBytesCeiling],
  },
] as const satisfies FieldGroup;

const identityFields = [
  {
    name: "name",
    scope: "local",
    kind: "text",
    shape: "NAME",
    description: "name of the node, unique in its cluster",
    default: "node1",
    pattern: memberNamePattern,
    format: { rule: nameRule, example: "node2" },
  },
  {
    name: "dataDir",
    scope: "local",
    kind: "text",
    shape: "DIR",
    description: "data directory; created if it does not exist",
    default: "./data",
  },
  {
    name: "listen",
    scope: "local",
    kind: "address",
    description: "listen address of the HTTP API; port 0 picks a free port. A non-loopback " +
      "address requires an access token, --cluster-secret-file, and TLS or --plaintext-tokens",
    default: defaultListenAddress,
  },
  {
    name: "peerListen",
    scope: "local",
    kind: "address",
    description:
      "listen address for peer traffic (default: the API port + 1, or a free port if that is 0)",
  },
  {
    name: "advertise",
    scope: "local",
    kind: "text",
    shape: "URL",
    description:
      "API URL advertised to clients in the member list (default: derived from --listen)",
    pattern: /^https?:\/\/\S+$/,
    format: { rule: "an HTTP or HTTPS URL", example: "https://db1.example:4512" },
  },
  {
    name: "peerAdvertise",
    scope: "local",
    kind: "address",
    description: "address at which peers reach this node (default: --peer-listen)",
  },
  {
    name: "zone",
    scope: "local",
    kind: "text",
    shape: "LABEL",
    description:
      "failure domain, such as a rack or availability zone; replicas are spread across zones",
    pattern: memberNamePattern,
    format: { rule: nameRule, example: "eu-west-1a" },
  },
] as const satisfies FieldGroup;

const clusterFields = [
  {
    name: "cluster",
    scope: "local",
    kind: "text",
    shape: "NAME=HOST:PORT,...",
    description:
      "names and peer addresses of the initial members; must be identical on all of them",
    pattern: /^[^=,\s]+=[^=,\s]+(,[^=,\s]+=[^=,\s]+)*$/,
    format: {
      rule: "NAME=HOST:PORT for each member, separated by commas without spaces",
      example: "node1=10.0.0.1:4513,node2=10.0.0.2:4513",
    },
  },
  {
    name: "join",
    scope: "local",
    kind: "address",
    description: "peer address of any member of an existing cluster to join; cannot be combined " +
      "with --cluster",
  },
  {
    name: "bootstrapWait",
    scope: "local",
    kind: "duration",
    description:
      "how long an empty node waits to be contacted by an existing cluster before it creates " +
      "one; if unset and on loopback, 1.5s with --cluster and 400ms without",
    default: 5_000,
    bounds: [0, 600_000],
  },
  {
    name: "replaceCluster",
    scope: "local",
    kind: "text",
    shape: "ID",
    description: "let empty nodes create a cluster although the one with this ID " +
      "still has members or an archive; `any` skips the checks",
    pattern: /^(any|[0-9a-f]{32}(,[0-9a-f]{32})*)$/,
    format: {
      rule: "any, or cluster IDs of 32 hexadecimal digits, separated by commas",
      example: "any",
    },
  },
  {
    name: "firstStart",
    scope: "local",
    kind: "switch",
    description: "let an empty node create a cluster although it cannot read its archive; " +
      "remove it after the first start",
    default: false,
  },
  {
    name: "role",
    scope: "local",
    kind: "choice",
    shape: "ROLE",
    description: "role at first start: a data node stores data and votes, a learner only stores " +
      "data, a witness only votes, and a router only forwards requests",
    default: "data",
    choices: memberRoles,
  },
  {
    name: "heartbeat",
    scope: "local",
    kind: "duration",
    description: "interval between Raft heartbeats; at most half of --election-timeout",
    default: raftGroupOptionsDefault.heartbeatMs,
    bounds: [5, 10 * secondMs],
  },
  {
    name: "electionTimeout",
    scope: "local",
    kind: "duration",
    description: "time without contact from the leader before an election starts; should be the " +
      "same on all nodes; a CPU limit below one core extends the default",
    default: raftGroupOptionsDefault.electionTimeoutMs,
    // The leases of other members depend on it (`consensus/raft/heartbeat.ts`).
    bounds: [200, minuteMs],
  },
  {
    name: "clockOffsetMax",
    scope: "equal",
    kind: "duration",
    description:
      "maximum clock offset from the majority of voters; a node that exceeds it does not lead",
    default: nodeOptionsDefault.clockOffsetMsMax,
    bounds: [10, 60 * minuteMs],
  },
  {
    name: "leaseReads",
    scope: "equal",
    kind: "switch",
    description: "serve linearizable reads under a leader lease, without a quorum round trip; " +
      "a virtual machine that is suspended may then serve stale reads",
    default: raftGroupOptionsDefault.isLeaseOn,
  },
  {
    name: "readPolicy",
    scope: "local",
    kind: "choice",
    shape: "POLICY",
    description: "how to choose the replica for bounded-staleness and eventual reads; local " +
      "uses this node if it has the data",
    default: "local",
    choices: ["local", "round-robin", "least-outstanding", "least-latency", "nearest-zone"],
  },
  {
    name: "peerProtocol",
    scope: "local",
    kind: "integer",
    description: "highest peer protocol version to use until a later one is finalized; set it to " +
      "the previous release's during a rolling upgrade to keep a downgrade possible",
    default: protocolVersionMax,
    bounds: [1, protocolVersionMax],
  },
  {
    name: "handOver",
    scope: "local",
    kind: "duration",
    description: "maximum time to wait for leadership transfer at shutdown",
    default: nodeOptionsDefault.handOverMs,
    bounds: [0, minuteMs],
  },
] as const satisfies FieldGroup;

/** Fields of backups and log shipping. The schedules are in `archive_settings.ts`. */
const archiveFields = [
  {
    name: "archive",
    scope: "equal",
    appliesTo: "data",
    kind: "text",
    shape: "URL",
    description: "destination for backups and continuous log archiving: file:///PATH or " +
      "s3://BUCKET/PREFIX. The URL parameters full, differential, incremental, drill, keep " +
      "and keep_full override the backup settings for that archive",
    isList: true,
  },
  {
    name: "archiveEvery",
    scope: "stored",
    kind: "duration",
    description: "interval between log uploads; writes since the last upload are lost if the " +
      "entire cluster is lost",
    default: secondMs,
    bounds: [100, minuteMs],
  },
  {
    name: "archiveBacklog",
    scope: "stored",
    safest: "largest",
    kind: "size",
    description: "maximum log retained for an unreachable archive; exceeding it leaves a gap in " +
      "the archive",
    default: backlogBytesDefault,
    bounds: [mebibyte, 1_024 * gibibyte],
  },
  {
    name: "backupFull",
    scope: "stored",
    isBackupPolicy: true,
    kind: "text",
    shape: "CRON",
    description: "cron schedule of full backups (minute, hour, day, month, weekday, in the " +
      "node's time zone), or never",
    default: defaultPolicy.full,
  },
  {
    name: "backupDifferential",
    scope: "stored",
    isBackupPolicy: true,
    kind: "text",
    shape: "CRON",
    description:
      "cron schedule of differential backups (changes since the last full backup), or never",
    default: defaultPolicy.differential,
  },
  {
    name: "backupIncremental",
    scope: "stored",
    isBackupPolicy: true,
    kind: "text",
    shape: "CRON",
    description: "cron schedule of incremental backups (changes since the last backup), or never",
    default: defaultPolicy.incremental,
  },
  {
    name: "backupDrill",
    scope: "stored",
    isBackupPolicy: true,
    kind: "text",
    shape: "CRON",
    description: "cron schedule of test restores into a temporary directory, or never",
    default: defaultPolicy.drill,
  },
  {
    name: "backupKeep",
    scope: "stored",
    isBackupPolicy: true,
    safest: "largest",
    kind: "duration",
    description:
      "point-in-time recovery window; backups and log that it no longer needs are deleted",
    default: defaultPolicy.keepMs,
    bounds: [0, 3_650 * dayMs],
  },
  {
    name: "backupKeepFull",
    scope: "stored",
    isBackupPolicy: true,
    safest: "largest",
    kind: "integer",
    description: "minimum number of full backups to keep, regardless of age",
    default: defaultPolicy.keepFullCount,
    bounds: [1, 1_000],
  },
  {
    name: "backupIoMax",
    scope: "local",
    kind: "size",
    description: "read limit of a full backup in bytes per second; 0 for no limit",
    default: 64 * mebibyte,
    bounds: [0, 1_024 * gibibyte],
  },
] as const satisfies FieldGroup;

const linkFields = [
  {
    name: "linkLogMax",
    scope: "stored",
    safest: "largest",
    kind: "size",
    description: "maximum size of changes retained for an unreachable linked cluster; exceeding " +
      "it forces a full resynchronization",
    default: linkLimitsDefault.logSizeBytesMax,
    bounds: [mebibyte, 1_024 * gibibyte],
  },
  {
    name: "linkRetention",
    scope: "stored",
    safest: "largest",
    kind: "duration",
    description: "how long changes are retained for an unreachable linked cluster",
    default: linkLimitsDefault.awayMs,
    bounds: [1_000, 3_650 * dayMs],
  },
] as const satisfies FieldGroup;

const standbyFields = [
  {
    name: "follow",
    scope: "equal",
    appliesTo: "data",
    kind: "text",
    shape: "URL",
    description: "start a new cluster as a read-only standby of this archive, until `ankylo " +
      "promote-standby`; must be the same on all initial members",
  },
  {
    name: "delay",
    scope: "local",
    kind: "duration",
    description:
      "how long a standby waits before applying changes, to protect against operator errors",
    default: 0,
    bounds: [0, 30 * dayMs],
  },
] as const satisfies FieldGroup;

/** Each level includes those before it. Peers exchange the index, so never reorder them. */
const auditLevels = ["off", "admin", "writes", "all"] as const;

const securityFields = [
  {
    name: "accessToken",
    scope: "equal",
    // Compared as one of the tokens of the file.
    secret: "tokens",
    kind: "text",
    shape: "TOKEN",
    description: "API access token; without any token, the API is unauthenticated and " +
      "restricted to loopback",
    pattern: /^[\x21-\x7e]{1,512}$/,
    format: {
      rule: "1 to 512 printable ASCII characters without spaces",
      example: "YOUR-RANDOM-SECRET",
    },
    isSecret: true,
  },
  {
    name: "accessTokenFile",
    scope: "equal",
    secret: "tokens",
    protection: "set",
    // The member responds with 503.
    isGuardedAtRestart: true,
    kind: "text",
    shape: "FILE",
    description: "file of access tokens, one TOKEN or NAME:TOKEN per line, with # for comment " +
      "lines; reloaded every 5 seconds",
  },
  {
    name: "jwtIssuersFile",
    scope: "equal",
    protection: "unset",
    // Only an explicit value weakens it.
    isGuardedAtRestart: true,
    kind: "text",
    shape: "FILE",
    description: "JSON file of the issuers whose JWTs are accepted as bearer tokens, with rules " +
      "that map subjects to named tokens; read at startup",
  },
  {
    name: "reinstateToken",
    scope: "local",
    kind: "text",
    shape: "ID",
    description: "make a retired root token valid again on all nodes; the status and the log " +
      "show the ID of its retirement",
    pattern: /^[0-9a-z]+-\d+(,[0-9a-z]+-\d+)*$/,
    format: { rule: "IDs of retirements, separated by commas", example: "hpv3k2q9sw-1" },
    isList: true,
  },
  {
    name: "allowWeaker",
    scope: "local",
    kind: "text",
    shape: "SETTING",
    description: "let this node join or restart although other members protect data better " +
      "in this setting, such as audit or tls-cert",
    isList: true,
  },
  {
    name: "clusterSecretFile",
    scope: "equal",
    secret: "shared",
    kind: "text",
    shape: "FILE",
    description: "file containing the shared secret that authenticates members, at least 16 " +
      "characters long",
  },
  {
    name: "previousClusterSecretFile",
    scope: "local",
    kind: "text",
    shape: "FILE",
    description: "file containing the old cluster secret, which is also accepted during a " +
      "rotation; a missing or empty file means that there is none",
  },
  {
    name: "tlsCert",
    scope: "equal",
    protection: "set",
    kind: "text",
    shape: "FILE",
    description:
      "TLS certificate chain (PEM) for the API; requires --tls-key and is reloaded when it changes",
  },
  {
    name: "tlsKey",
    scope: "local",
    kind: "text",
    shape: "FILE",
    description: "TLS private key (PEM) for the API; requires --tls-cert",
  },
  {
    name: "plaintextTokens",
    scope: "local",
    kind: "switch",
    description: "let the API, etcd and peer ports carry access tokens beyond loopback without " +
      "TLS, for a node behind a TLS proxy or in a service mesh",
    default: false,
  },
  {
    name: "peerTlsCert",
    scope: "equal",
    protection: "set",
    // Peers accept plaintext only in the mode for turning TLS on or off.
    isGuardedAtRestart: true,
    kind: "text",
    shape: "FILE",
    description: "TLS certificate (PEM) for peer connections; requires --peer-tls-key and " +
      "--peer-tls-ca, and is reloaded when it changes",
  },
  {
    name: "peerTlsKey",
    scope: "local",
    kind: "text",
    shape: "FILE",
    description: "TLS private key (PEM) for peer connections",
  },
  {
    name: "peerTlsCa",
    scope: "local",
    kind: "text",
    shape: "FILE",
    description: "CA certificates (PEM) used to verify peers",
  },
  {
    name: "peerTlsMode",
    scope: "equal",
    protection: ["optional", "required"],
    // Only an explicit value weakens it.
    isGuardedAtRestart: true,
    kind: "choice",
    shape: "MODE",
    description: "required allows only TLS between members, as does auto with --peer-tls-cert; " +
      "optional also allows plaintext, for turning TLS on or off in a rolling restart",
    choices: ["auto", "required", "optional"],
    default: "auto",
  },
  {
    name: "certWarning",
    scope: "local",
    kind: "duration",
    description: "how long before a certificate expires the status and the log warn about it",
    default: 14 * dayMs,
    bounds: [0, 3_650 * dayMs],
  },
  {
    name: "encryptionKeyFile",
    scope: "equal",
    secret: "keys",
    protection: "set",
    // An encrypted directory does not open without its keys.
    isGuardedAtRestart: true,
    kind: "text",
    shape: "FILE",
    description: "keys that encrypt data and archives at rest, one ID:HEX per line (64 hex " +
      "digits); the first encrypts and all decrypt",
  },
  {
    name: "archiveKeyFile",
    scope: "equal",
    secret: "keys",
    protection: "set",
    appliesTo: "data",
    kind: "text",
    shape: "FILE",
    description: "separate encryption keys for archives, one per line with the newest first, or " +
      "none for an unencrypted archive",
  },
  {
    name: "audit",
    scope: "equal",
    protection: auditLevels,
    kind: "choice",
    shape: "LEVEL",
    description: "what to record in audit/ in the data directory: admin records admin " +
      "operations and denied requests, writes adds data writes, and all adds reads",
    default: "admin",
    choices: auditLevels,
  },
  {
    name: "auditSizeMax",
    scope: "local",
    kind: "size",
    description: "maximum size of the audit log; the oldest records are deleted first",
    default: 256 * mebibyte,
    bounds: [mebibyte / 64, 16 * gibibyte],
  },
  {
    name: "queryPlus",
    scope: "equal",
    kind: "choice",
    shape: "MEANING",
    description: "meaning of + in query values; use the same on every node",
    default: "auto",
    choices: ["auto", "plus", "space"],
  },
  {
    name: "corsOrigin",
    scope: "equal",
    kind: "text",
    shape: "ORIGIN",
    description:
      "origin allowed to call the API from a browser (CORS), such as https://app.example",
    pattern: /^https?:\/\/[^\s/]+$/,
    format: {
      rule: "one origin: http:// or https://, a host and an optional port",
      example: "http://localhost:3000",
    },
  },
  {
    name: "metricsAuth",
    scope: "equal",
    protection: "set",
    kind: "switch",
    description: "require an access token for /metrics",
    default: false,
  },
] as const satisfies FieldGroup;

/** The default of `valueSizeMax` with `etcdListen`. It is etcd's request limit, which a full ConfigMap needs. */
export const etcdValueSizeBytesDefault = 1.5 * mebibyte;

/** The default of `etcdHistoryMax` with `etcdListen`, unless `retention` is set. */
export const etcdHistoryBytesDefault = 1_024 * mebibyte;

const etcdFields = [
  {
    name: "etcdListen",
    scope: "local",
    kind: "address",
    description:
      "listen address of etcd's v3 API, which is off without it. It uses the tokens and " +
      "the TLS certificate of the HTTP API, and raises the default of --value-size-max to 1.5MiB",
  },
  {
    name: "etcdAdvertise",
    scope: "local",
    kind: "text",
    shape: "URL",
    description:
      "URL advertised to etcd clients in the member list (default: derived from --etcd-listen)",
    pattern: /^https?:\/\/\S{1,1000}$/,
    format: { rule: "an HTTP or HTTPS URL", example: "https://db1.example:2379" },
  },
  {
    name: "etcdHistoryMax",
    scope: "stored",
    safest: "largest",
    kind: "size",
    description: "space for versions older than the retention period, which are kept until an " +
      "etcd client compacts them; --etcd-listen raises the default to 1GiB unless --retention is set",
    default: nodeOptionsDefault.historySizeBytesMax,
    bounds: [0, 1_048_576 * mebibyte],
  },
  {
    name: "etcdClientCa",
    scope: "equal",
    protection: "set",
    appliesTo: "etcd",
    kind: "text",
    shape: "FILE",
    description: "CA certificates (PEM) that must have signed the certificate of every etcd " +
      "client, whose common name then names its access token; requires --tls-cert, and is " +
      "reloaded when it changes",
  },
  {
    name: "etcdDefaultToken",
    scope: "equal",
    protection: "unset",
    // Only an explicit value weakens it.
    isGuardedAtRestart: true,
    appliesTo: "etcd",
    kind: "text",
    shape: "NAME",
    description: "name of the access token for etcd clients that have no password and no " +
      "certificate that names a token. Whoever can connect to the etcd port gets its permissions",
    pattern: /^(?!ank_)[\w.-]{1,64}$/,
    format: { rule: "a token's name (not its secret)", example: "patroni" },
  },
  {
    name: "etcdConnectionsMax",
    scope: "local",
    kind: "integer",
    description: "maximum number of connections to the etcd port; further ones are closed",
    default: 4_096,
    bounds: [1, 1_000_000],
  },
] as const satisfies FieldGroup;

const beyondLimit = "excess requests receive 429, but tenants that hold few share a further 50%";

const limitFields = [
  {
    name: "requestsMax",
    scope: "local",
    kind: "integer",
    description: `maximum number of concurrent requests; ${beyondLimit}`,
    // Far more than two cores can serve, and far fewer than would fill the memory.
    default: 4_096,
    bounds: [1, 1_000_000],
  },
  {
    name: "memoryLimit",
    scope: "local",
    kind: "size",
    description: "process memory limit, near which the node sheds load; the cgroup limit or " +
      "physical memory applies if it is lower or this is unset",
    bounds: [256 * mebibyte, 16_384 * gibibyte],
  },
  {
    name: "bodyMemoryMax",
    scope: "local",
    kind: "size",
    description: "total memory for request bodies; excess requests wait, or receive 429",
    // Four of the largest batches by default, and at least one.
    default: 256 * mebibyte,
    bounds: [64 * mebibyte, 64 * gibibyte],
  },
  {
    name: "streamsMax",
    scope: "local",
    kind: "integer",
    description: `maximum number of open NDJSON streams; ${beyondLimit}`,
    default: 256,
    bounds: [1, 1_000_000],
  },
  {
    name: "streamIdle",
    scope: "stored",
    kind: "duration",
    description: "close a stream after its client has not read for this long",
    default: 60 * secondMs,
    bounds: [100, dayMs],
  },
  {
    name: "cursorsMax",
    scope: "local",
    kind: "integer",
    description: "maximum number of cursors that pin their own snapshot; further cursors share " +
      "a few pins",
    default: 1_024,
    bounds: [1, 1_000_000],
  },
  {
    name: "queryEntriesMax",
    scope: "stored",
    kind: "integer",
    description: "maximum number of entries that one page, count or grouping may examine; " +
      "larger queries receive 400",
    default: 1_000_000,
    bounds: [1, 1_000_000_000],
  },
  {
    name: "watchesMax",
    scope: "local",
    kind: "integer",
    description: `maximum number of open watches, including blocking reads; ${beyondLimit}`,
    default: nodeOptionsDefault.watchCountMax,
    bounds: watchCountBounds,
  },
  {
    name: "watchLagMax",
    scope: "stored",
    kind: "duration",
    description: "lag at which a slow watch is reset; until then it pins old versions",
    default: nodeOptionsDefault.watchLagMsMax,
    bounds: [secondMs, 30 * dayMs],
  },
  {
    name: "stopQuorumWait",
    scope: "local",
    kind: "duration",
    description: "maximum time to keep serving after SIGTERM while a quorum depends on this node",
    default: 0,
    bounds: [0, 24 * 60 * minuteMs],
  },
  {
    name: "stopTimeout",
    scope: "local",
    kind: "duration",
    description: "maximum time to finish requests and complete the archives at shutdown",
    default: 10 * secondMs,
    bounds: [0, 10 * minuteMs],
  },
] as const satisfies FieldGroup;

const scalingFields = [
  {
    name: "shards",
    scope: "local",
    kind: "integer",
    description: "number of shards in a new cluster; must be the same on all initial members. " +
      "Change it later with `ankylo split` and `ankylo merge`",
    default: plainLayout.shardCount,
    bounds: [1, shardCountMax],
  },
  {
    name: "replicas",
    scope: "local",
    kind: "integer",
    description: "replication factor of a new cluster with several shards; change it later with " +
      "`ankylo rebalance --replicas`",
    default: replicaCountDefault,
    bounds: [1, 1_000],
  },
  {
    name: "partitionKey",
    scope: "local",
    kind: "text",
    shape: "tag|whole|segments=N",
    description: "part of a key that determines its shard: tag uses the text in {} or else the " +
      "entire key, whole uses the entire key, and segments=N the first N slash-separated " +
      "segments; fixed at cluster creation",
    default: plainLayout.partition.kind,
    pattern: /^(tag|whole|segments=[1-9]\d?)$/,
    format: { rule: "tag, whole, or segments=N with N from 1 to 99", example: "segments=2" },
  },
  {
    name: "dataThreads",
    scope: "local",
    kind: "integer",
    description: "number of threads that divide this node's shards and memory; they use " +
      "consecutive peer ports",
    default: nodeOptionsDefault.dataThreadCount,
    bounds: [1, 64],
  },
  {
    name: "httpWorkers",
    scope: "local",
    kind: "text",
    shape: "N|auto",
    description:
      "maximum number of HTTP worker threads, 0 to 64, which run while the main thread " +
      "is saturated; auto uses spare cores, up to four per data thread, and none on one or two cores",
    default: "auto",
    pattern: /^(auto|[1-5]?\d|6[0-4])$/,
    format: { rule: "auto, or an integer from 0 to 64", example: "4" },
  },
  {
    name: "httpWorkersAlways",
    scope: "local",
    kind: "switch",
    description: "serve all requests through the HTTP workers, whatever the load; for tests",
    default: false,
  },
] as const satisfies FieldGroup;

const loggingFields = [
  {
    name: "logLevel",
    scope: "local",
    kind: "choice",
    shape: "LEVEL",
    description: "minimum log level",
    default: "info",
    choices: ["debug", "info", "warn", "error"],
  },
  {
    name: "logFormat",
    scope: "local",
    kind: "choice",
    shape: "FORMAT",
    description: "log output format",
    default: "json",
    choices: ["json", "text"],
  },
  {
    name: "slowRequest",
    scope: "stored",
    kind: "duration",
    description: "log requests that take at least this long",
    default: secondMs,
    bounds: [0, dayMs],
  },
  {
    name: "accessLog",
    scope: "local",
    kind: "switch",
    description: "log every request; requires --log-level debug",
    default: false,
  },
  {
    name: "diagnosticHeaders",
    scope: "local",
    kind: "switch",
    description: "always send Ankylo-Node, Ankylo-Shard, Ankylo-Consistency and X-Request-Id",
    default: false,
  },
] as const satisfies FieldGroup;

const declaredGroups = {
  "Node": identityFields,
  "Cluster": clusterFields,
  "Shards and threads": scalingFields,
  "Security": securityFields,
  "etcd API": etcdFields,
  "Backup and archiving": archiveFields,
  "Standby": standbyFields,
  "Cross-cluster replication": linkFields,
  "Version history and vacuum": historyFields,
  "Storage engine": storageFields,
  "Limits and timeouts": limitFields,
  "Logging and diagnostics": loggingFields,
} as const;

/** The union of all fields as they are declared, with literal names, kinds and choices. */
export type DeclaredField = typeof declaredGroups[keyof typeof declaredGroups][number];

/** The fields by heading, in the order of the help and the reference. */
export const configGroups: Readonly<Record<string, readonly ConfigField[]>> = Object.fromEntries(
  Object.entries(declaredGroups).map(([heading, fields]) => [heading, withShapes(fields)]),
);

/** All fields. */
export const configFields: readonly ConfigField[] = Object.values(configGroups).flat();

function withShapes(fields: FieldGroup): readonly ConfigField[] {
  return fields.map((one) => "shape" in one ? one : { ...one, shape: usualShapes[one.kind] });
}
