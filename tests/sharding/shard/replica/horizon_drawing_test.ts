import { deepEqual, equal, rejects, throws } from "node:assert/strict";
import { HorizonDrawing } from "../../../../sharding/shard/replica/horizon_drawing.ts";
import { VersionClock } from "../../../../storage/mod.ts";
import type { DiskImage } from "../../../sim/disk/disk_image.ts";
import { foundersOf, SimMember, type SimWorld, simWorld } from "../../cluster/sim_members.ts";
import { DrivenReplica, SetClock } from "../../../support/sharding/driven_replica.ts";
import { buildEntry, putText } from "../../../support/sharding/entry_building.ts";
import { fewOf } from "../../../support/share.ts";

function driven(options: { readonly isFollower?: boolean } = {}): DrivenReplica {
  return new DrivenReplica(new SetClock(), undefined, options);
}

/** Writes once more, a microsecond later. */
function write(replica: DrivenReplica): Uint8Array {
  replica.clock.micros++;
  const payload = replica.seal(putText("key", "value"));
  replica.apply(payload.slice());
  return payload;
}

Deno.test("HorizonDrawing draws no watermark past what another member holds", () => {
  const leader = driven();
  write(leader);
  const held = leader.replica.lastVersion;
  write(leader);
  leader.replica.onFollowerPayloads(held);
  for (let count = 0; count < 5; count++) write(leader);
  equal(leader.replica.watermark <= held, true);
  leader.replica.onFollowerPayloads(Infinity);
  write(leader);
  equal(leader.replica.watermark > held, true);
});

Deno.test("HorizonDrawing leaves followers a second to tell what they hold", () => {
  const leader = driven();
  const rule = { kind: "versions", versionCount: 1 } as const;
  leader.run({ kind: "retention", prefix: "k", rule });
  leader.replica.onFollowerPayloads(0);
  write(leader);
  const held = leader.replica.lastVersion;
  const horizons = () => {
    write(leader);
    const [drawn] = leader.replica.drawRuleHorizons();
    return [leader.replica.watermark > held, drawn?.version > held];
  };
  leader.clock.micros += 999_000;
  deepEqual(horizons(), [false, false]);
  leader.clock.micros += 1_000_000;
  deepEqual(horizons(), [true, true]);
});

Deno.test("HorizonDrawing leaves readers of several shards a second to hold their version", () => {
  const { engine, clock, replica } = driven();
  const versions = Object.assign(new VersionClock(clock), { isShared: true });
  const drawing = new HorizonDrawing({ engine, versions, retentionMicros: 0 });
  replica.apply({
    index: 1,
    term: 1,
    payload: buildEntry({ base: clock.micros }, [{ command: putText("key", "x") }]),
  });
  clock.micros += 999_000;
  equal(drawing.wantedWatermark(clock.micros) < replica.lastVersion, true);
  clock.micros += 2_000;
  equal(drawing.wantedWatermark(clock.micros), replica.lastVersion);
});

Deno.test("HorizonDrawing draws no horizon past what an archive lacks, of rules neither", () => {
  const archived = { version: Infinity, archives: [] };
  const leader = new DrivenReplica(new SetClock(), undefined, { archived });
  leader.run({ kind: "retention", prefix: "k", rule: { kind: "duration", retentionMicros: 0 } });
  write(leader);
  const position = leader.replica.lastVersion;
  archived.version = position;
  const largest = () => {
    for (let count = 0; count < 3; count++) write(leader);
    const drawn = leader.replica.drawRuleHorizons().map(({ version }) => version);
    return Math.max(leader.replica.watermark, ...drawn);
  };
  equal(largest(), position);
  archived.version = Infinity;
  equal(largest() > position, true);
});

Deno.test("HorizonDrawing draws no rule past what another member holds", () => {
  const leader = driven();
  const rule = { kind: "duration", retentionMicros: 0 } as const;
  leader.run({ kind: "retention", prefix: "k", rule });
  write(leader);
  const held = leader.replica.lastVersion;
  leader.replica.onFollowerPayloads(held);
  for (let count = 0; count < 3; count++) write(leader);
  const drawn = leader.replica.drawRuleHorizons();
  deepEqual(drawn.filter(({ version }) => version > held), []);
});

Deno.test("A watermark that was drawn above what is held elsewhere stays where it is", () => {
  const leader = driven();
  for (let count = 0; count < 3; count++) write(leader);
  const { watermark } = leader.replica;
  leader.replica.onFollowerPayloads(1);
  write(leader);
  equal(leader.replica.watermark >= watermark, true);
});

Deno.test("HorizonDrawing.reset() forgets what a leader drew and nobody applied", () => {
  const leader = driven();
  for (let count = 0; count < 3; count++) write(leader);
  const { userVersion } = leader.engine.applied.horizons;
  leader.clock.micros += 1_000;
  leader.seal(putText("key", "lost"));
  equal(leader.replica.watermark > userVersion, true);
  leader.replica.lead(false);
  equal(leader.replica.watermark, userVersion);
});

Deno.test("A follower tells what it holds, and ends a hold that another leader's horizon passes", () => {
  const leader = driven();
  const follower = driven({ isFollower: true });
  follower.apply(write(leader));
  equal(follower.replica.heartbeatPayload(), 0);
  let endedCount = 0;
  const held = follower.replica.hold(
    { kind: "read", owner: "test" },
    { onEnded: () => endedCount++ },
  );
  equal(follower.replica.heartbeatPayload(), held.version);
  while (leader.replica.watermark <= held.version) {
    equal(held.isEnded, follower.engine.applied.horizons.userVersion > held.version);
    follower.apply(write(leader));
  }
  equal(held.isEnded, true);
  equal(endedCount, 1);
  equal(follower.replica.heartbeatPayload(), 0);
  throws(
    () => follower.replica.hold({ kind: "read", owner: "test" }, { version: held.version }),
    { code: "version_vacuumed" },
  );
});

Deno.test("A follower ends whatever holds keys whose rule another leader has moved on, and nothing else", () => {
  const leader = new DrivenReplica(new SetClock(), undefined, { retentionMs: 10_000 });
  const follower = driven({ isFollower: true });
  const apply = (payload: Uint8Array) => {
    leader.apply(payload.slice());
    follower.apply(payload);
  };
  const rule = { kind: "duration", retentionMicros: 0 } as const;
  apply(leader.seal({ kind: "retention", prefix: "a", rule }));
  apply(leader.seal(putText("a1", "1")));
  const version = follower.replica.lastVersion;
  const isEnded = [
    { range: { start: "a", end: "b" } },
    { range: { start: "a", end: "b" }, readsChanges: true },
    {},
    { range: { start: "b", end: "c" }, readsChanges: true },
  ].map((options) =>
    follower.replica.hold({ kind: "read", owner: "test" }, { version, ...options })
  )
    .map((held) => () => held.isEnded);
  apply(leader.seal(putText("a1", "2")));
  apply(leader.seal({ kind: "advance", horizons: leader.replica.drawRuleHorizons() }));
  deepEqual(isEnded.map((ask) => ask()), [true, true, true, false]);
});

const retentionMs = 10_000;
const founders = foundersOf(["a", "b", "c"]);

// Whole clusters whose leaders change, well beyond the retention.

/** Three members, of which the first leads, and the versions that are held on one of them. */
class HeldCluster {
  readonly world: SimWorld = simWorld();
  readonly members: Record<string, SimMember> = {};
  #writeCount = 0;

  static async open(): Promise<HeldCluster> {
    const cluster = new HeldCluster();
    const { scheduler } = cluster.world;
    await scheduler.until(Promise.all(founders.map(({ name }) => cluster.start(name))));
    const { a } = cluster.members;
    const rule = { kind: "versions", versionCount: 1 } as const;
    await scheduler.until(
      a.node.database.run({ kind: "retention", prefix: "ruled", rule }, a.soon),
    );
    await cluster.write("a", 1);
    await cluster.transfer("a");
    return cluster;
  }

  async start(name: string, image?: DiskImage): Promise<void> {
    this.members[name] = await SimMember.open(this.world, name, image, { founders, retentionMs });
  }

  /** Stops a node as an operator does, and starts it again. */
  async restart(name: string): Promise<void> {
    const { scheduler } = this.world;
    await scheduler.until(this.members[name].node.close());
    await scheduler.until(this.start(name, this.members[name].kill()));
  }

  async transfer(to: string): Promise<void> {
    const { members, world: { scheduler } } = this;
    for (let count = 0; !members[to].node.cluster.isDataLeader; count++) {
      if (count > 50) throw new Error(`${to} does not lead`);
      await members[to].run({ kind: "transfer", to }).catch(() => {});
      await scheduler.run(200);
    }
  }

  /** Writes through a member for some seconds. */
  async write(name: string, seconds: number): Promise<void> {
    for (let count = 0; count < 10 * seconds; count++) {
      const text = `${++this.#writeCount}`;
      await this.members[name].put("key", text);
      await this.members[name].put("ruled", text);
      await this.world.scheduler.run(100);
    }
  }

  /** Takes everything that holds a version, and returns a check that all of it is still there. */
  async hold(name: string, { isCutOff = false } = {}): Promise<() => Promise<void>> {
    const member = this.members[name];
    const { node: { database }, scheduler } = member;
    const text = await this.members[name].text("key");
    const held = database.hold({ kind: "export", owner: "test" });
    // Only the rule keeps its version, and that for no time.
    const range = { start: "ruled", end: "rulee" };
    const ruled = database.hold({ kind: "cursor", owner: "test" }, { range });
    await this.write(name, 1);
    const openWatch = () =>
      database.watch({ range: {}, withPrevious: false, owner: "test", from: held.version });
    let watch = openWatch();
    const kinds = database.holders().map(({ kind }) => kind).sort();
    deepEqual(kinds, ["cursor", "export", "retention", "rule", "watch"]);
    return async () => {
      equal(held.isEnded, false, "the snapshot is held");
      equal(ruled.isEnded, false, "the cursor is held");
      const { value } = await scheduler.until(
        database.get("key", { ...member.soon, snapshot: held }),
      );
      equal(new TextDecoder().decode(value?.bytes), text);
      if (isCutOff) {
        // An isolated node ends its watches. The client resumes from the same version.
        await rejects(async () => await scheduler.until(watch.next()), { code: "no_leader" });
        watch = openWatch();
      }
      const batch = await scheduler.until(watch.next());
      equal(batch?.kind, "events", "the watch goes on from where it was");
      if (batch?.kind === "events") equal(batch.events[0].key, "key");
      watch.close();
      held.release();
      ruled.release();
    };
  }

  [Symbol.dispose](): void {
    for (const member of Object.values(this.members)) member.kill();
  }
}

const changes: Record<string, (cluster: HeldCluster) => Promise<void>> = {
  "no change of leader": () => Promise.resolve(),
  "a transfer": (cluster) => cluster.transfer("b"),
  "two transfers right after each other": async (cluster) => {
    await cluster.transfer("b");
    await cluster.transfer("a");
  },
  "a kill of the leader": async (cluster) => {
    const image = cluster.members.a.kill();
    await cluster.write("b", 2);
    await cluster.world.scheduler.until(cluster.start("a", image));
  },
  "a rolling restart of the others": async (cluster) => {
    for (const name of ["a", "b"]) {
      await cluster.restart(name);
      await cluster.write(name, 1);
    }
  },
  "a change of leader while it is cut off": async (cluster) => {
    cluster.world.hub.isolate("c");
    await cluster.transfer("b");
    await cluster.write("b", 30);
    cluster.world.hub.heal();
  },
  "a sleep of the group": (cluster) => cluster.world.scheduler.run(120_000),
};

for (const [what, change] of fewOf(2, Object.entries(changes))) {
  Deno.test(`What a follower holds beyond the retention survives ${what}`, async () => {
    using cluster = await HeldCluster.open();
    const check = await cluster.hold("c", { isCutOff: what.endsWith("cut off") });
    await cluster.write("a", 2 * retentionMs / 1_000);
    await change(cluster);
    await cluster.write("b", 2);
    await check();
  });
}

Deno.test("What a leader holds beyond the retention survives when it follows another", async () => {
  using cluster = await HeldCluster.open();
  const check = await cluster.hold("a");
  await cluster.write("a", 2 * retentionMs / 1_000);
  await cluster.transfer("b");
  await cluster.write("b", 2);
  await cluster.transfer("c");
  await cluster.write("c", 2);
  await check();
});

Deno.test("What is held while the group sleeps is kept when somebody writes again", async () => {
  using cluster = await HeldCluster.open();
  const { members: { a, c }, world: { scheduler, hub } } = cluster;
  // Until VACUUM has nothing left to do, which would wake the group.
  await scheduler.run(3 * retentionMs);
  const held = c.node.database.hold({ kind: "export", owner: "test" });
  await scheduler.run(3 * retentionMs);
  // Nothing that the follower says arrives before these are applied.
  hub.isolate("c");
  for (let count = 0; count < 5; count++) await a.put("key", `after ${count}`);
  hub.heal();
  await scheduler.run(1_000);
  equal(held.isEnded, false);
});

Deno.test("A member that is gone holds old versions for a minute, whoever leads", async () => {
  using cluster = await HeldCluster.open();
  const { database } = cluster.members.c.node;
  const held = database.hold({ kind: "export", owner: "test" });
  await cluster.write("a", 2 * retentionMs / 1_000);
  cluster.world.hub.isolate("c");
  await cluster.transfer("b");
  const oldestVersion = () => cluster.members.b.node.database.retention().oldestVersion;
  await cluster.write("b", 50);
  equal(oldestVersion() <= held.version, true);
  await cluster.write("b", 15);
  equal(oldestVersion() > held.version, true);
  cluster.world.hub.heal();
  await cluster.write("b", 5);
  equal(held.isEnded, true);
});
