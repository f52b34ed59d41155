/**
 * A primary with any number of archives and running standbys. The standbys pause at different times, and some stop,
 * while the primary takes backups and expires them. Some archives are unreachable for a while.
 *
 * No log that a paused standby needs may be deleted, and no archive may get a gap. In the end, every archive and
 * every standby must have the primary's data.
 *
 * @module
 */
import { deepEqual, ok } from "node:assert/strict";
import { standbyPositions } from "../../../storage/archive/standby_positions.ts";
import type { ArchiveTarget } from "../../../server/backup/archiving/archive_context.ts";
import { expireTimelines, openScratch, verifyArchive } from "../../../storage/mod.ts";
import { MemoryHub } from "../../consensus/memory_transport.ts";
import { TestStore } from "../../server/backup/archive_fixture.ts";
import { done, standbyOf } from "../../server/backup/pair_archive.ts";
import {
  foundersOf,
  SimMember,
  type SimWorld,
  simWorld,
} from "../../sharding/cluster/sim_members.ts";
import { restoredState } from "../../support/restored_state.ts";
import { MemoryDisk } from "../../support/storage/memory_disk.ts";
import type { DiskImage } from "../disk/disk_image.ts";
import { SimClock } from "../time/sim_clock.ts";
import { SortedStore } from "../week/sorted_store.ts";
import type { Draws } from "./draws.ts";

type Archive = ArchiveTarget & { readonly store: TestStore };

interface Standby {
  readonly archive: Archive;
  readonly pauseRound: number;
  member: SimMember;
  pausedAt?: number;
  /** Set while it is down. */
  image?: DiskImage;
}

const roundCount = 4;

export async function simulateStandbys(draws: Draws): Promise<void> {
  const world = { ...simWorld(), startCount: draws.seed };
  const { scheduler } = world;
  const archives = draws.list("archives", (at): Archive => ({
    target: `s3://backup${at}`,
    store: new TestStore(new SortedStore()),
    everyMs: 1_000,
    backlogBytesMax: 2 ** 30,
    flags: { keepMs: 1_000, keepFullCount: 1 },
  }));
  const primary = await start(world, { archives, retentionMs: 1, shardCount: draws.one(1, 2) });
  const { node, clock } = primary;
  const statusOf = ({ target }: Archive) => node.archives.status(target);
  const logOf = (archive: Archive) =>
    scheduler.until(archive.store.segments(`${statusOf(archive)?.state.past}`));
  await until(world, () => archives.every((archive) => statusOf(archive)?.isProtected));
  const standbys: Standby[] = [];
  for (const archive of archives) {
    const rounds = draws.some("standbys of an archive", [0, 2, 3]).sort();
    // Few seeds of the gate have several standbys, so the two orders alternate.
    if ((draws.seed + archives.indexOf(archive)) % 2 === 0) rounds.reverse();
    const members = await Array.fromAsync(rounds, () => follow(world, { archive }));
    // The archive lists them by ID, which is random.
    const idOf = ({ node }: SimMember): string => node.cluster.identity.clusterId;
    members.sort((left, right) => idOf(left) < idOf(right) ? -1 : 1);
    standbys.push(...members.map((member, at) => ({ archive, member, pauseRound: rounds[at] })));
  }
  await until(world, () => standbys.every((standby) => positionOf(standby) > 0));

  const data = new Map<string, string>();
  for (let round = 0; round < roundCount; round++) {
    for (const standby of standbys.filter(({ pauseRound }) => pauseRound === round)) {
      await pause(world, standby);
      if (draws.one(true, false)) standby.image = standby.member.kill();
    }
    const unreachable = draws.some("unreachable archives", archives);
    for (const { store } of unreachable) store.isAway = true;
    const writes: string[] = [];
    for (const key of ["hot", "hot", `k${round}`]) {
      data.set(key, `${round}.${writes.length}`);
      await primary.put(key, `${data.get(key)}`);
      const { value } = await scheduler.until(node.database.get(key, primary.soon));
      writes.push(`${key}@${value?.version}`);
      await scheduler.run(1_100);
    }
    await scheduler.until(node.vacuum());
    for (const { store } of unreachable) store.isAway = false;
    for (const archive of archives) {
      const { target, store } = archive;
      const version = await scheduler.until(node.archives.archived(target, primary.soon));
      const timeline = `${statusOf(archive)?.state.past}`;
      const archived = await store.writes(timeline);
      deepEqual(writes.filter((write) => !archived.includes(write)), [], `${target} lacks writes`);
      const before = await logOf(archive);
      await scheduler.until(node.archives.run(target, "full"));
      await expire(primary, archive);
      const after = await logOf(archive);
      const deleted = before.filter((old) =>
        !after.some(({ from, to }) => from <= old.from && old.to <= to)
      );
      draws.reach("log expires", deleted.length > 0);
      for (const { pausedAt = Infinity } of standbys.filter((one) => one.archive === archive)) {
        ok(
          deleted.every(({ to }) => to <= pausedAt),
          "Expiry has deleted log that a standby needs",
        );
      }
      const registered = (await standbyPositions(store)).filter(({ isHeld }) => isHeld);
      const positions = registered.map(({ position }) => position);
      draws.reach("an earlier standby is behind", positions[0] < positions[positions.length - 1]);
      draws.reach("a later standby is behind", positions[0] > positions[positions.length - 1]);
      const to = Math.max(version, ...after.map(({ to }) => to));
      const { values } = await scheduler.until(
        restoredState({ store, clock, folder: `${timeline}/` }, to),
      );
      deepEqual(
        new Map([...values].map(([key, { bytes }]) => [key, new TextDecoder().decode(bytes)])),
        data,
      );
    }
  }

  for (const standby of standbys) {
    if (standby.image !== undefined) standby.member = await follow(world, standby);
    done(await scheduler.until(standbyOf(standby.member).resume(standby.member.soon)));
    const end = Math.max(...(await logOf(standby.archive)).map(({ to }) => to));
    await until(world, () => positionOf(standby) >= end);
  }
  for (const member of [primary, ...standbys.map(({ member }) => member)]) {
    for (const [key, text] of data) deepEqual(await member.text(key), text);
    deepEqual(member.fatal, []);
    member.kill();
  }
}

/** Starts a cluster of one node. */
function start(
  world: SimWorld,
  { image, ...options }: Parameters<typeof SimMember.open>[3] & { readonly image?: DiskImage },
): Promise<SimMember> {
  const { scheduler } = world;
  const own = {
    scheduler,
    hub: new MemoryHub(new SimClock(scheduler)),
    startCount: world.startCount++,
  };
  return scheduler.until(
    SimMember.open(own, "a", image, {
      ...options,
      founders: foundersOf(["a"]),
      segmentSizeBytes: 262_144,
    }),
  );
}

function follow(
  world: SimWorld,
  { archive: { store, target }, image }: Pick<Standby, "archive" | "image">,
): Promise<SimMember> {
  const openArchive = () => Promise.resolve({ store });
  return start(world, { image, standby: { openArchive, follow: { url: target, delayMs: 0 } } });
}

/** Pauses a standby, and waits until it has registered that. */
async function pause(world: SimWorld, standby: Standby): Promise<void> {
  const { member, archive } = standby;
  const { clusterId } = member.node.cluster.identity;
  done(await world.scheduler.until(standbyOf(member).pause(member.soon)));
  await until(
    world,
    async () =>
      (await standbyPositions(archive.store)).some((one) =>
        one.clusterId === clusterId && one.isHeld
      ),
  );
  standby.pausedAt = positionOf(standby);
}

/** Verifies and expires as an operator does, which saves the minute until the archiver would. */
async function expire({ scheduler, clock }: SimMember, { store }: Archive): Promise<void> {
  const scratch = openScratch({ disk: new MemoryDisk(), directory: "/scratch" });
  const { problems, gaps } = await scheduler.until(verifyArchive({ store, clock, scratch }));
  deepEqual([...problems, ...gaps], []);
  await scheduler.until(expireTimelines({ store, clock, keepMs: 1_000, keepFullCount: 1 }));
}

function positionOf({ member }: Standby): number {
  return standbyOf(member).here?.position ?? 0;
}

async function until(
  { scheduler }: SimWorld,
  isReached: () => boolean | Promise<boolean>,
): Promise<void> {
  for (const endMs = scheduler.nowMs + 180_000; !await isReached(); await scheduler.run(250)) {
    ok(scheduler.nowMs < endMs, `Timed out: ${isReached}`);
  }
}
