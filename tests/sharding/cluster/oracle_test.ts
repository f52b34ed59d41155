import { deepEqual, equal, ok, rejects } from "node:assert/strict";
import { ConsensusError } from "../../../consensus/mod.ts";
import { Oracle } from "../../../sharding/cluster/oracle.ts";
import { givenWindowMicros } from "../../../sharding/shard/replica/given_versions.ts";
import { CallFixture, type CallingNode } from "../shard/rpc/call_fixture.ts";

/** The windows that the meta group has committed, and the oracles of three nodes over it. */
class Members {
  windowEnd = 0;
  windowCount = 0;
  term = 1;
  /** Commits of windows wait for it. */
  committing: Promise<void> = Promise.resolve();
  /** Quorum rounds wait for it. */
  confirming: Promise<void> = Promise.resolve();
  readonly leased = new Set<number>([1, 2, 3]);
  readonly fixture: CallFixture;
  readonly oracles: Oracle[];
  newestVersion = 0;
  commitSyncMs = 0;
  /** How far each node's time has jumped ahead of the clock; absent if it has not. */
  readonly jumpsMicros = new Map<number, number>();
  /** The handover note of the previous term. */
  inheritedNote: number | undefined;
  readonly #noteSources = new Map<number, (term: number) => number | undefined>();

  constructor(fixture: CallFixture) {
    this.fixture = fixture;
    this.oracles = fixture.nodes.map((node) => this.#open(node));
  }

  #open(node: CallingNode): Oracle {
    const { clock } = this.fixture;
    const time = {
      wallMicros: () => clock.wallMicros() + (this.jumpsMicros.get(node.nodeId) ?? 0),
      reached: (micros: number) =>
        void this.jumpsMicros.set(node.nodeId, micros - clock.wallMicros()),
    };
    const oracle = new Oracle({ clock, time, newestVersion: () => this.newestVersion });
    const group = Object.assign(node.group(2), {
      holdsLease: () => this.leased.has(node.nodeId),
      confirmRead: () => this.confirming,
      endorse: () => ({ nodeId: node.nodeId, term: this.term }),
      useHandoverSource: (source: (term: number) => number | undefined) =>
        void this.#noteSources.set(node.nodeId, source),
    });
    Object.defineProperty(group, "inheritedNote", { get: () => this.inheritedNote });
    Object.defineProperty(group, "commitSyncMs", { get: () => this.commitSyncMs });
    Object.defineProperty(group, "term", { get: () => this.term });
    oracle.start({
      group: group as typeof group & { readonly term: number },
      calls: node.calls,
      windowEnd: () => this.windowEnd,
      commitWindow: async (end) => {
        await this.committing;
        this.windowCount++;
        this.windowEnd = Math.max(this.windowEnd, end);
      },
    });
    return oracle;
  }

  lead(nodeId: number): void {
    this.term++;
    this.inheritedNote = undefined;
    this.fixture.lead(nodeId, 2);
  }

  /** Changes the leader, and returns the handover note, which is not delivered yet. */
  transfer(from: number, to: number): number | undefined {
    const note = this.#noteSources.get(from)?.(this.term);
    this.lead(to);
    return note;
  }

  async [Symbol.asyncDispose]() {
    for (const oracle of this.oracles) oracle.stop();
    await this.fixture[Symbol.asyncDispose]();
  }
}

const open = async () => new Members(await CallFixture.open());

// Guarantee: CON-6
Deno.test("Oracle gives versions that rise over all nodes and leaders", async () => {
  await using members = await open();
  const drawn: number[] = [];
  for (let turn = 0; turn < 30; turn++) {
    if (turn % 10 === 5) members.lead(1 + turn % 3);
    const count = 1 + turn % 4;
    const base = await members.oracles[turn % 3].draw(count);
    ok(base > (drawn.at(-1) ?? 0), `${base} follows ${drawn.at(-1)}`);
    drawn.push(base + count - 1);
    equal(members.oracles[turn % 3].known, base + count - 1);
  }
});

Deno.test("Oracle reserves only a few versions while they are ahead of the time", async () => {
  await using members = await open();
  const above = members.fixture.clock.wallMicros() + 60_000_000;
  const base = await members.oracles[0].draw(1, { above });
  ok(base > above);
  ok(members.windowEnd - base < givenWindowMicros / 10, `${members.windowEnd - base} µs`);
});

// Guarantee: CON-8
Deno.test("Oracle gives no version ahead of the time, though its leader changes within a window", async () => {
  await using members = await open();
  const { clock } = members.fixture;
  for (let turn = 0; turn < 20; turn++) {
    members.lead(1 + turn % 3);
    const aheadMicros = await members.oracles[turn % 3].draw(1) - clock.wallMicros();
    ok(aheadMicros <= 1, `${aheadMicros} µs after ${turn} changes`);
    ok(members.windowEnd - clock.wallMicros() <= givenWindowMicros + 1);
    await clock.sleep(20);
  }
});

Deno.test("Oracle moves the time of each node that learns of a version far ahead", async () => {
  await using members = await open();
  const { clock } = members.fixture;
  await members.oracles[1].draw(1, { above: clock.wallMicros() + givenWindowMicros / 2 });
  equal(members.jumpsMicros.size, 0);
  const version = await members.oracles[1].draw(1, { above: clock.wallMicros() + 60_000_000 });
  deepEqual([...members.jumpsMicros.keys()], [1, 2]);
  members.oracles[2].heard(version);
  equal(members.jumpsMicros.get(3), version - givenWindowMicros - clock.wallMicros());
});

Deno.test("Oracle does not move the time when it inherits windows that slow disks have extended", async () => {
  await using members = await open();
  const { clock } = members.fixture;
  members.commitSyncMs = 2_000;
  for (let turn = 0; turn < 6; turn++) {
    members.lead(1 + turn % 3);
    await members.oracles[turn % 3].draw(1_000, { deadlineMs: clock.monotonicMs() + 20_000 });
    await clock.sleep(1_000);
    ok(members.windowEnd - clock.wallMicros() > 5_000_000);
  }
  equal(members.jumpsMicros.size, 0);
});

Deno.test("Oracle stops waiting for the window when the handover note arrives", async () => {
  await using members = await open();
  const { clock } = members.fixture;
  const last = await members.oracles[0].draw(5) + 4;
  const note = members.transfer(1, 2);
  equal(note, last);
  let base: number | undefined;
  const drawing = Promise.resolve(members.oracles[1].draw(1)).then((given) => base = given);
  await clock.sleep(50);
  equal(base, undefined);
  members.inheritedNote = note;
  const next = await drawing;
  ok(last < next && next < last + 100_000, `${next - last} µs later`);
});

Deno.test("Oracle that still waits passes on the window of its predecessor, and not its own", async () => {
  await using members = await open();
  const { clock } = members.fixture;
  await members.oracles[0].draw(1);
  const { windowEnd } = members;
  members.lead(2);
  const drawing = members.oracles[1].draw(1);
  await clock.sleep(350);
  ok(members.windowEnd > windowEnd);
  members.inheritedNote = members.transfer(2, 3);
  equal(members.inheritedNote, windowEnd);
  ok(await drawing > windowEnd);
});

Deno.test("Oracle gives no version above the window that is committed", async () => {
  await using members = await open();
  const { promise, resolve } = Promise.withResolvers<void>();
  members.committing = promise;
  const [oracle] = members.oracles;
  let base: number | undefined;
  const drawing = Promise.resolve(oracle.draw(1)).then((given) => base = given);
  await members.fixture.clock.sleep(50);
  equal(base, undefined);
  resolve();
  await drawing;
  ok((base ?? 0) <= members.windowEnd);
  equal(typeof oracle.draw(1), "number", "from now on it asks nobody");
});

Deno.test("Oracle begins above all windows and trees of before, though its clock is behind", async () => {
  await using members = await open();
  members.windowEnd = 9_000_000_000_000_000;
  ok(await members.oracles[1].draw(1) > 9_000_000_000_000_000);
  members.newestVersion = 9_005_000_000_000_000;
  members.lead(3);
  ok(await members.oracles[1].draw(1) > 9_005_000_000_000_000);
});

Deno.test("Oracle without a lease gives nothing before a quorum has confirmed it", async () => {
  await using members = await open();
  await members.oracles[0].draw(1);
  members.leased.clear();
  const refused = Promise.withResolvers<void>();
  members.confirming = refused.promise;
  refused.promise.catch(() => {});
  const deadlineMs = members.fixture.clock.monotonicMs() + 100;
  const drawing = Promise.resolve(members.oracles[0].draw(1, { deadlineMs }));
  const failed = rejects(drawing, { code: "no_leader" });
  refused.reject(new ConsensusError("not_leader", "Cannot read: another leads"));
  await failed;
});

Deno.test("Oracle leaves it to the group whether an endorsement of its term is a quorum", async () => {
  await using members = await open();
  await members.oracles[0].draw(1);
  members.leased.clear();
  const confirmed = Promise.withResolvers<void>();
  members.confirming = confirmed.promise;
  let base: number | undefined;
  const drawing = Promise.resolve(members.oracles[1].draw(1)).then((given) => base = given);
  await members.fixture.clock.sleep(50);
  equal(base, undefined);
  confirmed.resolve();
  ok(await drawing > 0);
});

Deno.test("Oracle asks once for all who come in one turn, and once for those who come meanwhile", async () => {
  await using members = await open();
  const [, second] = members.oracles;
  const first = [second.draw(2), second.draw(3)];
  // The question leaves.
  await undefined;
  const bases = await Promise.all([...first, second.draw(4), second.draw(1)]);
  equal(second.counts.askedCount, 2);
  deepEqual([bases[1] - bases[0], bases[3] - bases[2]], [2, 4]);
  ok(bases[1] + 3 <= bases[2], "no versions twice");
});

Deno.test("Oracle pipelines a bounded number of requests, and serves them in the order of their arrival", async () => {
  await using members = await open();
  const { clock } = members.fixture;
  const [, second] = members.oracles;
  await second.draw(1);
  members.leased.clear();
  const confirmed = Promise.withResolvers<void>();
  members.confirming = confirmed.promise;
  const drawings: (number | Promise<number>)[] = [];
  for (let turn = 0; turn < 70; turn++) {
    drawings.push(second.draw(1));
    await clock.sleep(10);
  }
  equal(second.counts.askedCount, 1 + 64);
  // A later request that needs no quorum must not get lower versions for that.
  members.leased.add(1);
  const overtaking = await members.oracles[0].draw(1);
  confirmed.resolve();
  const bases = await Promise.all(drawings);
  deepEqual(bases, bases.toSorted((left, right) => left - right));
  ok(bases[63] < overtaking && overtaking < bases[64]);
});

Deno.test("Oracle renews its window in time although each commit takes a long round trip", async () => {
  await using members = await open();
  const { clock } = members.fixture;
  const [oracle] = members.oracles;
  Object.defineProperty(members, "committing", { get: () => clock.sleep(200) });
  for (let turn = 0; turn < 200; turn++) {
    const base = oracle.draw(1);
    if (turn >= 100) equal(typeof base, "number");
    await base;
    await clock.sleep(20);
  }
});

Deno.test("Oracle keeps a window while versions are asked for, and lets the meta group sleep then", async () => {
  await using members = await open();
  const { clock } = members.fixture;
  const [oracle] = members.oracles;
  await oracle.draw(1);
  for (let turn = 0; turn < 10; turn++) {
    await clock.sleep(500);
    equal(typeof oracle.draw(1), "number");
  }
  await clock.sleep(3_000);
  const { windowCount } = members;
  await clock.sleep(60_000);
  deepEqual(members.windowCount, windowCount);
});
