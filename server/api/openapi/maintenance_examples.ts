/**
 * Examples of the routes for indexes, partitions, retention, quotas and jobs.
 *
 * @module
 */
import { type Examples, startedJob } from "./example_parts.ts";

const tenant = {
  prefix: "t/acme/",
  tokens: [{ id: "aceb41ecc33bd91a", name: "acme" }],
  sharedTokens: [],
  sharedTokenCount: 0,
  rules: [{ kind: "quota", prefix: "t/acme/" }],
};

export const maintenanceExamples: Examples = {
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
  getTenant: { url: "/v1/admin/tenant?prefix=t/acme/", response: tenant },
  removeTenant: {
    url: "/v1/admin/tenant?prefix=t/acme/",
    response: { ...tenant, versionstamp: "0006639c0fbcbcb80000", leaseCount: 0, missingNodes: [] },
  },
  eraseTenant: {
    url: "/v1/admin/tenant/erase?prefix=t/acme/",
    response: startedJob("erasure", { prefix: "t/acme/", versionstamp: "0006639c0fbcbcb80000" }),
  },
  eraseRemovedTenant: {
    url: "/v1/admin/tenant/erase-removed?prefix=t/acme/&removal=0006639c0fbcbcb80000",
    response: startedJob("erasure", { prefix: "t/acme/", versionstamp: "0006639c0fbcbcb80000" }),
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
    response: {
      prefix: "city/",
      kind: "prefix",
      bytes: 10737418240,
      used: 49,
      live: 49,
      retained: 0,
      exceeded: false,
    },
  },
  listQuotas: {
    url: "/v1/admin/quotas",
    response: {
      quotas: [{
        prefix: "city/",
        kind: "prefix",
        bytes: 10737418240,
        used: 49,
        live: 49,
        retained: 0,
        exceeded: false,
      }],
    },
  },
  removeQuota: { url: "/v1/admin/quotas?prefix=city/", response: { deleted: true } },
  deleteRange: {
    url: "/v1/kv?prefix=city/",
    response: { deleted: 1, versionstamp: "0006639c0fc3d10f0000" },
  },
};
