import { deepEqual, equal } from "node:assert/strict";
import {
  diskFigures,
  figuresOf,
} from "../../../../../server/api/routes/monitoring/overview_figures.ts";
import { harness, idleNode, noArchives } from "../../../../support/server/harness.ts";

Deno.test("diskFigures() parts the tables into newest values and old versions", () => {
  const levels = [{ sizeBytes: 300, entryCount: 10 }, { sizeBytes: 700, entryCount: 30 }];
  const statistics = {
    disk: { totalBytes: 9_000, freeBytes: 4_000 },
    log: { sizeBytes: 50 },
    tree: { levels, deadEntryCount: 10, reclaimableBytes: 9_999 },
  };
  deepEqual(diskFigures(statistics), {
    totalBytes: 9_000,
    freeBytes: 4_000,
    liveBytes: 750,
    historyBytes: 250,
    logicalBytes: 0,
    logBytes: 50,
    reclaimableBytes: 250,
  });
  equal(diskFigures({}), null);
});

Deno.test("diskFigures() counts the data of a replica that has not flushed yet", () => {
  const sizes = { unflushedBytes: 90, unflushedLiveBytes: 70, logicalBytes: 70 };
  const found = diskFigures({
    tree: { levels: [], deadEntryCount: 0, reclaimableBytes: 0, ...sizes },
  });
  deepEqual([found?.liveBytes, found?.historyBytes, found?.logicalBytes], [70, 20, 70]);
});

Deno.test("figuresOf() tells of the archives for which this node works, and of its troubles", () => {
  const state = { target: "s3://a", past: "p", archiverId: 1, position: 0 };
  const archives = noArchives({
    states: () => [state, { ...state, target: "s3://b" }] as never,
    status: (target) =>
      target === "s3://b" ? undefined : {
        phase: "shipping",
        isProtected: true,
        rpoMs: 5,
        window: { state: "restorable" },
        lastDrill: { atMs: 0, isPassed: true, rpoMs: 1, rtoMs: 1 },
      } as never,
  });
  const { context } = harness({}, idleNode({ archives, shortage: "no room" })).server;
  const figures = figuresOf(context, { load: null, disk: null });
  deepEqual(figures.archives, [{
    target: "s3://a",
    phase: "shipping",
    protected: true,
    rpoMs: 5,
    waiting: null,
    lastDrill: { time: "1970-01-01T00:00:00.000Z", passed: true },
    windowState: "restorable",
  }]);
  deepEqual([figures.shortage, figures.damage, figures.isMetaLeader], ["no room", null, true]);
});
