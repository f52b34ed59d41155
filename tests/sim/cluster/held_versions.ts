/**
 * A client of a simulated cluster that holds a version on one node and reads it again and again, whatever
 * happens meanwhile. It must see the same each time. Once it lets go, the version is still there for as long
 * as the retention says.
 *
 * @module
 */
import { deepEqual } from "node:assert/strict";
import { ShardError, type SnapshotHold } from "../../../server/node/mod.ts";
import type { ReadOptions } from "../../../sharding/shard/api/database.ts";
import {
  ask,
  type ClusterStage,
  counterKey,
  memberOf,
  registerPrefix,
  setPrefix,
  sleep,
  versionsAheadMsMax,
} from "./cluster_clients.ts";
import { wallStartMicros } from "../time/sim_clock.ts";
import { scanToLimit } from "../checkers/scan_to_limit.ts";
import type { SimMember } from "./sim_member.ts";

const pauseMsMax = 4_000;
const lookCountMax = 8;
const readMs = 2_000;

/** The newest version of a member that lags further may be vacuumed before the leader hears of the hold. */
const lagMsMax = 500;

/** Holds versions, one after the other, until the stage is over. */
export async function runHeldVersions(stage: ClusterStage): Promise<void> {
  while (!stage.isOver) {
    await sleep(stage, 1 + stage.random.below(pauseMsMax));
    const member = memberOf(stage);
    if (member !== undefined) await holdOne(stage, member);
  }
}

async function holdOne(stage: ClusterStage, member: SimMember): Promise<void> {
  const { scheduler, random, notes } = stage;
  const { node } = member;
  if (node === undefined) return;
  const heldMs = scheduler.nowMs;
  const snapshot = hold(node);
  if (snapshot === undefined) return;
  const { installedCount } = member;
  // The holders of placed shards refuse the read, and the hold knows nothing of it.
  let isRefused = false;
  const isEnded = () => snapshot.isEnded || isRefused;
  const isThere = () => member.node === node && !isEnded();
  const first = await look(stage, member, { snapshot });
  if (first === undefined) return snapshot.release();
  const isTold = await isHeard(stage, member) && isThere();
  const lookCount = 1 + random.below(lookCountMax);
  for (let count = 0; count < lookCount && !stage.isOver; count++) {
    await sleep(stage, 1 + random.below(pauseMsMax));
    if (!isThere()) break;
    const again = await look(stage, member, { snapshot }, () => isRefused = true);
    if (again !== undefined) judge(stage, { member, version: snapshot.version, first, again });
  }
  if (member.node === node) {
    const lagMs = heldMs - (snapshot.version - wallStartMicros) / 1_000;
    // A raft snapshot takes the place of the whole tree.
    const mayEnd = lagMs > lagMsMax || member.installedCount > installedCount;
    if (isEnded() && isTold && !mayEnd && notes.isTimeKept) {
      const ageMs = scheduler.nowMs - heldMs;
      notes.wrongs.push(
        `${member.name} has ended its hold of ${snapshot.version} after ${ageMs} ms`,
      );
    }
    snapshot.release();
  } else if (member.isPaused) {
    // Its node continues later, and would keep the snapshot forever.
    snapshot.release();
  }
  const reader = memberOf(stage);
  if (reader === undefined) return;
  const again = await look(stage, reader, { at: snapshot.version }, () => {
    // The version of a member that lags is older than the hold.
    const ageMs = scheduler.nowMs - (snapshot.version - wallStartMicros) / 1_000;
    if (!notes.isTimeKept || ageMs > stage.retentionMs - versionsAheadMsMax) return;
    notes.wrongs.push(`${reader.name} has lost version ${snapshot.version} after ${ageMs} ms`);
  });
  if (again === undefined) return;
  judge(stage, { member: reader, version: snapshot.version, first, again });
}

/**
 * Waits until the leader has surely heard of a hold, if it hears the member at all. A hold that it does not hear
 * of within a second may end, if the retention is as short.
 */
async function isHeard(stage: ClusterStage, member: SimMember): Promise<boolean> {
  await sleep(stage, 1_000);
  const read = await ask(
    stage,
    member,
    (node): Promise<object> =>
      stage.kind.replicaCount === undefined
        ? node.database.get(counterKey, member.deadline(500))
        : node.database.scan({}, { ...member.deadline(500), limit: 1 }),
  );
  await sleep(stage, 1_000);
  return read !== undefined;
}

/** Returns undefined while the node closes. */
function hold(node: NonNullable<SimMember["node"]>): SnapshotHold | undefined {
  try {
    return node.database.hold({ kind: "export", owner: "held" });
  } catch (error) {
    if (error instanceof ShardError) return undefined;
    throw error;
  }
}

type Seen = readonly string[];

/** Reads the registers, which change all the time, and a part of the set. @param vacuumed Is told if the version is gone. */
async function look(
  stage: ClusterStage,
  member: SimMember,
  wanted: { readonly snapshot: SnapshotHold } | { readonly at: number },
  vacuumed: () => void = () => {},
): Promise<Seen | undefined> {
  const range = { start: registerPrefix, end: `${setPrefix}\xff` };
  const options: ReadOptions = { ...member.deadline(readMs), ...wanted };
  const page = await ask(
    stage,
    member,
    (node) => scanToLimit(node.database, range, { ...options, limit: 50, keysOnly: true }),
    ({ code }) => {
      if (code === "version_vacuumed") vacuumed();
    },
  );
  return page?.entries.map(({ key, version }) => `${key} ${version}`);
}

function judge(
  { notes }: ClusterStage,
  seen: {
    readonly member: SimMember;
    readonly version: number;
    readonly first: Seen;
    readonly again: Seen;
  },
): void {
  const { member, version, first, again } = seen;
  notes.heldReadCount++;
  try {
    deepEqual(again, first);
  } catch (error) {
    notes.wrongs.push(`${member.name} shows version ${version} anew: ${error}`);
  }
}
