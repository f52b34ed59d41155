/**
 * Clients of a simulated cluster whose keys expire. They are judged by true time, which only the simulator knows.
 *
 * A key must not be seen absent before its TTL has passed since its write was sent, whatever the leader changes. Only
 * the errors that clocks have had so far in the run are tolerated. A key must also be gone soon after it expires.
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

/** A key that was written, and the true times between which it may expire. */
interface Expiring {
  readonly key: string;
  readonly earliestMs: number;
  readonly latestMs: number;
}

const longTtlMsMax = 8_000;
/** The oracle's window. A key is read often for this long before it expires. */
const watchedMs = 400;
const readPauseMsMax = 120;
const requestMs = 1_000;

/** A good clock's error, and the time until a leader has closed the version at which the key expires. */
const lateMsMax = 3_000;
/** The commands of an entry have successive versions, and so run ahead of the time by microseconds. */
const roundingMs = 1;
/** Nodes measure offsets over a round trip, which a pause may stretch to this length. */
const roundTripMsMax = 10_000;

/** Writes keys that expire and reads them, until the stage is over. */
export async function runExpiringKeys(stage: ClusterStage): Promise<void> {
  const clients = new ExpiringKeys(stage);
  await Promise.all([clients.runLong(), clients.runShort("a"), clients.runShort("b")]);
}

class ExpiringKeys {
  readonly #stage: ClusterStage;
  #clockErrorMsMax = 0;

  constructor(stage: ClusterStage) {
    this.#stage = stage;
  }

  /** Follows each key until it is gone. */
  async runLong(): Promise<void> {
    const stage = this.#stage;
    const { random, scheduler, notes } = stage;
    for (let count = 0; !stage.isOver; count++) {
      await think(stage, 1 + random.below(stage.kind.thinkMsMax));
      const ttlMs = 500 + random.below(longTtlMsMax);
      const expiring = await this.#put(`expiring/${count}`, ttlMs);
      while (expiring !== undefined && !stage.isOver && notes.isTimeKept) {
        const leftMs = expiring.earliestMs - scheduler.nowMs;
        const pauseMs = 1 + random.below(Math.floor(ttlMs / 2));
        // One read comes right before the key expires.
        await sleep(stage, leftMs > 20 ? Math.min(pauseMs, leftMs - 10) : pauseMs);
        if (await this.#isGone(expiring)) break;
      }
    }
  }

  /** Keeps a key close to its expiry most of the time, so that a jump of the time at any leader change is seen. */
  async runShort(name: string): Promise<void> {
    const stage = this.#stage;
    const { random, scheduler, notes } = stage;
    for (let count = 0; !stage.isOver && notes.isTimeKept; count++) {
      await think(stage, 1 + random.below(stage.kind.thinkMsMax));
      const ttlMs = watchedMs / 2 + random.below(watchedMs);
      const expiring = await this.#put(`expiring/${name}${count}`, ttlMs);
      while (expiring !== undefined && !stage.isOver) {
        const leftMs = expiring.earliestMs - scheduler.nowMs;
        if (leftMs <= 20) break;
        await sleep(stage, Math.min(20 + random.below(readPauseMsMax), leftMs - 15));
        if (await this.#isGone(expiring)) break;
      }
    }
  }

  /** Returns undefined unless the write is acknowledged. */
  async #put(key: string, ttlMs: number): Promise<Expiring | undefined> {
    const stage = this.#stage;
    const member = memberOf(stage);
    if (member === undefined) return undefined;
    const put = { kind: "put", key, value: { ...text("here"), ttlMicros: ttlMs * 1_000 } } as const;
    const earliestMs = stage.scheduler.nowMs + ttlMs;
    const deadline = member.deadline(Math.max(ttlMs, requestMs));
    const outcome = await write(stage, member, (node) => node.database.run(put, deadline));
    if (outcome !== "done") return undefined;
    return { key, earliestMs, latestMs: stage.scheduler.nowMs + ttlMs };
  }

  /** Reads a key on any node, and judges the answer. Returns false if there is none. */
  async #isGone({ key, earliestMs, latestMs }: Expiring): Promise<boolean> {
    const stage = this.#stage;
    const { scheduler, notes } = stage;
    const reader = memberOf(stage);
    if (reader === undefined) return false;
    const lateMs = scheduler.nowMs - latestMs;
    const deadline = reader.deadline(requestMs);
    const read = await ask(stage, reader, (node) => node.database.get(key, deadline));
    const toleranceMs = this.#toleranceMs();
    if (read === undefined || !notes.isTimeKept) return false;
    notes.expiryReadCount++;
    const isGone = read.value === undefined;
    const earlyMs = earliestMs - scheduler.nowMs;
    if (isGone && earlyMs > toleranceMs) {
      notes.wrongs.push(`${reader.name} has lost ${key} ${earlyMs} ms before it expires`);
    }
    if (!isGone && lateMs > lateMsMax) {
      notes.wrongs.push(`${reader.name} shows ${key} ${lateMs} ms after it has expired`);
    }
    return isGone;
  }

  /** Returns how early a key may expire because of the clocks. Their errors outlast the faults that caused them. */
  #toleranceMs(): number {
    let drift = 0;
    for (const { clockErrorMsMax, setting: { rate } } of this.#stage.members()) {
      this.#clockErrorMsMax = Math.max(this.#clockErrorMsMax, clockErrorMsMax);
      drift = Math.max(drift, Math.abs(rate - 1));
    }
    // A key may be written by a clock that is behind, and expire by one that is ahead.
    const errorMs = Math.min(2 * this.#clockErrorMsMax, versionsAheadMsMax);
    return roundingMs + errorMs + drift * roundTripMsMax;
  }
}
