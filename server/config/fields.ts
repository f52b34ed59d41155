/**
 * The table of all configuration fields: names, unit, default, bounds.
 *
 * `config.ts` reads values by this table, `serve --help` and `help config` print it, and the flags of
 * `serve` come from it.
 *
 * `serve --print-command` lets a node read each field of the shape `FILE`, and also write each `DIR`.
 *
 * @module
 */
import type { ConfigField } from "./field.ts";

const kibibyte = 1_024;
const mebibyte = 1_048_576;
const gibibyte = 1_073_741_824;
const secondMs = 1_000;
const minuteMs = 60_000;
const dayMs = 86_400_000;

/** Fields of old versions and VACUUM. */
const historyFields: readonly ConfigField[] = [
  {
    name: "retention",
    kind: "duration",
    shape: "DURATION",
    description: "time for which old versions stay readable",
    default: 10 * minuteMs,
    bounds: [0, 3_650 * dayMs],
  },
  {
    name: "autovacuum",
    kind: "switch",
    shape: "true|false",
    description: "drop old versions in the background once there are enough of them",
    default: true,
  },
  {
    name: "vacuumDeadRatio",
    kind: "integer",
    shape: "PERCENT",
    description: "percentage of dead bytes from which on a file is rewritten in the background",
    default: 25,
    bounds: [1, 100],
  },
  {
    name: "vacuumIoMax",
    kind: "size",
    shape: "SIZE",
    description: "bytes that VACUUM reads and writes per second at most; 0 for no limit",
    default: 64 * mebibyte,
    bounds: [0, 1_024 * gibibyte],
  },
  {
    name: "vacuumInterval",
    kind: "duration",
    shape: "DURATION",
    description: "time between two looks for old versions to drop",
    default: 5 * secondMs,
    bounds: [100, dayMs],
  },
];

/** Fields of tables and log. */
const storageFields: readonly ConfigField[] = [
  {
    name: "valueSizeMax",
    kind: "size",
    shape: "SIZE",
    description: "size of the largest value",
    default: mebibyte,
    bounds: [1, 16 * mebibyte],
  },
  {
    name: "memoryBudget",
    kind: "size",
    shape: "SIZE",
    description: "memory for all memtables",
    default: 96 * mebibyte,
    bounds: [2 * mebibyte, 256 * gibibyte],
  },
  {
    name: "memtableSize",
    kind: "size",
    shape: "SIZE",
    description: "size at which a memtable is flushed at the latest",
    default: 32 * mebibyte,
    bounds: [64 * kibibyte, gibibyte],
  },
  {
    name: "blockCache",
    kind: "size",
    shape: "SIZE",
    description: "memory for blocks of sstables",
    default: 64 * mebibyte,
    bounds: [mebibyte, 256 * gibibyte],
  },
  {
    name: "blockSize",
    kind: "size",
    shape: "SIZE",
    description: "size of a block of an sstable",
    default: 8 * kibibyte,
    bounds: [kibibyte, mebibyte],
  },
  {
    name: "compression",
    kind: "choice",
    shape: "METHOD",
    description: "compression of blocks; zstd helps with blocks of 64KiB and more",
    default: "none",
    choices: ["none", "deflate", "zstd"],
  },
  {
    name: "logSizeMax",
    kind: "size",
    shape: "SIZE",
    description: "size of the node log that causes a flush; it limits the time of a restart",
    default: 256 * mebibyte,
    bounds: [32 * mebibyte, 1_024 * gibibyte],
  },
  {
    name: "logSegmentSize",
    kind: "size",
    shape: "SIZE",
    description: "size of one file of the node log; a multiple of 16",
    default: 64 * mebibyte,
    bounds: [32 * mebibyte, gibibyte],
  },
];

const namePattern = /^[A-Za-z0-9][A-Za-z0-9._-]{0,62}$/;

const identityFields: readonly ConfigField[] = [
  {
    name: "name",
    kind: "text",
    shape: "NAME",
    description: "name of the node, unique in its cluster",
    default: "node1",
    pattern: namePattern,
  },
  {
    name: "dataDir",
    kind: "text",
    shape: "DIR",
    description: "folder for all data; created if it is missing",
    default: "./data",
  },
  {
    name: "listen",
    kind: "address",
    shape: "HOST:PORT",
    description: "address of the API; port 0 lets the system choose",
    default: "127.0.0.1:4512",
  },
  {
    name: "peerListen",
    kind: "address",
    shape: "HOST:PORT",
    description:
      "address for other nodes (default the API port + 1, or any port if the API port is 0)",
  },
  {
    name: "advertise",
    kind: "text",
    shape: "URL",
    description: "URL of the API, as the cluster's members show it (default that of listen)",
    pattern: /^https?:\/\/\S+$/,
  },
  {
    name: "peerAdvertise",
    kind: "address",
    shape: "HOST:PORT",
    description: "peer address for other nodes (default that of peerListen)",
  },
  {
    name: "zone",
    kind: "text",
    shape: "LABEL",
    description: "failure domain of the node",
    pattern: namePattern,
  },
];

const clusterFields: readonly ConfigField[] = [
  {
    name: "cluster",
    kind: "text",
    shape: "NAME=HOST:PORT,...",
    description: "first members by peer address, the same list on each of them",
    pattern: /^[^=,\s]+=[^=,\s]+(,[^=,\s]+=[^=,\s]+)*$/,
  },
  {
    name: "join",
    kind: "address",
    shape: "HOST:PORT",
    description: "peer address of any member of the cluster to join",
  },
  {
    name: "role",
    kind: "choice",
    shape: "ROLE",
    description: "role in the cluster; it counts at the first start",
    default: "data",
    choices: ["data", "learner", "witness", "router"],
  },
  {
    name: "heartbeat",
    kind: "duration",
    shape: "DURATION",
    description: "time between two heartbeats of a leader",
    default: 50,
    bounds: [5, 10 * secondMs],
  },
  {
    name: "electionTimeout",
    kind: "duration",
    shape: "DURATION",
    description: "silence of a leader after which another one is elected; the same on every node",
    default: 400,
    // The leases of other members depend on it (`consensus/raft/heartbeat.ts`).
    bounds: [200, minuteMs],
  },
  {
    name: "clockOffsetMax",
    kind: "duration",
    shape: "DURATION",
    description:
      "how far the clock may be from those of most voters; beyond that the node does not lead",
    default: 500,
    bounds: [10, 60 * minuteMs],
  },
  {
    name: "leaseReads",
    kind: "switch",
    shape: "true|false",
    description: "let a leader answer linearizable reads without asking other nodes",
    default: true,
  },
  {
    name: "readPolicy",
    kind: "choice",
    shape: "POLICY",
    description:
      "target of bounded and eventual reads: this node if it has data, or all data nodes in turn, the " +
      "least busy one, the fastest one, or one of the same zone",
    default: "local",
    choices: ["local", "round-robin", "least-outstanding", "least-latency", "nearest-zone"],
  },
  {
    name: "peerProtocol",
    kind: "integer",
    shape: "N",
    description: "newest version of the peers' protocol to speak; an older one allows a way back",
    default: 14,
    bounds: [3, 14],
  },
  {
    name: "handOver",
    kind: "duration",
    shape: "DURATION",
    description: "longest wait for other nodes to take the leaderships of a node that stops",
    default: 2 * secondMs,
    bounds: [0, minuteMs],
  },
];

/** Fields of backups and log shipping. The schedules are in `archive_settings.ts`. */
const archiveFields: readonly ConfigField[] = [
  {
    name: "archive",
    kind: "text",
    shape: "URL",
    description:
      "place for backups and for the log of all writes: file:///folder or s3://bucket/prefix",
    isList: true,
  },
  {
    name: "archiveEvery",
    kind: "duration",
    shape: "DURATION",
    description:
      "time between two pieces of the log; the writes since the last one are lost with the cluster",
    default: secondMs,
    bounds: [100, minuteMs],
  },
  {
    name: "archiveBacklog",
    kind: "size",
    shape: "SIZE",
    description: "log that is kept for an archive that is away; beyond it the archive gets a gap",
    default: 8 * gibibyte,
    bounds: [mebibyte, 1_024 * gibibyte],
  },
  {
    name: "backupFull",
    kind: "text",
    shape: "CRON",
    description: "times of full backups, in the time zone of the node, or never",
    default: "0 3 * * 0",
  },
  {
    name: "backupDifferential",
    kind: "text",
    shape: "CRON",
    description: "times of backups of all changes since the last full one, or never",
    default: "never",
  },
  {
    name: "backupIncremental",
    kind: "text",
    shape: "CRON",
    description: "times of backups of the changes since the last one of any kind, or never",
    default: "0 3 * * *",
  },
  {
    name: "backupDrill",
    kind: "text",
    shape: "CRON",
    description: "times at which a restore is tried out in a scratch folder, or never",
    default: "never",
  },
  {
    name: "backupKeep",
    kind: "duration",
    shape: "DURATION",
    description: "time for which each moment can be restored; older backups are deleted",
    default: 30 * dayMs,
    bounds: [0, 3_650 * dayMs],
  },
  {
    name: "backupKeepFull",
    kind: "integer",
    shape: "N",
    description: "full backups that are kept at least, however old",
    default: 1,
    bounds: [1, 1_000],
  },
  {
    name: "backupIoMax",
    kind: "size",
    shape: "SIZE",
    description: "bytes that a full backup reads per second at most; 0 for no limit",
    default: 64 * mebibyte,
    bounds: [0, 1_024 * gibibyte],
  },
];

const linkFields: readonly ConfigField[] = [
  {
    name: "linkLogMax",
    kind: "size",
    shape: "SIZE",
    description:
      "changes that are kept for a linked cluster that is away; beyond it the link copies",
    default: 10 * gibibyte,
    bounds: [mebibyte, 1_024 * gibibyte],
  },
  {
    name: "linkAway",
    kind: "duration",
    shape: "DURATION",
    description: "time for which changes and deletes are kept for a linked cluster that is away",
    default: 7 * dayMs,
    bounds: [1_000, 3_650 * dayMs],
  },
];

const standbyFields: readonly ConfigField[] = [
  {
    name: "follow",
    kind: "text",
    shape: "URL",
    description:
      "archive that a new cluster follows as a standby, the same on its first members; " +
      "end it with promote-standby",
  },
  {
    name: "delay",
    kind: "duration",
    shape: "DURATION",
    description: "time by which a standby stays behind on purpose, against mistakes",
    default: 0,
    bounds: [0, 30 * dayMs],
  },
];

const securityFields: readonly ConfigField[] = [
  {
    name: "accessToken",
    kind: "text",
    shape: "TOKEN",
    description: "access token of the API; without any token the API is open, on loopback only",
    pattern: /^[\x21-\x7e]{1,512}$/,
    isSecret: true,
  },
  {
    name: "accessTokenFile",
    kind: "text",
    shape: "FILE",
    description: "file with access tokens, one per line: TOKEN or NAME:TOKEN; # starts a comment",
  },
  {
    name: "clusterSecretFile",
    kind: "text",
    shape: "FILE",
    description:
      "file with the secret that all members of the cluster share, 16 characters or more",
  },
  {
    name: "tlsCert",
    kind: "text",
    shape: "FILE",
    description: "certificate chain of the API, PEM; needs tlsKey",
  },
  {
    name: "tlsKey",
    kind: "text",
    shape: "FILE",
    description: "private key of the API, PEM; needs tlsCert",
  },
  {
    name: "peerTlsCert",
    kind: "text",
    shape: "FILE",
    description: "certificate for other nodes, PEM; needs peerTlsKey and peerTlsCa",
  },
  {
    name: "peerTlsKey",
    kind: "text",
    shape: "FILE",
    description: "private key for other nodes, PEM",
  },
  {
    name: "peerTlsCa",
    kind: "text",
    shape: "FILE",
    description: "authority that signs the certificates of other nodes, PEM",
  },
  {
    name: "encryptionKeyFile",
    kind: "text",
    shape: "FILE",
    description: "file with the keys that encrypt data and archives, ID:HEX, the newest first",
  },
  {
    name: "archiveKeyFile",
    kind: "text",
    shape: "FILE",
    description: "file with keys for archives alone, one a line, the newest first; or none",
  },
  {
    name: "audit",
    kind: "choice",
    shape: "LEVEL",
    description:
      "requests that get a line in audit/ of the data folder: none, orders and refusals, writes too, or all",
    default: "admin",
    choices: ["off", "admin", "writes", "all"],
  },
  {
    name: "auditSizeMax",
    kind: "size",
    shape: "SIZE",
    description: "size of the audit, beyond which its oldest lines go",
    default: 256 * mebibyte,
    bounds: [mebibyte / 64, 16 * gibibyte],
  },
  {
    name: "corsOrigin",
    kind: "text",
    shape: "ORIGIN",
    description: "origin whose web pages may use the API, such as https://app.example",
    pattern: /^https?:\/\/[^\s/]+$/,
  },
  {
    name: "metricsAuth",
    kind: "switch",
    shape: "true|false",
    description: "ask for a token at /metrics too",
    default: false,
  },
];

const limitFields: readonly ConfigField[] = [
  {
    name: "requestsMax",
    kind: "integer",
    shape: "N",
    description: "requests at once; more get 429",
    default: 4_096,
    bounds: [1, 1_000_000],
  },
  {
    name: "memoryLimit",
    kind: "size",
    shape: "SIZE",
    description: "memory of the process, near which it sheds load; by default the cgroup's limit",
    bounds: [256 * mebibyte, 16_384 * gibibyte],
  },
  {
    name: "bodyMemoryMax",
    kind: "size",
    shape: "SIZE",
    description: "memory for request bodies; more get 429",
    default: 256 * mebibyte,
    bounds: [64 * mebibyte, 64 * gibibyte],
  },
  {
    name: "streamsMax",
    kind: "integer",
    shape: "N",
    description: "open NDJSON streams; more get 429",
    default: 256,
    bounds: [1, 1_000_000],
  },
  {
    name: "streamIdle",
    kind: "duration",
    shape: "DURATION",
    description: "time after which a stream ends if its client does not read",
    default: 60 * secondMs,
    bounds: [100, dayMs],
  },
  {
    name: "cursorsMax",
    kind: "integer",
    shape: "N",
    description:
      "cursors that hold a version of their own; more share one, or are refused to one of several tenants",
    default: 1_024,
    bounds: [1, 1_000_000],
  },
  {
    name: "queryEntriesMax",
    kind: "integer",
    shape: "N",
    description: "entries that a page, a count or the groups of a query may examine; more get 400",
    default: 1_000_000,
    bounds: [1, 1_000_000_000],
  },
  {
    name: "watchesMax",
    kind: "integer",
    shape: "N",
    description: "open watches; more get 429",
    default: 10_000,
    bounds: [1, 1_000_000],
  },
  {
    name: "watchLagMax",
    kind: "duration",
    shape: "DURATION",
    description: "lag after which a slow watch is reset; until then it keeps old versions",
    default: 10 * minuteMs,
    bounds: [secondMs, 30 * dayMs],
  },
  {
    name: "stopTimeout",
    kind: "duration",
    shape: "DURATION",
    description: "longest wait for running requests at a stop",
    default: 10 * secondMs,
    bounds: [0, 10 * minuteMs],
  },
];

const scalingFields: readonly ConfigField[] = [
  {
    name: "shards",
    kind: "integer",
    shape: "N",
    description:
      "shards of a new cluster, the same on its first members; later, `split` makes more",
    default: 1,
    bounds: [1, 64],
  },
  {
    name: "replicas",
    kind: "integer",
    shape: "N",
    description:
      "data nodes that hold each of several shards of a new cluster; later, `rebalance` changes it",
    default: 3,
    bounds: [1, 1_000],
  },
  {
    name: "partitionKey",
    kind: "text",
    shape: "tag|whole|segments=N",
    description:
      "part of a key that decides about its shard: what stands in {} or else the whole key, always the " +
      "whole key, or its first N parts between /; fixed like shards",
    default: "tag",
    pattern: /^(tag|whole|segments=[1-9]\d?)$/,
  },
  {
    name: "dataThreads",
    kind: "integer",
    shape: "N",
    description:
      "threads that share the shards and the memory of this node; each takes the next peer port",
    default: 1,
    bounds: [1, 64],
  },
  {
    name: "fronts",
    kind: "text",
    shape: "N|auto",
    description: "threads that speak HTTP, 0 to 64; auto takes none on up to two cores",
    default: "auto",
    pattern: /^(auto|[1-5]?\d|6[0-4])$/,
  },
];

const loggingFields: readonly ConfigField[] = [
  {
    name: "logLevel",
    kind: "choice",
    shape: "LEVEL",
    description: "lowest level that is logged",
    default: "info",
    choices: ["debug", "info", "warn", "error"],
  },
  {
    name: "logFormat",
    kind: "choice",
    shape: "FORMAT",
    description: "form of a log line",
    default: "json",
    choices: ["json", "text"],
  },
  {
    name: "slowRequest",
    kind: "duration",
    shape: "DURATION",
    description: "duration from which on a request is logged",
    default: secondMs,
    bounds: [0, dayMs],
  },
  {
    name: "accessLog",
    kind: "switch",
    shape: "true|false",
    description: "log each request, at level debug",
    default: false,
  },
  {
    name: "diagnosticHeaders",
    kind: "switch",
    shape: "true|false",
    description: "always send Ankylo-Node, Ankylo-Shard, Ankylo-Consistency and X-Request-Id",
    default: false,
  },
];

const deprecatedFields: readonly ConfigField[] = [
  {
    name: "tlsCa",
    kind: "text",
    shape: "FILE",
    description: "deprecated and ignored: nodes no longer call each other's API",
    deprecation: "nodes forward requests over their peer connections; see --peer-tls-ca",
  },
  {
    name: "tlsClientCa",
    kind: "text",
    shape: "FILE",
    description: "deprecated and ignored: client certificates are not verified",
    deprecation:
      "client certificates are NOT verified; use access tokens, or a proxy that verifies them",
  },
];

/** The fields by heading, in the order of the help and the reference. */
export const configGroups: Readonly<Record<string, readonly ConfigField[]>> = {
  "Node": identityFields,
  "Cluster": clusterFields,
  "Shards and threads": scalingFields,
  "Security": securityFields,
  "Backup and archiving": archiveFields,
  "Standby": standbyFields,
  "Cross-cluster replication": linkFields,
  "Version history and vacuum": historyFields,
  "Storage engine": storageFields,
  "Limits and timeouts": limitFields,
  "Logging and diagnostics": loggingFields,
  "Deprecated": deprecatedFields,
};

/** All fields. */
export const configFields: readonly ConfigField[] = Object.values(configGroups).flat();
