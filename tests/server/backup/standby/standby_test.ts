import { deepEqual, equal, match, rejects } from "node:assert/strict";
import { ArchiveError, putTimelineRecord, versionMax } from "../../../../storage/mod.ts";
import { SeededRandom } from "../../../../storage/env/mod.ts";
import { FaultyStore } from "../../../support/faulty_store.ts";
import { numbersTo, withShare } from "../../../support/share.ts";
import type { DiskImage } from "../../../sim/disk/disk_image.ts";
import { SimClock, wallStartMicros } from "../../../sim/time/sim_clock.ts";
import { SimDisk } from "../../../sim/disk/sim_disk.ts";
import { dataDirectory } from "../../../sim/node/single_node.ts";
import { foundersOf, SimMember, simWorld } from "../../../sharding/cluster/sim_members.ts";
import { putText } from "../../../support/sharding/entry_building.ts";
import { target, TestStore } from "../archive_fixture.ts";
import { folder, HandArchive } from "../hand_archive.ts";
import {
  done,
  ended,
  follows,
  has,
  isEnding,
  openThree,
  PairArchive,
  seen,
  standbyOf,
  url,
} from "../pair_archive.ts";

// Guarantee: BAK-6
Deno.test("Standby shows whole transactions only, on all nodes, and is promoted once", async () => {
  const pairs = await PairArchive.begun();
  await pairs.log(3);
  const members = await openThree(pairs, { url, delayMs: 0 });
  const [first, second] = members;
  await follows(first, pairs);
  for (let round = 0; round < 4; round++) {
    await pairs.log(4);
    for (const member of members) await follows(member, pairs);
  }
  const { node: { database }, scheduler, soon } = second;
  await rejects(scheduler.until(database.run(putText("x", "1"), soon)), { code: "standby" });
  // What was archived last comes along.
  await pairs.log(2);
  for (const member of [first, second]) {
    done(await scheduler.until(standbyOf(member).promote(member.soon)));
  }
  for (const member of members) await ended(member);
  await has(second, pairs, pairs.position);
  done(await scheduler.until(standbyOf(first).promote(first.soon)));
  await second.put("x", "1");
  equal(await first.text("x"), "1");
  deepEqual(database.abandoned?.after, pairs.position);
  equal(standbyOf(second).here?.position, pairs.position);
  for (const member of members) deepEqual(member.fatal, []);
});

Deno.test("Standby.follow() restores an empty cluster to a moment, and lets it go", async () => {
  const pairs = await PairArchive.begun();
  await pairs.log(9);
  const until = pairs.position - 4_000_000;
  const [member, other] = await openThree(pairs);
  const { scheduler } = member;
  const request = { from: url, until };
  done(await scheduler.until(standbyOf(member).follow(request, member.soon)));
  equal(await ended(other), "the cluster no longer follows an archive");
  await has(other, pairs, until);
  await other.put("x", "1");
  // It has keys now.
  const again = await scheduler.until(standbyOf(member).follow(request, member.soon));
  equal(again.isDone || again.code, "not_empty");
});

Deno.test("Standby.follow() refuses what the archive does not have, and a cluster with keys", async () => {
  const pairs = await PairArchive.begun();
  const [member] = await openThree(pairs);
  const { scheduler } = member;
  const code = async (until: number) => {
    const request = { from: url, until };
    const outcome = await scheduler.until(standbyOf(member).follow(request, member.soon));
    return outcome.isDone || outcome.code;
  };
  equal(await code(1), "not_covered");
  equal(await code(pairs.position + 1), "not_covered");
  await member.put("x", "1");
  equal(await code(versionMax), "not_empty");
  equal(standbyOf(member).reason, undefined);
});

Deno.test("Standby has nothing archived while it follows, and a past of its own once promoted", async () => {
  const pairs = await PairArchive.begun();
  const { scheduler, ...world } = simWorld();
  const store = new TestStore();
  const flags = { keepMs: 1e9, keepFullCount: 1 };
  const member = await scheduler.until(SimMember.open({ scheduler, ...world }, "a", undefined, {
    shardCount: 3,
    archives: [{ target, store, everyMs: 1_000, backlogBytesMax: 2 ** 30, flags }],
    standby: { ...pairs.opening, follow: { url, delayMs: 0 } },
  }));
  const { node: { archives }, clock } = member;
  await follows(member, pairs);
  await scheduler.until(clock.sleep(5_000));
  deepEqual(archives.states(), []);
  done(await scheduler.until(standbyOf(member).promote(member.soon)));
  await ended(member);
  while (archives.states().length === 0) await scheduler.until(clock.sleep(100));
  await member.put("x", "1");
  const [{ past }] = archives.states();
  const { version } = await scheduler.until(member.node.database.get("x", member.soon));
  while ((await store.segments(past)).every(({ to }) => to < version)) {
    await scheduler.until(clock.sleep(100));
  }
  deepEqual(await store.writes(past), [`x@${version}`]);
});

Deno.test("Standby.follow() begins far above an archive whose clocks were ahead: its log went on", async () => {
  const pairs = await PairArchive.begun();
  await pairs.log(9_000);
  const [member] = await openThree(pairs);
  const request = { from: url, until: pairs.position - 4_000_000 };
  done(await member.scheduler.until(standbyOf(member).follow(request, member.soon)));
  await ended(member);
  const { abandoned } = member.node.database;
  equal(abandoned?.after, request.until);
  equal(abandoned.before, pairs.position + 60_000_000);
});

Deno.test("Standby says that a restore gets no further, and goes on once it can", async () => {
  const pairs = await PairArchive.begun();
  await pairs.log(9);
  const [member] = await openThree(pairs);
  const { scheduler, clock } = member;
  const { store } = pairs;
  const get = store.get.bind(store);
  store.get = (name) => name.includes("/log/") ? Promise.resolve(undefined) : get(name);
  const request = { from: url, until: pairs.position };
  done(await scheduler.until(standbyOf(member).follow(request, member.soon)));
  await scheduler.until(clock.sleep(5_000));
  const view = await scheduler.until(standbyOf(member).view(member.soon));
  match(view?.waiting ?? "", /no longer continues/);
  store.get = get;
  await ended(member);
  equal(member.node.database.abandoned?.after, pairs.position);
});

Deno.test("A node that has not heard of the promotion shows no old data", async () => {
  const pairs = await PairArchive.begun();
  const { hub, ...others } = simWorld();
  const [first, , last] = await openThree(pairs, { url, delayMs: 0 }, { hub, ...others });
  const { scheduler } = last;
  await follows(last, pairs);
  // It may lead: then the others have to elect another one.
  hub.isolate("c");
  done(await scheduler.until(standbyOf(first).promote(first.soon)));
  await ended(first);
  await first.put("a0", "new");
  const { database } = last.node;
  const old = database.get("a0", { ...last.soon, freshness: { kind: "eventual" } });
  equal((await scheduler.until(old)).version, pairs.position);
  await rejects(last.text("a0"), { code: "no_leader" });
  hub.heal();
  equal(await last.text("a0"), "new");
});

/** Lets nodes die and the store fail while the archive grows, and judges every read. */
async function weather(seed: number): Promise<void> {
  const random = new SeededRandom(seed);
  const pairs = await PairArchive.begun();
  const world = simWorld();
  const { scheduler } = world;
  const clock = new SimClock(scheduler);
  const store = new FaultyStore(pairs.store, { random: random.fork("store"), clock });
  const names = ["a", "b", "c"];
  const given = {
    founders: foundersOf(names),
    shardCount: 1 + random.below(3),
    memtableSizeBytesMax: random.below(2) === 0 ? 2_048 : undefined,
    standby: {
      openArchive: () => Promise.resolve({ store }),
      follow: { url, delayMs: random.below(3) === 0 ? 30_000 : 0 },
    },
  };
  const open = (name: string, image?: DiskImage) => SimMember.open(world, name, image, given);
  const members = await scheduler.until(Promise.all(names.map((name) => open(name))));
  const look = async () => {
    for (const member of members) {
      const found = await seen(member);
      if (found !== undefined) deepEqual(found.keys, pairs.at(found.version));
    }
  };
  for (let count = 0; count < 40; count++) {
    const luck = random.below(10);
    if (luck < 5) await pairs.log(1 + random.below(6));
    else if (luck === 5) await pairs.backup();
    else if (luck === 6) {
      // It is never archived.
      pairs.commit(1 + random.below(9));
      await pairs.backup();
    } else if (luck === 7) {
      const place = random.below(names.length);
      const image = members[place].kill();
      await scheduler.until(clock.sleep(random.below(3_000)));
      members[place] = await scheduler.until(open(names[place], image));
    }
    await scheduler.until(clock.sleep(random.below(4_000)));
    await look();
  }
  store.calm();
  await pairs.log(1);
  const [member] = members;
  while (standbyOf(member).here?.position === 0) await scheduler.until(clock.sleep(100));
  const force = given.standby.follow.delayMs > 0;
  const deadlineMs = member.clock.monotonicMs() + 60_000;
  done(await scheduler.until(standbyOf(member).promote({ deadlineMs, force })));
  for (const one of members) await ended(one);
  const kept = member.node.database.abandoned?.after ?? 0;
  if (given.standby.follow.delayMs === 0) equal(kept, pairs.position);
  for (const one of members) {
    await has(one, pairs, kept);
    deepEqual(one.fatal, []);
  }
  await member.put("x", "1");
}

Deno.test(
  "Standby shows nothing but the truth, whatever nodes and store do",
  withShare(1, async (share) => {
    for (const seed of share.of(numbersTo(1_000))) await weather(seed);
  }),
);

Deno.test("Standby takes the last writes along though its archive fails for a moment", async () => {
  const pairs = await PairArchive.begun();
  const [member] = await openThree(pairs, { url, delayMs: 0 });
  await follows(member, pairs);
  done(await member.scheduler.until(standbyOf(member).pause(member.soon)));
  await pairs.log(3);
  const { store } = pairs;
  const get = store.get.bind(store);
  store.get = (name) => {
    if (!name.includes("/log/") || !isEnding(member)) return get(name);
    store.get = get;
    return Promise.reject(new ArchiveError("store_unavailable", "Away"));
  };
  done(await member.scheduler.until(standbyOf(member).promote({ ...member.soon, to: "latest" })));
  await ended(member);
  equal(member.node.database.abandoned?.after, pairs.position);
});

Deno.test("Standby is promoted by force after about a minute though its archive is silent", async () => {
  const pairs = await PairArchive.begun();
  const [member] = await openThree(pairs, { url, delayMs: 0 });
  const { scheduler, clock } = member;
  await follows(member, pairs);
  pairs.store.list = () => new Promise(() => {});
  await scheduler.until(clock.sleep(40_000));
  const startMs = scheduler.nowMs;
  done(await scheduler.until(standbyOf(member).promote({ ...member.soon, force: true })));
  await ended(member);
  equal(scheduler.nowMs - startMs < 90_000, true, `${scheduler.nowMs - startMs}`);
  equal(member.node.database.abandoned?.after, pairs.position);
});

Deno.test("Standby removes the pieces that its node had when it lost its power", async () => {
  const disk = new SimDisk();
  disk.createDirectory(`${dataDirectory}/standby`);
  disk.open(`${dataDirectory}/standby/000001.sst`, "create").close();
  const world = simWorld();
  const member = await world.scheduler.until(SimMember.open(world, "a", disk.image));
  await world.scheduler.run(10);
  equal(member.disk.exists(`${dataDirectory}/standby`), false);
  member.kill();
});

Deno.test("Standby.follow() does not choose between unrelated timelines", async () => {
  const pairs = await PairArchive.begun();
  const [empty, name] = [new HandArchive(), "20261224T000000-00000002"];
  for (const to of [pairs.position, pairs.position + 1]) {
    await empty.full([], to, { past: `${name}/` });
  }
  for (const { name } of await empty.store.list("")) {
    await pairs.store.put(name, await empty.store.get(name) ?? new Uint8Array());
  }
  await putTimelineRecord(pairs.store, { name, beganAt: 2, clusterId: "other", reason: "new" });
  const [member] = await openThree(pairs);
  for (const until of [versionMax, pairs.position, undefined]) {
    const outcome = await member.scheduler.until(
      standbyOf(member).follow({ from: url, until }, member.soon),
    );
    match(outcome.isDone ? "" : outcome.reason, /\S+-0+1 or \S+-0+2\b/);
  }
});

Deno.test("Standby.follow() takes the timeline that succeeds another, but not a clone beside it", async () => {
  const [old, newer] = [folder.slice(0, -1), "20261224T000000-00000002"];
  const start = wallStartMicros - 1_000_000;
  const cases = [
    { oldEnd: 5, expected: newer },
    { oldEnd: 15, expected: "not_covered" },
    { oldEnd: 15, until: versionMax, expected: "not_covered" },
    { oldEnd: 25, expected: "not_covered" },
    { oldEnd: 15, past: old, expected: old },
  ];
  for (const { oldEnd, until, past, expected } of cases) {
    const archive = new HandArchive();
    const { store } = archive;
    for (const [name, from, to] of [[old, 1, oldEnd], [newer, 10, 20]] as const) {
      await putTimelineRecord(store, {
        name,
        beganAt: start + from,
        clusterId: "c",
        reason: "new",
      });
      await archive.full([], start + from, { past: `${name}/` });
      await archive.log([], start + from, start + to, `${name}/`);
    }
    const world = simWorld();
    const standby = { openArchive: () => Promise.resolve({ store, past }) };
    const member = await world.scheduler.until(
      SimMember.open(world, "a", undefined, { founders: foundersOf(["a"]), standby }),
    );
    const outcome = await world.scheduler.until(
      standbyOf(member).follow({ from: url, until }, member.soon),
    );
    equal(outcome.isDone ? standbyOf(member).here?.past : outcome.code, expected);
  }
});
