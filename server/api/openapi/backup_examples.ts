/**
 * Examples of the routes for archives and backups.
 *
 * @module
 */
import { type Examples, startedJob } from "./example_parts.ts";

const policy = {
  target: "file:///backups/shop",
  values: {
    keepMs: 31_536_000_000,
    keepFullCount: 1,
    full: "0 3 * * 0",
    differential: "never",
    incremental: "0 3 * * *",
    drill: "never",
  },
  sources: {
    keepMs: "command",
    keepFullCount: "default",
    full: "default",
    differential: "default",
    incremental: "default",
    drill: "default",
  },
  deletesBefore: null,
};

export const backupExamples: Examples = {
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
        window: {
          state: "restorable",
          spans: [{ from: "2026-12-27T11:43:09.625410Z", to: "2026-12-27T11:43:10.565467Z" }],
          threats: [],
        },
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
  changeBackupPolicy: { url: "/v1/admin/backup-policy?keep=365d", response: policy },
  getBackupPolicy: { url: "/v1/admin/backup-policy", response: policy },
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
};
