import { deepEqual, equal, throws } from "node:assert/strict";
import { Replica } from "../../../../sharding/shard/replica/replica.ts";
import { ReplicaVersions } from "../../../../sharding/shard/replica/replica_versions.ts";
import { VersionClock } from "../../../../storage/mod.ts";
import { appliedNothing } from "../../../../storage/mvcc/applied_state.ts";
import { SetClock } from "../../../support/sharding/driven_replica.ts";
import { buildEntry, putText } from "../../../support/sharding/entry_building.ts";
import { ModelEngine } from "../../../support/sharding/model_engine.ts";
import * as fc from "../../../support/fast_check.ts";
import { expectedInvariant } from "../../../support/invariants.ts";

function fixture() {
  const clock = new SetClock();
  const engine = { applied: appliedNothing };
  const versions = new ReplicaVersions({ engine, source: new VersionClock(clock), windowEnd: 0 });
  /** Applies an entry whose last version is given. */
  const apply = (base: number, windowEnd: number) => {
    versions.check(base);
    versions.applied(windowEnd);
    const { applied } = engine;
    engine.applied = { ...applied, index: applied.index + 1, term: 1, lastVersion: base };
  };
  return { clock, engine, versions, apply };
}

Deno.test("ReplicaVersions closes nothing by the clock on a follower", () => {
  const { clock, versions, apply } = fixture();
  apply(1_000, 900_000);
  clock.micros += 500_000;
  equal(versions.closed, 1_000);
});

// Guarantee: CON-8
Deno.test("ReplicaVersions has a new leader wait for the window, or for the part that was used", () => {
  const { clock, versions, apply } = fixture();
  const start = clock.micros;
  apply(start, start + 200_000);
  clock.micros += 50_000;
  equal(versions.leadDelayMs(0), 150);
  equal(versions.leadDelayMs(0, start + 60_000), 10);
  equal(versions.leadDelayMs(0, start + 40_000), 0);
  versions.lead(true, start + 40_000);
  equal(versions.closed, clock.micros);
  clock.micros += 1_000;
  const { closed } = versions;
  clock.micros -= 30_000;
  equal(versions.handoverNote(), closed);
});

Deno.test("ReplicaVersions closes nothing above its handover note while the clock runs", () => {
  for (const versionLimit of [Infinity, 2_000]) {
    let micros = 5_000;
    const versions = new ReplicaVersions({
      engine: { applied: appliedNothing },
      source: new VersionClock({ wallMicros: () => micros += 10 }),
      windowEnd: 200_000,
      oldestLocked: () => versionLimit + 1,
    });
    versions.lead(true, 1_000);
    const note = versions.handoverNote() ?? 0;
    versions.lead(false);
    // The successor may commit right above the note.
    versions.check(note + 1);
  }
});

Deno.test("ReplicaVersions draws above a handover note, and waits one window at most for a slow clock", () => {
  const { clock, versions, apply } = fixture();
  const ahead = clock.micros + 60_000_000;
  apply(ahead, ahead + 200_000);
  deepEqual([0, 150, 200].map((ms) => versions.leadDelayMs(ms, ahead + 5_000)), [200, 50, 0]);
  versions.lead(true, ahead + 5_000);
  equal(versions.seal(1).base, ahead + 5_001);
});

Deno.test("ReplicaVersions takes a leader's mark once its entry is applied, and keeps it", () => {
  const { versions, apply } = fixture();
  apply(1_000, 201_000);
  versions.learnClosedVersion(2_000, 2);
  equal(versions.closed, 1_000);
  apply(1_500, 201_500);
  equal(versions.closed, 2_000);
  versions.learnClosedVersion(1_800, 2);
  equal(versions.closed, 2_000);
  throws(() => versions.check(2_000), expectedInvariant(/was closed/));
});

Deno.test("ReplicaVersions takes at once a mark whose entry is applied, whatever else it waits for", () => {
  const { versions, apply } = fixture();
  apply(1_000, 201_000);
  versions.learnClosedVersion(5_000, 9);
  versions.learnClosedVersion(2_000, 1);
  equal(versions.closed, 2_000);
});

Deno.test("ReplicaVersions.discardPendingClosedVersion() lets entries below a mark follow its index", () => {
  const { versions, apply } = fixture();
  apply(1_000, 201_000);
  versions.learnClosedVersion(5_000, 2);
  versions.discardPendingClosedVersion();
  apply(1_500, 201_500);
  equal(versions.closed, 1_500);
});

Deno.test("ReplicaVersions takes nothing back while the locks of transactions cannot be read", () => {
  const horizons = { ...appliedNothing.horizons, userVersion: 400 };
  const engine = { applied: { ...appliedNothing, lastVersion: 1_000, horizons } };
  let oldest = 1;
  const source = new VersionClock(new SetClock());
  const oldestLocked = () => oldest;
  const versions = new ReplicaVersions({ engine, source, windowEnd: 0, oldestLocked });
  equal(versions.closed, 400);
  oldest = 801;
  equal(versions.closed, 800);
  oldest = 1;
  equal(versions.closed, 800);
});

Deno.test("ReplicaVersions refuses a mark beyond all windows: no leader can have given it", () => {
  const { versions, apply } = fixture();
  apply(1_000, 201_000);
  throws(() => versions.learnClosedVersion(201_001, 1), expectedInvariant(/within a window/));
});

Deno.test("ReplicaVersions begins to lead above every window, and closes up to it", () => {
  const { clock, versions, apply } = fixture();
  clock.micros = 1_000;
  apply(900, 201_000);
  versions.lead(true);
  equal(versions.closed, 201_000);
  equal(versions.seal(1).base, 201_001);
});

Deno.test("ReplicaVersions draws nothing where it does not lead", () => {
  const { versions } = fixture();
  throws(() => versions.seal(1), expectedInvariant(/drawn by a leader/));
  versions.lead(true);
  versions.seal(1);
  versions.lead(false);
  throws(() => versions.seal(1), expectedInvariant(/drawn by a leader/));
  throws(() => versions.lead(false), expectedInvariant(/begins to lead, or stops/));
});

Deno.test("ReplicaVersions forgets what it had sealed when it leads no more", () => {
  const { versions, apply } = fixture();
  versions.lead(true);
  const { base, windowEnd } = versions.seal(1);
  versions.lead(false);
  apply(base, windowEnd);
  versions.lead(true);
  equal(versions.closed, windowEnd);
});

Deno.test("ReplicaVersions gives back what it closed until what was applied before is applied again", () => {
  const { engine, versions, apply } = fixture();
  apply(1_000, 201_000);
  const before = engine.applied;
  apply(1_500, 201_500);
  versions.learnClosedVersion(2_000, 2);
  equal(versions.closed, 2_000);
  engine.applied = before;
  versions.restored(201_000, 2);
  equal(versions.closed, 1_000);
  apply(1_500, 201_500);
  equal(versions.closed, 2_000);
});

/** Events in a group of three. */
type Step =
  /** The leader seals an entry. */
  | { readonly do: "seal" }
  /** A majority has the leader's next entry: it is committed. */
  | { readonly do: "commit" }
  /** A member applies up to so many committed entries. */
  | { readonly do: "apply"; readonly member: number; readonly count: number }
  /** A member reads at what is closed there. */
  | { readonly do: "read"; readonly member: number }
  /** A member hears the mark of whoever believes to lead. */
  | { readonly do: "mark"; readonly from: number; readonly to: number }
  /** A member takes over; what the leader before had sealed and not committed is lost, or some of it. */
  | { readonly do: "lead"; readonly member: number; readonly keptCount: number }
  /** A member hears that it leads no more. */
  | { readonly do: "depose"; readonly member: number }
  | { readonly do: "clock"; readonly member: number; readonly micros: number }
  | { readonly do: "restart"; readonly member: number };

interface Entry {
  readonly payload: Uint8Array;
  readonly term: number;
  readonly isNoop: boolean;
}

class Peer {
  readonly clock = new SetClock();
  readonly engine = new ModelEngine();
  replica = this.#open();
  isLeading = false;
  closed = 0;

  #open(): Replica {
    const versions = new VersionClock(this.clock);
    return new Replica({ engine: this.engine, versions, retentionMs: 0 });
  }

  restart(): void {
    this.engine.loseHolds();
    this.replica = this.#open();
    this.isLeading = false;
    // A reader of the process before may have seen more, with another leader's help.
    this.closed = 0;
  }
}

/** Three replicas over one log, whose leaders change: as much of Raft as versions need. */
class ThreeReplicas {
  readonly peers = [new Peer(), new Peer(), new Peer()];
  /** Committed, in order. */
  readonly log: Entry[] = [];
  /** Sealed by the leader of the last term, and not committed. */
  sealed: Entry[] = [];
  #term = 0;
  #leader = -1;
  /** The highest version at which anybody has read, and after how many entries. */
  read = { version: 0, index: 0 };

  run(step: Step): void {
    switch (step.do) {
      case "seal":
        return this.#seal();
      case "commit": {
        const next = this.sealed.shift();
        if (next !== undefined) this.log.push(next);
        return;
      }
      case "apply":
        return this.apply(step.member, step.count);
      case "read":
        return this.#read(step.member);
      case "mark": {
        const { replica } = this.peers[step.from];
        if (step.from !== step.to) {
          this.peers[step.to].replica.learnClosedVersion(
            replica.closedVersion,
            replica.appliedIndex,
          );
        }
        return;
      }
      case "lead":
        return this.#lead(step.member, step.keptCount);
      case "depose":
        if (step.member !== this.#leader) this.#follow(step.member);
        return;
      case "clock":
        this.peers[step.member].clock.micros = Math.max(
          1,
          this.peers[step.member].clock.micros + step.micros,
        );
        return;
      case "restart":
        if (step.member === this.#leader) {
          this.#leader = -1;
          this.sealed = [];
        }
        this.peers[step.member].restart();
    }
  }

  /** Applies what is committed. */
  apply(member: number, count: number): void {
    const { replica } = this.peers[member];
    // Whoever hears of another leader's entries hears of that leader first.
    if (member !== this.#leader && replica.appliedIndex < this.log.length) this.#follow(member);
    for (let left = count; left > 0 && replica.appliedIndex < this.log.length; left--) {
      const index = replica.appliedIndex + 1;
      const { payload, term, isNoop } = this.log[index - 1];
      if (isNoop) {
        replica.skip({ index, term });
        continue;
      }
      const before = replica.lastVersion;
      // The entry may not lie at or below what anybody has read with all before it applied.
      replica.apply({ index, term, payload: payload.slice() });
      if (replica.lastVersion <= before) throw new Error("Versions rise");
      if (index > this.read.index && replica.lastVersion <= this.read.version) {
        throw new Error(
          `${replica.lastVersion} commits below ${this.read.version}, which was read`,
        );
      }
    }
  }

  #seal(): void {
    if (this.#leader < 0) return;
    const { replica } = this.peers[this.#leader];
    const payload = buildEntry({ base: 0 }, [{ command: putText("key", "value") }]);
    replica.sealHeader(payload, 0, 1);
    this.sealed.push({ payload, term: this.#term, isNoop: false });
  }

  #read(member: number): void {
    const peer = this.peers[member];
    const { closedVersion, appliedIndex } = peer.replica;
    if (closedVersion < peer.closed) throw new Error("What is closed never falls");
    peer.closed = closedVersion;
    if (closedVersion > this.read.version) {
      this.read = { version: closedVersion, index: appliedIndex };
    }
  }

  #lead(member: number, keptCount: number): void {
    if (member === this.#leader) return;
    // The old leader goes on believing that it leads, until it is deposed. It commits nothing more.
    this.#leader = member;
    this.#term++;
    this.#follow(member);
    this.log.push(...this.sealed.splice(0, keptCount));
    this.sealed = [];
    this.log.push({ payload: new Uint8Array(0), term: this.#term, isNoop: true });
    this.apply(member, Infinity);
    this.peers[member].replica.lead(true);
    this.peers[member].isLeading = true;
  }

  #follow(member: number): void {
    const peer = this.peers[member];
    if (peer.isLeading) peer.replica.lead(false);
    peer.isLeading = false;
  }
}

const member = fc.nat(2);
const steps: fc.Arbitrary<Step> = fc.oneof(
  { weight: 5, arbitrary: fc.record({ do: fc.constant("seal" as const) }) },
  { weight: 5, arbitrary: fc.record({ do: fc.constant("commit" as const) }) },
  {
    weight: 5,
    arbitrary: fc.record({
      do: fc.constant("apply" as const),
      member,
      count: fc.integer({ min: 1, max: 4 }),
    }),
  },
  { weight: 5, arbitrary: fc.record({ do: fc.constant("read" as const), member }) },
  {
    weight: 3,
    arbitrary: fc.record({ do: fc.constant("mark" as const), from: member, to: member }),
  },
  {
    weight: 2,
    arbitrary: fc.record({ do: fc.constant("lead" as const), member, keptCount: fc.nat(3) }),
  },
  { weight: 1, arbitrary: fc.record({ do: fc.constant("depose" as const), member }) },
  {
    weight: 3,
    arbitrary: fc.record({
      do: fc.constant("clock" as const),
      member,
      micros: fc.integer({ min: -400_000, max: 400_000 }),
    }),
  },
  { weight: 1, arbitrary: fc.record({ do: fc.constant("restart" as const), member }) },
);

Deno.test("Whoever leads, versions rise, and nothing commits at or below what anybody has read", async () => {
  await fc.assert(
    fc.property(fc.array(steps, { maxLength: 120, size: "max" }), (run) => {
      const three = new ThreeReplicas();
      three.run({ do: "lead", member: 0, keptCount: 0 });
      for (const step of run) three.run(step);
      // Then everything is applied everywhere, and all hold the same.
      for (const at of [0, 1, 2]) three.apply(at, Infinity);
      const [first, ...others] = three.peers.map(({ engine }) => ({
        applied: engine.applied,
        dump: engine.dump(),
      }));
      for (const other of others) deepEqual(other, first);
    }),
    { numRuns: 400 },
  );
});
