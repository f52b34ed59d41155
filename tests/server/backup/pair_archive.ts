/**
 * An archive of a cluster whose transactions each write a pair of keys, and what must be seen of it.
 *
 * @module
 */
import { deepEqual, equal } from "node:assert/strict";
import type { Standby } from "../../../server/backup/standby/standby.ts";
import type { AdminOutcome } from "../../../sharding/cluster/state/member.ts";
import type { NodeConfig } from "../../../server/node/node_config.ts";
import { ShardError } from "../../../sharding/shard/model/errors.ts";
import { type ObjectStore, putTimelineRecord, type RetentionRule } from "../../../storage/mod.ts";
import { ByteWriter, latin1Decode } from "../../../storage/env/mod.ts";
import { decodeValue, encodeHead } from "../../../sharding/shard/model/value.ts";
import type { SegmentWrite } from "../../../storage/archive/log_segment.ts";
import { wallStartMicros } from "../../sim/time/sim_clock.ts";
import { folder, newestOf, TestArchive, write } from "../../storage/archive/archive_fixture.ts";
import { foundersOf, SimMember, simWorld } from "../../sharding/cluster/sim_members.ts";

/** The URL under which nodes know it. */
export const url = "file:///backup";

const pairCount = 7;
const second = 1_000_000;

/** The keys `a0 … a6` and `b0 … b6`, always written two by two, and an archive of them. */
export class PairArchive {
  readonly archive = new TestArchive();
  readonly writes: SegmentWrite[] = [];
  /** The archive has everything up to it. */
  position = wallStartMicros - 400 * second;
  #count = 0;

  /** Begins with a full backup. */
  static async begun(): Promise<PairArchive> {
    const pairs = new PairArchive();
    const past = { name: folder.slice(0, -1), beganAt: 1, clusterId: "ab", reason: "new" };
    await putTimelineRecord(pairs.archive.store, { ...past, answersPromotions: true });
    pairs.commit(20);
    await pairs.backup();
    return pairs;
  }

  get store(): ObjectStore {
    return this.archive.store;
  }

  /** Runs some transactions, a second apart: every fifth one deletes its pair. */
  commit(count: number): void {
    for (let left = count; left > 0; left--) {
      const number = this.#count++;
      const version = this.position += second;
      const pair = number * 3 % pairCount;
      // Some live for a few seconds only.
      const expiry = number % 4 === 3 ? version + 6 * second : undefined;
      const text = number % 5 === 4 ? undefined : envelope(String(number), expiry);
      this.writes.push(write(`ka${pair}`, version, text), write(`kb${pair}`, version, text));
    }
  }

  /** Makes a full backup, without what was deleted. */
  async backup(): Promise<void> {
    const { position: to } = this;
    const living = newestOf(this.writes, 0, to).filter(({ kind }) => kind === 1);
    await this.archive.backup({ from: 0, to }, [{ level: 1, writes: living }]);
  }

  /** Runs some transactions, and archives them in one piece of the log. */
  async log(count: number, rules: readonly RetentionRule[] = []): Promise<void> {
    const from = this.position;
    this.commit(count);
    const { position: to } = this;
    const written = this.writes.filter(({ version }) => version > from && version <= to);
    await this.archive.log(from, to, written, rules);
  }

  /** Returns what the keys hold at a version: `a0=12`. @param seenAt The version of the reader, if it is later. */
  at(version: number, seenAt = version): string[] {
    return newestOf(this.writes, 0, version).filter(({ kind }) => kind === 1)
      .map(({ key, value }) => ({ key: key.slice(1), ...decodeValue(value, version) }))
      .filter(({ expiresAt = Infinity }) => expiresAt > seenAt)
      .map(({ key, bytes }) => `${key}=${new TextDecoder().decode(bytes)}`);
  }

  /** Returns how a node opens it. */
  get opening(): Pick<NodeConfig, "openArchive"> {
    return { openArchive: () => Promise.resolve({ store: this.store }) };
  }
}

/** Returns a value as it stands in the tree, one character a byte. */
function envelope(text: string, expiry: number | undefined): string {
  const out = new ByteWriter();
  encodeHead(out, { contentType: "text/plain", expiry });
  out.latin1(text);
  return latin1Decode(out.view(), 0, out.length);
}

/** Returns all keys of a node and their version; undefined while it cannot be read. */
export async function seen(
  member: SimMember,
): Promise<{ readonly keys: string[]; readonly version: number } | undefined> {
  const { node: { database }, scheduler, soon } = member;
  try {
    const { entries, version } = await scheduler.until(
      database.scan({}, { ...soon, limit: 1_000 }),
    );
    const keys = entries.map(({ key, bytes }) => `${key}=${new TextDecoder().decode(bytes)}`);
    return { keys, version };
  } catch (error) {
    if (error instanceof ShardError && error.code === "standby") return undefined;
    throw error;
  }
}

/** Reads until a node shows the archive as of its end. All that it shows before must have been true. */
export async function follows(member: SimMember, pairs: PairArchive): Promise<void> {
  const { scheduler, clock } = member;
  for (let count = 0; count < 5_000; count++) {
    const found = await seen(member);
    if (found !== undefined) deepEqual(found.keys, pairs.at(found.version));
    if (found?.version === pairs.position) return;
    await scheduler.until(clock.sleep(7));
  }
  throw new Error("The node does not get to the end of the archive");
}

/** Returns the part of a node in following. */
export function standbyOf({ node: { standby } }: SimMember): Standby {
  if (standby === undefined) throw new Error("A node with data has a part in it");
  return standby;
}

/** Opens a cluster of three nodes and three shards. */
export async function openThree(
  pairs: PairArchive,
  follow?: { url: string; delayMs: number },
  world = simWorld(),
) {
  const names = ["a", "b", "c"];
  const given = {
    founders: foundersOf(names),
    shardCount: 3,
    // An import must fit in a segment.
    segmentSizeBytes: 1_048_576,
    standby: { ...pairs.opening, follow },
  };
  const open = (name: string) => SimMember.open(world, name, undefined, given);
  return await world.scheduler.until(Promise.all(names.map(open)));
}

/** Waits until a node sees that its cluster is on its own. */
export async function ended(member: SimMember): Promise<string | undefined> {
  const { end } = await member.scheduler.until(standbyOf(member).ended(() => {}));
  return end;
}

/** Tells whether a node has applied the request for a promotion, and no refusal since. */
export function isEnding({ node }: SimMember): boolean {
  const last = node.cluster.events({ limit: 1_000 }).toSorted((left, right) =>
    left.sequence - right.sequence
  )
    .findLast(({ reason }) => reason.startsWith("promotion was"));
  return last?.reason.startsWith("promotion was requested") === true;
}

/** Fails unless an order was carried out. */
export function done(outcome: AdminOutcome): void {
  equal(outcome.isDone, true, JSON.stringify(outcome));
}

/** Checks that a cluster of its own has the data of the archive at a version. */
export async function has(member: SimMember, pairs: PairArchive, version: number): Promise<void> {
  const found = await seen(member);
  deepEqual(found?.keys, pairs.at(version, found?.version));
}
