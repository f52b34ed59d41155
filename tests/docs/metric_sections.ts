/**
 * The sections of the metric reference, and the notes that apply to each.
 *
 * @module
 */

interface MetricSection {
  readonly title: string;
  /** Matches paths of the catalog. Each path belongs to exactly one section. */
  readonly paths: RegExp;
  /** Markdown that applies to the whole section. */
  readonly note?: string;
}

/** The sections, in order. */
export const metricSections: readonly MetricSection[] = [
  {
    title: "Health",
    paths: /^(problem|health)/,
    note: "`code` is one of the [problems](problems.md#problems). Every node reports the whole " +
      "cluster, so aggregate with `max`.",
  },
  {
    title: "Requests",
    paths: /^(http|role|admission|audit|value|forwarding)_/,
    note:
      "`operation` is the route's OpenAPI operation ID, and `class` a status class such as `2xx`.",
  },
  {
    title: "Background jobs",
    paths: /^job_/,
    note: "`kind` is one of the [background jobs](background-jobs.md). The values " +
      "cover all data threads of the node.",
  },
  {
    title: "Quotas",
    paths: /^quota/,
    note: "Prefixes are omitted because metrics may be public. `ankylo quota` lists them.",
  },
  {
    title: "Queues",
    paths: /^queue_/,
    note: "Queue names are omitted because metrics may be public. `GET /v1/queues` has the depth " +
      "of each. The rate of `wait_seconds` over that of `takes` is the mean wait.",
  },
  {
    title: "Process",
    paths: /^(build|uptime|encryption|process)_/,
    note: "Heap, garbage collection and event loop metrics cover the main thread only.",
  },
  {
    title: "Credentials",
    paths: /^(certificate|client_certificate|token|store_credentials)_/,
    note:
      "`use` is `api`, `peer`, `peer_ca`, `etcd_client_ca`, `deno_cert`, `api_ca` (unless another use covers that CA) " +
      "or `link_ca`, the earliest of all links. " +
      "A metric is absent while the node sees no such [credential in use](problems.md#credentials-in-use).",
  },
  {
    title: "Threads",
    paths: /^thread_/,
    note: "`thread` is `main`, an additional data thread such as `node1.2`, or an HTTP worker " +
      "such as `front1`, whose counters survive its restart. Additional data threads also report " +
      "their storage, Raft, disk and peer metrics with this label; series without it belong to " +
      "the main thread, and `sum by (instance)` gives the node's total. A thread that does not " +
      "respond within a second is omitted.",
  },
  {
    title: "Versions and indexes",
    paths: /^(time|indexes|versions|watermark|progress)/,
    note: "A version is Unix time in microseconds, so `time() - ankylo_progress_watermark / 1e6` " +
      "is the readable history in seconds.",
  },
  { title: "Leases", paths: /^leases_/ },
  { title: "Watches", paths: /^watch_/ },
  {
    title: "Commands and the Raft log",
    paths: /^(commands|group|log)_/,
    note: "`ankylo_group_*` describe the data groups, or the meta group on a router.",
  },
  {
    title: "Cluster",
    paths:
      /^(raft|member|replica|cluster|damage|host|transport|standby|switchover)_|^(fenced|split_brain)$/,
    note: "A single node reports these too. `group` is `meta` or `data`.",
  },
  {
    title: "Shards",
    paths: /^shards_/,
    note:
      "Other sections sum over a node's shards, but report the maximum of terms, versions and " +
      "lags, and the minimum of `ankylo_closed_version`. A single-shard cluster reports only " +
      "the first two metrics here.",
  },
  {
    title: "Archives",
    paths: /^archive_/,
    note:
      "Only the archiver node reports these, so aggregate over all nodes. `target` is the archive URL. " +
      "Select a kind of job by `kind`.",
  },
  {
    title: "Links",
    paths: /^link_/,
    note:
      "Every node reports the same cluster-wide values, so aggregate with `max`. Counters reset " +
      "when another node takes over replication. They are absent until the first link is created.",
  },
  { title: "Storage engine", paths: /^(memory|tree)_/, note: "`level` is the LSM level, 0 to 6." },
  {
    title: "Disk",
    paths: /^disk_/,
    note: "Compaction I/O is counted in `ankylo_tree_compaction_*` instead.",
  },
];
