/**
 * A client of a simulated cluster whose keys expire. Their times are judged by true time, which only the
 * simulator knows: a key is there until its time to live has passed, and gone soon after.
 *
 * @module
 */
import {
  ask,
  type ClusterStage,
  memberOf,
  sleep,
  text,
  think,
  versionsAheadMsMax,
  write,
} from "./cluster_clients.ts";

const ttlMsMax = 8_000;

/** A good clock's error, and the time until a leader has closed the version at which the key expires. */
const lateMsMax = 3_000;

/** Writes keys that expire and reads them, one after the other, until the stage is over. */
export async function runExpiringKeys(stage: ClusterStage): Promise<void> {
  for (let count = 0; !stage.isOver; count++) {
    await think(stage, 1 + stage.random.below(stage.kind.thinkMsMax));
    await followKey(stage, `expiring/${count}`);
  }
}

async function followKey(stage: ClusterStage, key: string): Promise<void> {
  const { scheduler, random, notes } = stage;
  const member = memberOf(stage);
  if (member === undefined) return;
  const ttlMs = 500 + random.below(ttlMsMax);
  const value = { ...text("here"), ttlMicros: ttlMs * 1_000 };
  const startMs = scheduler.nowMs;
  const outcome = await write(
    stage,
    member,
    (node) => node.database.run({ kind: "put", key, value }, member.deadline(ttlMs)),
  );
  if (outcome !== "done") return;
  const expiresMs = { first: startMs + ttlMs, last: scheduler.nowMs + ttlMs };
  while (!stage.isOver) {
    await sleep(stage, 1 + random.below(ttlMs / 2));
    const reader = memberOf(stage);
    if (reader === undefined) continue;
    const askedMs = scheduler.nowMs;
    const read = await ask(stage, reader, (node) => node.database.get(key, reader.deadline(1_000)));
    if (read === undefined) continue;
    if (!notes.isTimeKept) return;
    notes.expiryReadCount++;
    const isThere = read.value !== undefined;
    if (!isThere && scheduler.nowMs < expiresMs.first - versionsAheadMsMax) {
      const earlyMs = expiresMs.first - scheduler.nowMs;
      notes.wrongs.push(`${reader.name} has lost ${key} ${earlyMs} ms before it expires`);
    }
    if (isThere && askedMs > expiresMs.last + lateMsMax) {
      const lateMs = askedMs - expiresMs.last;
      notes.wrongs.push(`${reader.name} shows ${key} ${lateMs} ms after it has expired`);
    }
    if (!isThere) return;
  }
}
