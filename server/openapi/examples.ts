/**
 * An example request and response for each documented route.
 *
 * `tests/server/openapi/document_test.ts` validates them against the schemas and sends the requests in
 * this order.
 *
 * @module
 */
import { problemBody } from "../wire/errors.ts";

interface Example {
  /** Path and query. */
  readonly url: string;
  /** A string stands for raw bytes, here and in `response`. */
  readonly body?: string | object;
  /** Omitted for pages, assets and binary messages. */
  readonly response?: string | object;
}

const switchoverStatus = {
  clusterId: "5f0c1d9e7b2a4c8d9e3f6a1b2c4d7e80",
  nextId: 1798371789497362,
  switchover: null,
  standby: null,
  requiresToken: true,
  hasArchive: true,
  indexCount: 0,
  hasLinks: false,
  archivedVersion: null,
};

/** An example of an error response. */
export const problemExample: object = problemBody("key_not_found", "The key does not exist", {
  key: "greeting",
});

const lease = { id: "5be0cd190006639c0fafe411", ttlMs: 60_000 };
const leaseSummary = { ...lease, token: "default", grantedAt: "2026-12-27T11:43:09.497361Z" };
const versionstamp = "0006639c0fafe4110000";
const entry = {
  key: "city/vienna",
  value: { country: "AT" },
  contentType: "application/json",
  versionstamp: "0006639c0fb0a6280000",
  expiresAt: null,
};
const shownWrite = {
  op: "set",
  value: "hello",
  contentType: "text/plain",
  expiresAt: null,
  cluster: "east",
  versionstamp,
  time: "2026-12-27T11:43:09.497361Z",
  node: "node1",
  token: "app",
};
const link = {
  name: "west",
  url: "https://west.example:4512",
  prefixes: [{ prefix: "city/" }],
  direction: "both",
  bytesPerSecond: 0,
  state: "running",
  reason: null,
  detail: null,
  since: "2026-12-27T11:43:09.497361Z",
  lagMs: 40,
  waitingKeys: 2,
  waitingBytes: 96,
  copies: [],
  clockAheadMs: 1,
  conflicts: 0,
};
const issuedToken = {
  id: "aceb41ecc33bd91a",
  token: "ank_aceb41ecc33bd91a_SECRET",
  expiresAt: "2027-01-26T11:43:10.807234Z",
};

function startedJob(kind: string, parameters: object): object {
  return {
    id: "node1-1798371791",
    kind,
    parameters,
    state: "running",
    startedAt: "2026-12-27T11:43:10.120Z",
    finishedAt: null,
    progress: null,
    result: null,
    reason: null,
  };
}

const queueStats = {
  ready: 120,
  delayed: 3,
  leased: 8,
  dead: 2,
  remote: 0,
  oldestAgeMs: 1_450,
  countedAt: "2026-12-27T11:43:09.601809Z",
};

const standby = {
  from: "file:///backups/shop",
  past: "20261227T114309-0b8d37e5",
  time: "2026-12-27T11:43:09.497361Z",
  lagMs: 1200,
  delay: "0s",
  paused: false,
  until: null,
  ended: null,
  warnings: [],
  notRestored: [],
  waiting: null,
};

/** The examples by operation. Long arrays and the node's statistics are abridged. */
export const examples: Readonly<Record<string, Example>> = {
  putKey: { url: "/v1/kv/greeting?ttl=1h", body: "hello", response: { versionstamp } },
  getKey: { url: "/v1/kv/greeting", response: "hello" },
  getHistory: {
    url: "/v1/history/greeting?limit=10",
    response: {
      key: "greeting",
      versions: [{
        versionstamp,
        time: "2026-12-27T11:43:09.497361Z",
        op: "set",
        value: "hello",
        contentType: "text/plain",
        expiresAt: "2026-12-27T12:43:09.497361Z",
        node: "node1",
        token: "token",
      }],
      oldest: "00000000000000000000",
      oldestTime: "1970-01-01T00:00:00.000000Z",
      cursor: null,
      versionstamp: "0006639c0fb042660000",
    },
  },
  revertKey: {
    url: "/v1/history/greeting",
    body: { revertTo: versionstamp },
    response: { versionstamp: "0006639c0fb061d50000" },
  },
  deleteKey: {
    url: "/v1/kv/greeting",
    response: { deleted: true, versionstamp: "0006639c0fb07b1f0000" },
  },
  runTransaction: {
    url: "/v1/txn",
    body: {
      checks: [{ key: "city/vienna", versionstamp: null }],
      mutations: [{ op: "set", key: "city/vienna", value: { country: "AT" } }, {
        op: "add",
        key: "cities",
        value: 1,
      }],
    },
    response: { ok: true, versionstamp: "0006639c0fb0a6280000", reads: [], results: [1] },
  },
  patchKey: { url: "/v1/kv/city/vienna", body: { capital: true }, response: { versionstamp } },
  runBatch: {
    url: "/v1/batch",
    body: {
      operations: [{ op: "get", key: "city/vienna" }, {
        op: "set",
        key: "log/2026-11-01/a",
        value: "started",
      }],
    },
    response: {
      results: [{ status: 200, ...entry }, { status: 200, versionstamp: "0006639c0fb0da540000" }],
    },
  },
  listKeys: {
    url: "/v1/kv?prefix=city/&limit=10",
    response: {
      entries: [entry],
      cursor: null,
      versionstamp: "0006639c0fb0f44b0000",
    },
  },
  grantLease: { url: "/v1/leases", body: { ttl: "1m" }, response: lease },
  listLeases: { url: "/v1/leases?limit=10", response: { leases: [leaseSummary], cursor: null } },
  renewLease: { url: `/v1/leases/${lease.id}`, response: lease },
  getLease: {
    url: `/v1/leases/${lease.id}`,
    response: { ...leaseSummary, remainingMs: 58_214, keys: ["service/api/1"] },
  },
  revokeLease: { url: `/v1/leases/${lease.id}`, response: { id: lease.id, revoked: true } },
  putItem: {
    url: "/v1/queue/mail?job_id=welcome-ada",
    body: "welcome ada",
    response: {
      id: "0006639c0fb109ba-3c58b014-00",
      jobId: "welcome-ada",
      added: true,
      versionstamp: "0006639c0fb10f200000",
    },
  },
  getQueuedJob: {
    url: "/v1/queues/mail/jobs/welcome-ada",
    response: {
      id: "0006639c0fb109ba-3c58b014-00",
      jobId: "welcome-ada",
      value: "welcome ada",
      contentType: "text/plain",
      state: "ready",
      tries: 0,
      due: "2026-12-27T11:43:09.579569Z",
    },
  },
  takeItem: {
    url: "/v1/queue/mail/take?for=1m",
    response: {
      id: "0006639c134632d1-3c58b014-01",
      jobId: "welcome-ada",
      value: "welcome ada",
      contentType: "text/plain",
      tries: 1,
      until: "2026-12-27T11:44:09.579569Z",
    },
  },
  keepItem: {
    url: "/v1/queue/mail/0006639c134632d1-3c58b014-01?for=1m",
    response: {
      id: "0006639c134695bf-3c58b014-01",
      until: "2026-12-27T11:44:09.604895Z",
      versionstamp: "0006639c0fb18af70000",
    },
  },
  releaseItem: {
    url: "/v1/queues/mail/release",
    body: { id: "0006639c134695bf-3c58b014-01", reason: "mailbox full", delay: "1m" },
    response: {
      id: "0006639c13468a11-3c58b014-01",
      dead: false,
      due: "2026-12-27T11:44:09.601809Z",
      versionstamp: "0006639c0fb303120000",
    },
  },
  cancelQueuedJob: {
    url: "/v1/queues/mail/jobs/welcome-ada",
    response: { cancelled: true, state: "delayed", versionstamp: "0006639c0fb201830000" },
  },
  endItem: {
    url: "/v1/queue/mail/0006639c13468a11-3c58b014-01",
    response: { deleted: true, versionstamp: "0006639c0fb201830000" },
  },
  redriveItems: {
    url: "/v1/queues/mail/redrive",
    response: { redriven: 2, skipped: 0, more: false, before: "0006639c0fb303120000" },
  },
  purgeItems: {
    url: "/v1/queues/mail/purge",
    response: { purged: 2, more: false, before: "0006639c0fb303120000" },
  },
  adoptItems: {
    url: "/v1/queues/mail/adopt?from=east",
    response: { adopted: 2, more: false, after: null },
  },
  getQueue: { url: "/v1/queue/mail", response: queueStats },
  listQueues: {
    url: "/v1/queues",
    response: { queues: [{ name: "mail", ...queueStats }], more: false, complete: true },
  },
  createIndex: {
    url: "/v1/admin/indexes?prefix=city/&fields=country",
    body: { unique: false },
    response: startedJob("index", {
      prefix: "city/",
      fields: "country",
      unique: false,
      createdAt: "2026-12-27T11:43:09.675633Z",
    }),
  },
  listIndexes: {
    url: "/v1/admin/indexes",
    response: {
      indexes: [{
        prefix: "city/",
        fields: "country",
        unique: false,
        state: "ready",
        holders: null,
        progress: null,
        entries: 1,
        sizeBytes: 26,
        createdAt: "2026-12-27T11:43:09.675633Z",
        usedAt: null,
      }],
    },
  },
  startIndexCheck: { url: "/v1/admin/indexes/check", response: startedJob("indexCheck", {}) },
  dropIndex: {
    url: "/v1/admin/indexes?prefix=city/&fields=country",
    response: { deleted: true, versionstamp: "0006639c0fb938560000" },
  },
  startAnalyze: {
    url: "/v1/admin/analyze",
    body: { prefix: "city/" },
    response: startedJob("analyze", { prefix: "city/" }),
  },
  getJob: {
    url: "/v1/admin/jobs/node1-1798371791",
    response: {
      ...startedJob("analyze", { prefix: "city/" }),
      state: "done",
      finishedAt: "2026-12-27T11:43:10.125Z",
      result: { nodes: [{ name: "node1", shards: 1, sampled: 1 }] },
    },
  },
  getStatistics: {
    url: "/v1/admin/statistics?prefix=city/",
    response: {
      entries: 1,
      bytes: 27,
      sampled: 1,
      age: "206ms",
      changed: 0,
      fields: [{
        field: "country",
        types: ["text"],
        present: 1,
        distinct: 1,
        indexed: false,
        common: [],
        quantiles: ["AT", "AT", "AT", "AT", "AT", "AT", "AT", "AT", "AT", "AT", "AT"],
      }],
    },
  },
  setPartitions: {
    url: "/v1/admin/partitions?prefix=log/",
    body: { by: "day" },
    response: { versionstamp: "0006639c0fbc9f1e0000" },
  },
  listPartitions: {
    url: "/v1/admin/partitions?prefix=log/",
    response: {
      rules: [{
        prefix: "log/",
        by: "day",
        keep: null,
        partitions: [{ name: "2026-11-01", prefix: "log/2026-11-01" }],
        more: false,
      }],
    },
  },
  dropPartition: {
    url: "/v1/admin/partitions?prefix=log/",
    body: { drop: "2026-11-01" },
    response: { prefix: "log/2026-11-01", versionstamp: "0006639c0fbcbcb80000" },
  },
  removePartitions: {
    url: "/v1/admin/partitions?prefix=log/",
    response: { deleted: true, versionstamp: "0006639c0fbcd20b0000" },
  },
  setRetention: {
    url: "/v1/admin/retention?prefix=city/",
    body: { retention: "1d" },
    response: { versionstamp: "0006639c0fbce0e00000" },
  },
  getRetention: {
    url: "/v1/admin/retention",
    response: {
      retention: "10m",
      oldest: "0006639bebf99ae00000",
      oldestTime: "2026-12-27T11:33:10.348512Z",
      rules: [{
        prefix: "city/",
        retention: "1d",
        oldest: "0006639bebf98c0b0000",
        oldestTime: "2026-12-27T11:33:10.344715Z",
      }],
    },
  },
  removeRetention: {
    url: "/v1/admin/retention?prefix=city/",
    response: { deleted: true, versionstamp: "0006639c0fbcfece0000" },
  },
  startVacuum: {
    url: "/v1/admin/vacuum",
    body: { prefix: "city/" },
    response: startedJob("vacuum", { prefix: "city/" }),
  },
  getHolders: {
    url: "/v1/admin/holders",
    response: {
      holders: [{
        id: "retention",
        kind: "retention",
        owner: "",
        versionstamp: "0006639bebfcea5b0000",
        time: "2026-12-27T11:33:10.565467Z",
        age: null,
        isHoldingBack: true,
      }, {
        id: "archive:file:///backups/shop",
        kind: "backup",
        owner: "file:///backups/shop",
        versionstamp: "0006639c0fb340970000",
        time: "2026-12-27T11:43:09.717655Z",
        age: null,
        isHoldingBack: false,
      }],
      watermark: "0006639bebf9dd1b0000",
      watermarkTime: "2026-12-27T11:33:10.365467Z",
    },
  },
  startCheck: { url: "/v1/admin/check", response: startedJob("check", {}) },
  listJobs: {
    url: "/v1/admin/jobs",
    response: {
      jobs: [{
        ...startedJob("check", {}),
        id: "node1-1798371793",
        state: "done",
        startedAt: "2026-12-27T11:43:10.569Z",
        finishedAt: "2026-12-27T11:43:10.575Z",
        progress: { doneBytes: 1573, totalBytes: 1573 },
      }],
    },
  },
  setQuota: {
    url: "/v1/admin/quotas?prefix=city/",
    body: { bytes: "10GiB" },
    response: { prefix: "city/", bytes: 10737418240, used: 49, exceeded: false },
  },
  listQuotas: {
    url: "/v1/admin/quotas",
    response: { quotas: [{ prefix: "city/", bytes: 10737418240, used: 49, exceeded: false }] },
  },
  removeQuota: { url: "/v1/admin/quotas?prefix=city/", response: { deleted: true } },
  deleteRange: {
    url: "/v1/kv?prefix=city/",
    response: { deleted: 1, versionstamp: "0006639c0fc3d10f0000" },
  },
  createToken: {
    url: "/v1/admin/tokens",
    body: { name: "app", rights: [{ prefix: "city/", can: "write" }], ttl: "30d" },
    response: issuedToken,
  },
  listTokens: {
    url: "/v1/admin/tokens",
    response: {
      tokens: [{
        id: "aceb41ecc33bd91a",
        name: "app",
        source: "made",
        rights: [{ prefix: "city/", can: "write" }],
        tenant: "aceb41ecc33bd91a",
        expiresAt: "2027-01-26T11:43:10.807234Z",
        requestsPerSecond: null,
        createdBy: "token",
        createdAt: "2026-12-27T11:43:10.807234Z",
        lastUsedAt: null,
        oldSecretUntil: null,
      }],
    },
  },
  rotateToken: {
    url: "/v1/admin/tokens/aceb41ecc33bd91a/rotate",
    body: { keepOld: "1h" },
    response: issuedToken,
  },
  revokeToken: {
    url: "/v1/admin/tokens/aceb41ecc33bd91a",
    response: { revoked: ["aceb41ecc33bd91a"] },
  },
  getToken: {
    url: "/v1/token",
    response: {
      id: "token",
      name: "token",
      source: "given",
      rights: [{ prefix: "", can: "admin" }],
      tenant: "token",
      expiresAt: null,
      requestsPerSecond: null,
    },
  },
  getAuditSeals: {
    url: "/v1/admin/audit",
    response: { clusterId: "239462c263566bca377b5666bc53900b", seals: [] },
  },
  startAuditCheck: { url: "/v1/admin/audit/verify", response: startedJob("auditCheck", {}) },
  getArchive: {
    url: "/v1/admin/archive?up_to_now=true",
    response: {
      archives: [{
        target: "file:///backups/shop",
        url: "file:///backups/shop",
        node: "node1",
        past: "20261227T114309-0b8d37e5",
        phase: "shipping",
        waiting: null,
        protected: true,
        rpoMs: 0,
        archivedTo: "2026-12-27T11:43:10.565467Z",
        backlogBytes: 80,
        gaps: [],
        job: null,
        lastFull: "2026-12-27T11:43:09.625410Z",
        lastBackup: "2026-12-27T11:43:09.625410Z",
        lastDrill: null,
      }],
    },
  },
  getBackups: {
    url: "/v1/admin/backups",
    response: {
      target: "file:///backups/shop",
      past: "20261227T114309-0b8d37e5",
      from: "2026-12-27T11:43:09.625410Z",
      to: "2026-12-27T11:43:11.059154Z",
      gaps: [],
      backups: [{
        name: "20261227T114309.625410-0-5af5735e",
        type: "full",
        time: "2026-12-27T11:43:09.625410Z",
        versionstamp: "0006639c0fb1d8420000",
        from: null,
        tookMs: 101,
        sizeBytes: 2684,
        verified: true,
        flaw: null,
        restorable: true,
      }],
      logSizeBytes: 1926,
      points: [],
      kept: [],
      older: [],
      url: "file:///backups/shop",
    },
  },
  createRestorePoint: {
    url: "/v1/admin/restore-points?name=before-migration",
    response: { name: "before-migration", time: "2026-12-27T11:43:11.094764Z" },
  },
  getRestorePoints: {
    url: "/v1/admin/restore-points",
    response: { points: [{ name: "before-migration", time: "2026-12-27T11:43:11.094764Z" }] },
  },
  deleteRestorePoint: {
    url: "/v1/admin/restore-points?name=before-migration",
    response: { deleted: true },
  },
  startBackupJob: {
    url: "/v1/admin/backups?type=full",
    response: startedJob("backup", { type: "full", target: "file:///backups/shop" }),
  },
  setPolicy: {
    url: "/v1/admin/conflicts?prefix=city/",
    body: { policy: "last", keep: "30d" },
    response: { versionstamp: "0006639c0fcbe7ac0000" },
  },
  listPolicies: {
    url: "/v1/admin/conflicts?prefix=city/",
    response: { policies: [{ prefix: "city/", policy: "last", keep: "30d" }] },
  },
  removePolicy: {
    url: "/v1/admin/conflicts?prefix=city/",
    response: { versionstamp: "0006639c0fcc21870000" },
  },
  getCluster: {
    url: "/v1/cluster",
    response: {
      clusterId: "239462c263566bca377b5666bc53900b",
      node: "node1",
      nodeId: 1,
      role: "data",
      removed: null,
      metaLeader: "node1",
      dataLeader: "node1",
      shardLeaders: ["node1"],
      metaTerm: 1,
      dataTerm: 1,
      changing: false,
      settings: {
        autoReplaceAfterMs: 0,
        splitSizeBytes: 0,
        splitSizeIsDefault: true,
        splitWritesPerSecond: 0,
      },
      replicas: null,
      members: [{
        name: "node1",
        nodeId: 1,
        role: "data",
        state: "voter",
        zone: "",
        alive: true,
        draining: false,
        lagEntries: 0,
        shardCount: 1,
        comingCount: 0,
        peerAddress: "127.0.0.1:4513",
        url: "http://127.0.0.1:4512",
        version: "0.3.0",
        protocol: 16,
      }],
    },
  },
  runClusterVerb: {
    url: "/v1/admin/cluster/settings",
    body: { autoReplaceAfter: "5m" },
    response: { done: true, nodeId: null },
  },
  getEvents: {
    url: "/v1/events?limit=1",
    response: {
      events: [{
        sequence: 4,
        time: "2026-12-27T11:43:11.355Z",
        kind: "settings",
        node: "",
        group: 0,
        outcome: null,
        groupName: "",
        term: 0,
        reason: '{"autoReplaceAfterMs":300000}',
      }],
    },
  },
  getShards: {
    url: "/v1/shards",
    response: {
      count: 1,
      shards: [{
        id: 1,
        start: 0,
        end: 4294967296,
        leader: "node1",
        state: "ok",
        sizeBytes: 1965,
        putsPerSecond: 5.2,
        replicas: [{ node: "node1", zone: "", alive: true, lagMs: 0 }],
      }],
    },
  },
  locateKey: { url: "/v1/shards/locate?key=greeting", response: { shard: 1, leader: "node1" } },
  getShardMap: {
    url: "/v1/shards/map",
    response: {
      partitionKey: { kind: "tag" },
      tokenRequired: false,
      perProcessIds: true,
      nodes: [{ id: "5d1c0b7e9a3f4c62b8e07d15a94f3c28", url: "http://127.0.0.1:4512" }],
      shards: [{ start: 0, leader: 0 }],
    },
  },
  getIdentity: {
    url: "/v1/identity",
    response: {
      id: "5d1c0b7e9a3f4c62b8e07d15a94f3c28",
      memberId: "a07e41c9d2b85f36c1940e7b6d3a58f2",
    },
  },
  getHot: {
    url: "/v1/hot",
    response: {
      keys: [{ key: "city/vienna", shard: 1, perSecond: 12.5 }],
      prefixes: [{ prefix: "city/", perSecond: 40 }],
      contended: [{ key: "visits", shard: 1, failedChecksPerSecond: 8.2, lockWaitsPerSecond: 0 }],
    },
  },
  getRequests: {
    url: "/v1/admin/requests",
    response: {
      failures: [{
        operation: "putKey",
        status: 503,
        code: "no_leader",
        count: 12,
        lastAt: "2026-12-27T11:43:08.120Z",
        nodes: ["node1"],
      }],
      slow: [{
        time: "2026-12-27T11:43:09.502Z",
        node: "node1",
        requestId: "5f1c09a7be32-4k",
        method: "PUT",
        path: "/v1/kv/greeting",
        status: 200,
        durationMs: 1382.4,
        token: "shop",
      }],
      slowRequestMs: 1000,
      missingNodes: [],
    },
  },
  getOverview: {
    url: "/v1/overview",
    response: {
      node: "node1",
      metaLeader: "node1",
      metaLeaderSince: "2026-12-27T11:43:09.464Z",
      canWrite: true,
      canLoseCount: 0,
      cannotLose: [{ kind: "node", name: "node1", metaGroup: true, shards: [1] }],
      nonVoters: [],
      standby: null,
      nodes: [{
        name: "node1",
        role: "data",
        zone: "",
        url: "http://127.0.0.1:4512",
        peerAddress: "127.0.0.1:4513",
        version: "0.3.0",
        protocol: 16,
        alive: true,
        seenAt: "2026-12-27T11:43:11.383Z",
        draining: false,
        leadsCount: 1,
        shardCount: 1,
        lagMs: 0,
        getsPerSecond: 11.5,
        putsPerSecond: 15.3,
        cpuRatio: 0.488,
        disk: {
          totalBytes: 270553174016,
          freeBytes: 80770658304,
          liveBytes: 1100,
          historyBytes: 865,
          logBytes: 1048576,
          reclaimableBytes: 0,
        },
      }],
      shards: { count: 1, copies: 1, latest: null },
      archives: [{
        target: "file:///backups/shop",
        node: "node1",
        phase: "shipping",
        protected: true,
        rpoMs: 219,
        waiting: null,
        lastDrill: null,
      }],
      problems: [],
    },
  },
  getSeries: {
    url: "/v1/series?window=5m",
    response: {
      start: "2026-12-27T11:38:12.000Z",
      stepMs: 2000,
      columns: {
        getsPerSecond: [120, 135],
        putsPerSecond: [40, 0],
        getP99Ms: [1.2, 1.4],
        putP99Ms: [4.8, null],
        serverErrors: [0, 12],
        rejections: [0, 0],
        clientErrors: [1, 0],
      },
    },
  },
  getStatus: {
    url: "/v1/status",
    response: {
      node: "node1",
      version: "0.3.0",
      role: "data",
      leader: true,
      dataLeader: true,
      lagMs: 0,
      standby: null,
      archives: [{ target: "file:///backups/shop", node: "node1", protected: true, rpoMs: 233 }],
      encryption: { keyId: null, bytesByKeyId: { none: 1051853 } },
      threads: [{
        name: "main",
        kind: "data",
        cpuSeconds: 1.21,
        requestCount: 58,
        busyRatio: 0.23,
        delayMs: 4,
        ledShardCount: 1,
        sizeBytes: 1965,
      }],
      cores: { count: 2, busy: 0.32 },
      admission: {
        waitCount: 0,
        waitMs: 0,
        shedCount: 0,
        abandonedCount: 0,
        queuedCount: 0,
        queueDelayMs: 0,
        memoryLimitBytes: 25273536512,
        memoryPressure: false,
      },
      advice: null,
      stopping: false,
      removed: null,
      startedAt: "2026-12-27T11:43:09.479Z",
      uptimeMs: 1917,
      statistics: {},
    },
  },
  getLive: { url: "/livez", response: { live: true } },
  getReplicasReady: { url: "/readyz/replicas", response: { ready: true } },
  getReady: { url: "/readyz", response: { ready: true } },
  getLeader: { url: "/leader", response: { leader: true } },
  getReplica: { url: "/replica?max_lag=2s", response: { replica: true, lagMs: 0 } },
  watchKeys: {
    url: "/v1/watch?prefix=city/",
    response: `event: delete\nid: ${versionstamp}\ndata: ${
      JSON.stringify({ key: "city/vienna", versionstamp })
    }\n\n`,
  },
  listConflicts: {
    url: "/v1/conflicts?key=greeting",
    response: {
      conflicts: [{
        id: "hpgt2k0a1b-1x.Z3JlZXRpbmc",
        key: "greeting",
        shown: shownWrite,
        lost: { ...shownWrite, value: "hi", cluster: "west" },
      }],
      cursor: null,
    },
  },
  decideConflict: {
    url: "/v1/conflicts/hpgt2k0a1b-1x.Z3JlZXRpbmc",
    body: { take: "lost" },
    response: { versionstamp },
  },
  getLinks: { url: "/v1/admin/links", response: { name: "east", links: [link] } },
  getLink: { url: "/v1/admin/links/west", response: link },
  putLink: {
    url: "/v1/admin/links/west",
    body: { url: "https://west.example:4512", as: "east", prefixes: ["city/"] },
    response: link,
  },
  pauseLink: { url: "/v1/admin/links/west/pause", response: { done: true } },
  resumeLink: { url: "/v1/admin/links/west/resume", response: { done: true } },
  removeLink: { url: "/v1/admin/links/west", response: { done: true } },
  checkLink: {
    url: "/v1/admin/links/west/check",
    response: startedJob("linkCheck", { name: "west" }),
  },
  answerLink: { url: "/v1/link" },
  forgetArchive: {
    url: "/v1/admin/archive?target=file:///backups/old",
    response: { forgotten: true },
  },
  getStandby: { url: "/v1/admin/standby", response: standby },
  startRestore: {
    url: "/v1/admin/standby",
    body: { from: "file:///backups/shop", to: "2026-12-27T11:43:09.497361Z" },
    response: startedJob("restore", { from: "file:///backups/shop" }),
  },
  promoteStandby: {
    url: "/v1/admin/standby/promote",
    body: { force: false },
    response: startedJob("promotion", {}),
  },
  promoteStandbyTo: {
    url: "/v1/admin/standby/promote/to",
    body: { to: "latest" },
    response: startedJob("promotion", {}),
  },
  checkPromotion: {
    url: "/v1/admin/standby/promote/check",
    body: { to: "latest" },
    response: {
      replayedUpTo: standby.time,
      time: standby.time,
      archivedUpTo: standby.time,
      leftBehind: [],
      warnings: [],
      notes: [],
      refusal: null,
    },
  },
  pauseStandby: { url: "/v1/admin/standby/pause", response: { ...standby, paused: true } },
  resumeStandby: { url: "/v1/admin/standby/resume", body: { delay: "0s" }, response: standby },
  getSwitchover: { url: "/v1/admin/switchover", response: switchoverStatus },
  runSwitchoverStep: {
    url: "/v1/admin/switchover",
    body: {
      step: "abort",
      clusterId: switchoverStatus.clusterId,
      id: 1798371789497361,
      force: false,
    },
    response: {
      ...switchoverStatus,
      switchover: {
        id: 1798371789497361,
        phase: "aborted",
        lastVersion: 0,
        successor: "http://standby:4512",
        standbyId: "9647c32606b4950dbca1f5004709b198",
        timeline: "20261227T114309-0b8d37e5",
      },
    },
  },
  getMetrics: {
    url: "/metrics",
    response: "# TYPE ankylo_shards_led gauge\nankylo_shards_led 1\n",
  },
  getHome: { url: "/" },
  getDashboardFile: { url: "/dashboard/logo.svg" },
  getOpenApi: { url: "/openapi.json" },
  getDocs: { url: "/docs" },
};
