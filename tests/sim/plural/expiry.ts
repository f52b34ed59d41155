/**
 * Expiry of an archive with any number of ended timelines, standbys, and unverified or long-term backups. The objects
 * have no data, so a seed is cheap.
 *
 * Expiry must keep the recovery window, the required number of backups, the long-term backups, and the log that each
 * standby has yet to replay. It must delete the log that none of these needs.
 *
 * @module
 */
import { deepEqual, ok } from "node:assert/strict";
import { type Segment, segmentName, versionName } from "../../../storage/archive/segment.ts";
import {
  expireTimelines,
  type ObjectStore,
  putStandbyPosition,
  putTimelineRecord,
  readInventory,
} from "../../../storage/mod.ts";
import { putPieces } from "../../storage/archive/empty_segments.ts";
import { Scheduler } from "../time/scheduler.ts";
import { SimClock } from "../time/sim_clock.ts";
import { SortedStore } from "../week/sorted_store.ts";
import type { Draws } from "./draws.ts";

/** A retention policy, and its right result for an archive. */
export interface ExpiryPlan {
  readonly policy: { readonly keepMs: number; readonly keepFullCount: number };
  /** The versions of the current timeline that must stay restorable. */
  readonly window: Omit<Segment, "job">;
  /** The positions of the standbys that count. */
  readonly positions: readonly number[];
  /** The oldest version that anything needs. */
  readonly horizon: number;
  /** The segments that must stay, by the reason. */
  readonly needed: Readonly<Record<string, readonly Segment[]>>;
  readonly obsolete: readonly Segment[];
}

const hour = 3_600_000_000;
const stepMicros = 10 * hour;

export async function simulateExpiry(draws: Draws): Promise<void> {
  const store = new SortedStore();
  const plan = await drawArchive(draws, store);
  await expireTimelines({ store, clock: new SimClock(new Scheduler()), ...plan.policy });
  await expectRetained(store, plan);
  await expectExpired(store, plan);
  draws.reach("log expires", plan.obsolete.length > 0);
  draws.reach("a later standby is furthest behind", plan.positions.indexOf(plan.horizon) > 0);
}

/** Fills an empty store. */
export async function drawArchive(draws: Draws, store: ObjectStore): Promise<ExpiryPlan> {
  const log = await putTimelines(draws, store);
  const { folder, to: now } = log[log.length - 1];
  const backups = log.map(({ folder, from }) => ({ folder, from: 0, to: from + hour, job: "a" }));
  const unverified = draws.some("unverified backups", backups.slice(1));
  const verified = backups.filter((backup) => !unverified.includes(backup));
  const kept = draws.some("long-term backups", backups)
    .map((backup, at) => ({ ...backup, folder: `${backup.folder}kept/k${at}/` }));
  await putPieces(store, [...log, ...backups, ...kept], unverified);
  const positions = await registerStandbys(draws, { store, log });
  const windowMicros = draws.one(2, 2, 15, 45) * hour;
  const keepFullCount = draws.one(1, 1, 2, 4);
  const horizon = Math.min(now - windowMicros, verified.at(-keepFullCount)?.to ?? 0, ...positions);
  const base = verified.findLast(({ to }) => to <= horizon);
  return {
    policy: { keepMs: windowMicros / 1_000, keepFullCount },
    window: { folder, from: Math.max(now - windowMicros, backups[0].to), to: now },
    positions,
    horizon,
    needed: {
      "log that a standby needs": log.filter(({ to }) =>
        positions.some((position) => position < to)
      ),
      "a long-term backup": kept,
      "a required backup": verified.slice(-keepFullCount),
      "the last verified backup before the horizon": base ? [base] : [],
    },
    obsolete: log.filter(({ to }) => to <= (base?.to ?? 0)),
  };
}

/** Checks what must hold at any time during expiry. */
export async function expectRetained(
  store: ObjectStore,
  { needed, window }: ExpiryPlan,
): Promise<void> {
  for (const [what, segments] of Object.entries(needed)) {
    for (const name of segments.map(segmentName)) {
      ok((await store.list(name)).length > 0, `Expiry has deleted ${what}: ${name}`);
    }
  }
  const timeline = (await readInventory(store)).find(({ folder }) => folder === window.folder);
  const isCovered = timeline?.restorableSpans.some(({ from, to }) =>
    from <= window.from && window.to <= to
  );
  ok(isCovered, "A part of the recovery window cannot be restored");
}

/** Checks that expiry has done its work. */
export async function expectExpired(store: ObjectStore, { obsolete }: ExpiryPlan): Promise<void> {
  for (const segment of obsolete) deepEqual(await store.list(segmentName(segment)), []);
}

/** Records a chain of timelines, and returns the segments of their logs. */
async function putTimelines(draws: Draws, store: ObjectStore): Promise<Segment[]> {
  const log: Segment[] = [];
  for (let left = draws.count("ended timelines"), version = 1_000 * hour; left >= 0; left--) {
    const name = `${versionName(version).slice(0, 15)}-00000000`;
    const timeline = log.at(-1)?.folder.slice(0, -1);
    const cause = draws.one("switchover", "failover");
    const parent = timeline ? { timeline, version, promotedAt: version, cause } : undefined;
    await putTimelineRecord(store, {
      name,
      beganAt: version,
      clusterId: `c${left}`,
      reason: "new",
      parent,
    });
    for (let count = draws.one(3, 5); count > 0; count--) {
      log.push({ folder: `${name}/`, from: version, to: version += stepMicros, job: undefined });
    }
  }
  return log;
}

/** Returns the positions that expiry must respect. */
async function registerStandbys(
  draws: Draws,
  { store, log }: { readonly store: ObjectStore; readonly log: readonly Segment[] },
): Promise<number[]> {
  const last = log[log.length - 1];
  const positions: number[] = [];
  for (const clusterId of draws.list("standbys", (at) => `s${at}`)) {
    const silentHours = draws.one(0, 0, 0, 160, 170);
    let needed: number | undefined;
    // Only the newest registration counts.
    for (let age = draws.count("earlier registrations"); age >= 0; age--) {
      const { folder, from } = draws.one(...log);
      const position = from + draws.one(0.5, 1, 5) * hour;
      const isHeld = draws.one(true, true, false);
      const publishedAt = last.to - (silentHours + age) * hour;
      await putStandbyPosition(store, {
        clusterId,
        publishedAt,
        timeline: folder.slice(0, -1),
        position,
        isHeld,
      });
      needed = isHeld || folder !== last.folder ? position : undefined;
    }
    if (needed !== undefined && silentHours < 7 * 24) positions.push(needed);
  }
  return positions;
}
