/**
 * Examples of the routes for keys, transactions and leases.
 *
 * @module
 */
import { type Examples, versionstamp } from "./example_parts.ts";

const lease = { id: "5be0cd190006639c0fafe411", ttlMs: 60_000 };

const leaseSummary = { ...lease, token: "default", grantedAt: "2026-12-27T11:43:09.497361Z" };

const entry = {
  key: "city/vienna",
  value: { country: "AT" },
  contentType: "application/json",
  versionstamp: "0006639c0fb0a6280000",
  expiresAt: null,
};

export const keyExamples: Examples = {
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
      retentionMs: 600_000,
      cursor: null,
      versionstamp: "0006639c0fb042660000",
    },
  },
  revertKey: {
    url: "/v1/history/greeting",
    body: { revertTo: versionstamp, keepTtl: true },
    response: { versionstamp: "0006639c0fb061d50000" },
  },
  listPastWrites: {
    url: "/v1/undo/writes?prefix=greeting&after=1m",
    response: {
      writes: [{
        keyBase64: "Z3JlZXRpbmc=",
        versionstamp,
        token: "token",
        written: {
          versionstamp,
          valueBase64: "aGVsbG8=",
          contentType: "text/plain",
          expiresAt: null,
          leased: false,
        },
      }],
      drops: [],
      cursor: null,
      after: "0006639c0c1cdad50000",
      time: "2026-12-27T11:43:09.597361Z",
      versionstamp: "0006639c0fb061d50000",
    },
  },
  listPastTransactions: {
    url: "/v1/undo/transactions?after=1m",
    response: { transactions: [{ versionstamp, keyCount: 2 }], cursor: null },
  },
  listLostWrites: {
    url: "/v1/undo/lost?prefix=greeting",
    response: { writes: [], cursor: null },
  },
  findUniqueConflicts: {
    url: "/v1/undo/conflicts?prefix=greeting",
    body: {
      writes: [{ keyBase64: "Z3JlZXRpbmc=", valueBase64: "aGVsbG8=", contentType: "text/plain" }],
    },
    response: { conflicts: [], indexed: false },
  },
  recordUndo: {
    url: "/v1/undo/events?prefix=greeting",
    body: { summary: "finished: reverted 1 key, skipped 0" },
    response: { recorded: true },
  },
  deleteKey: {
    url: "/v1/kv/greeting",
    response: { deleted: true, versionstamp: "0006639c0fb07b1f0000" },
  },
  runTransaction: {
    url: "/v1/txn",
    body: {
      checks: [{ key: "city/vienna", versionstamp: null }],
      mutations: [
        { op: "set", key: "city/vienna", value: { country: "AT" } },
        { op: "add", key: "cities", value: 1 },
      ],
    },
    response: { ok: true, versionstamp: "0006639c0fb0a6280000", reads: [], results: [1] },
  },
  patchKey: { url: "/v1/kv/city/vienna", body: { capital: true }, response: { versionstamp } },
  runBatch: {
    url: "/v1/batch",
    body: {
      operations: [
        { op: "get", key: "city/vienna" },
        { op: "set", key: "log/2026-11-01/a", value: "started" },
      ],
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
};
