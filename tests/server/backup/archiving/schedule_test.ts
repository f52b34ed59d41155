import { deepEqual } from "node:assert/strict";
import {
  type BackupSchedule,
  dueJobs,
  type ScheduleFacts,
} from "../../../../server/backup/archiving/schedule.ts";

const hourMs = 3_600_000;
const dayMs = 24 * hourMs;
const everyDay = (hour: number) => (afterMs: number) =>
  (Math.floor((afterMs - hour * hourMs) / dayMs) + 1) * dayMs + hour * hourMs;
/** Full backups each tenth day at 3, incremental ones each day at 3, drills each day at 5. */
const schedule: BackupSchedule = {
  full: (afterMs) =>
    (Math.floor((afterMs - 3 * hourMs) / (10 * dayMs)) + 1) * 10 * dayMs + 3 * hourMs,
  incremental: everyDay(3),
  drill: everyDay(5),
  keepMs: 30 * dayMs,
  keepFullCount: 1,
  bytesPerSecond: 0,
};

const full = { kind: "full", atMs: 10 * dayMs + 3 * hourMs, isVerified: true } as const;

function due(nowMs: number, changed: Partial<ScheduleFacts> = {}, by = schedule) {
  return dueJobs(by, {
    nowMs,
    isProtected: true,
    backups: [full],
    isExpireDue: false,
    consolidatedAtMs: nowMs,
    unconsolidatedBytes: 0,
    drilledAtMs: nowMs,
    ...changed,
  });
}

Deno.test("dueJobs() begins with a full backup, and with nothing else", () => {
  deepEqual(due(dayMs, { backups: [], isProtected: false, isExpireDue: true }), ["full"]);
  deepEqual(due(dayMs, { backups: [] }, { ...schedule, full: undefined }), ["full"]);
});

Deno.test("dueJobs() asks for a full backup behind a gap, two minutes after the last one", () => {
  deepEqual(due(full.atMs + 119_999, { isProtected: false }), []);
  deepEqual(due(full.atMs + 120_000, { isProtected: false }), ["full"]);
});

Deno.test("dueJobs() runs once what was due while all nodes were down", () => {
  const incremental = {
    kind: "incremental",
    atMs: 11 * dayMs + 3 * hourMs,
    isVerified: true,
  } as const;
  const backups = [full, incremental];
  deepEqual(due(12 * dayMs + 2 * hourMs, { backups }), []);
  deepEqual(due(12 * dayMs + 3 * hourMs, { backups }), ["incremental"]);
  deepEqual(due(15 * dayMs, { backups }), ["incremental"]);
  const late = { ...incremental, atMs: 15 * dayMs };
  deepEqual(due(15 * dayMs + hourMs, { backups: [full, late] }), []);
});

Deno.test("dueJobs() takes the larger backup if two are due, and counts it for the smaller one", () => {
  const nowMs = 20 * dayMs + 3 * hourMs;
  deepEqual(due(nowMs), ["full"]);
  deepEqual(due(nowMs + hourMs, { backups: [{ ...full, atMs: nowMs }] }), []);
});

Deno.test("dueJobs() has each backup read back, and then expire", () => {
  const backups = [full, { ...full, atMs: full.atMs + hourMs, isVerified: false }];
  deepEqual(due(full.atMs + 2 * hourMs, { backups }), ["verify"]);
  deepEqual(due(full.atMs + 2 * hourMs, { isExpireDue: true }), ["expire"]);
});

Deno.test("dueJobs() has the log gathered each hour, or at 32 MiB", () => {
  const nowMs = full.atMs + 2 * hourMs;
  deepEqual(due(nowMs, { consolidatedAtMs: nowMs - hourMs }), ["gather"]);
  deepEqual(due(nowMs, { unconsolidatedBytes: 32 * 1_048_576 }), ["gather"]);
  deepEqual(due(nowMs, { consolidatedAtMs: nowMs - hourMs + 1, unconsolidatedBytes: 9 }), []);
});

Deno.test("dueJobs() has the first drill after the first full backup", () => {
  deepEqual(due(full.atMs + hourMs, { drilledAtMs: undefined }), []);
  deepEqual(due(full.atMs + 2 * hourMs, { drilledAtMs: undefined }), ["drill"]);
  deepEqual(due(full.atMs + 3 * hourMs, { drilledAtMs: full.atMs + 2 * hourMs }), []);
});
