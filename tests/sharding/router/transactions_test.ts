import { deepEqual, equal, ok, rejects } from "node:assert/strict";
import { ConsensusError } from "../../../consensus/mod.ts";
import { Transactions } from "../../../sharding/router/transactions.ts";
import {
  decodeCommand,
  encodeCommand,
  type StepCommand,
} from "../../../sharding/shard/commands/command.ts";
import { rangeDeletionPart } from "../../../sharding/shard/commands/part.ts";
import type { Reshard } from "../../../sharding/shard/commands/reshard.ts";
import type { AppliedResult } from "../../../sharding/shard/model/command_result.ts";
import type { Offer } from "../../../sharding/shard/replica/leader.ts";
import { readIndexKind } from "../../../sharding/shard/replica/leader_reads.ts";
import { stampedKey, treeKeyOf } from "../../../sharding/shard/model/key_codec.ts";
import { ShardMap } from "../../../sharding/shard/model/shard_map.ts";
import { decodeValue } from "../../../sharding/shard/model/value.ts";
import { ByteWriter, SeededRandom, silentLogger } from "../../../storage/env/mod.ts";
import { DrivenReplica, SetClock } from "../../support/sharding/driven_replica.ts";
import { buildEntry, identity, transaction } from "../../support/sharding/entry_building.ts";
import { text } from "../resharding/resharded_cluster.ts";
import { CallFixture } from "../shard/rpc/call_fixture.ts";
import { commit, eventsThrough, unplacedCluster, watchAt } from "./placed_cluster.ts";

const map = new ShardMap(2, { kind: "whole" });
const keyIn = (shard: number) =>
  "abcdefgh".split("").find((key) => map.shardOf(key) === shard) ?? "";
const [own, other] = [keyIn(0), keyIn(1)];

/** Two shards that node 1 leads, and the transactions of three nodes over them. */
class World {
  readonly time = new SetClock();
  readonly shards = [0, 1].map(() =>
    new DrivenReplica(this.time, undefined, { retentionMs: 60_000 })
  );
  /** Steps that fail, by kind; `late` ones are applied nevertheless. */
  readonly failing = new Map<string, { readonly error: Error; readonly isLate: boolean }>();
  readonly steps: string[] = [];
  /** Steps that a full disk lets pass. */
  readonly freeing: string[] = [];
  /** Tells for each prepare whether it waits for keys that others hold. */
  readonly waits: boolean[] = [];
  /** Set while the others are slow to confirm a leader. */
  confirming: Promise<void> | undefined;
  /** Set if nobody waits for a step that is held up: its outcome is unknown. */
  isImpatient = false;
  readonly fixture: CallFixture;
  readonly nodes: Transactions[];
  term = 1;
  /** Returns what the steps of a kind wait for. */
  before: (kind: string) => Promise<void> | undefined = () => undefined;

  constructor(fixture: CallFixture) {
    this.fixture = fixture;
    this.nodes = fixture.nodes.map((node, at) => {
      const transactions = new Transactions({
        map,
        calls: node.calls,
        clock: fixture.clock,
        random: new SeededRandom(at + 1),
        logger: silentLogger,
      });
      transactions.use(
        map,
        this.shards.map(({ replica }, shard) => {
          const group = Object.assign(node.group(shard + 2), {
            confirmByQuorum: () => this.confirming ?? Promise.resolve(),
            whenCaughtUp: () => undefined,
          });
          Object.defineProperty(group, "term", { get: () => this.term });
          // Probes of its leader.
          node.calls.handle(readIndexKind, group, () => Promise.resolve({ mark: 0, index: 0 }));
          const run = (offer: Offer) => this.#apply(shard, offer);
          const leader = {
            runStep: run,
            decide: (offer: Pick<Offer, "encode">, { term }: { readonly term: number }) =>
              term === this.term
                ? this.#apply(shard, offer)
                : Promise.reject(new ConsensusError("not_leader", "Another term")),
          };
          return { leader, replica, group: group as typeof group & { readonly term: number } };
        }).map((local) => ({ ...local, local })),
      );
      return transactions;
    });
  }

  #apply(
    shard: number,
    offer: Pick<Offer, "encode" | "isImpatient" | "freesRoom">,
  ): Promise<AppliedResult> {
    const out = new ByteWriter();
    offer.encode(out);
    const bytes = out.copy();
    const { command } = decodeCommand(bytes, 0, bytes.length);
    const { kind } = command;
    if (offer.freesRoom === true) this.freeing.push(kind);
    if (command.kind === "prepare") {
      equal(command.isPatient, offer.isImpatient !== true);
      this.waits.push(command.isPatient);
    }
    const waiting = this.before(kind);
    if (waiting === undefined) return this.#applyNow(shard, bytes, kind);
    const applying = waiting.then(() => this.#applyNow(shard, bytes, kind));
    return this.isImpatient ? Promise.reject(lost(true).error) : applying;
  }

  #applyNow(shard: number, bytes: Uint8Array, kind: string): Promise<AppliedResult> {
    this.steps.push(`${kind} ${shard}`);
    const failure = this.failing.get(kind);
    if (failure?.isLate === false) return Promise.reject(failure.error);
    const driven = this.shards[shard];
    const entry = new ByteWriter();
    entry.reserve(driven.replica.headerSizeBytes);
    entry.u32(bytes.length);
    entry.bytes(bytes);
    const payload = entry.copy();
    this.time.micros += 10;
    driven.replica.sealHeader(payload, 0, 1);
    const [result] = driven.replica.apply({ index: ++driven.index, term: 1, payload });
    return failure === undefined ? Promise.resolve(result) : Promise.reject(failure.error);
  }

  run(key: string, value: string) {
    const out = new ByteWriter();
    const bytes = new TextEncoder().encode(value);
    const command = transaction({
      mutations: [key, key === own ? other : own].map((one) => ({
        op: "set" as const,
        key: one,
        value: { bytes, contentType: "text/plain" },
      })),
    });
    const id = value.charCodeAt(0);
    encodeCommand(out, command, { valueSizeBytesMax: 100, request: identity(id, 0) });
    return this.nodes[0].run(out.copy(), this.fixture.deadline());
  }

  texts(): (string | undefined)[] {
    return [own, other].map((key, shard) => {
      const { store, newestVersion } = this.shards[shard].replica;
      const found = store.get(treeKeyOf(key), newestVersion);
      return found && new TextDecoder().decode(decodeValue(found.bytes, found.version).bytes);
    });
  }

  get lockCount(): number {
    return this.shards.reduce((count, { replica }) => count + replica.locks.size, 0);
  }

  async [Symbol.asyncDispose]() {
    for (const node of this.nodes) await node.stop();
    await this.fixture[Symbol.asyncDispose]();
  }
}

const open = async () => new World(await CallFixture.open());
const lost = (isLate: boolean) => ({
  error: new ConsensusError("outcome_unknown", "The leader was lost"),
  isLate,
});

Deno.test("Transactions gives stamped keys the version of the commit, in every shard", async () => {
  await using world = await open();
  const value = { bytes: new Uint8Array(1), contentType: "text/plain" };
  const out = new ByteWriter();
  const command = transaction({
    mutations: [own, other].map((key) => ({ op: "set_stamped" as const, key, value })),
  });
  encodeCommand(out, command, { valueSizeBytesMax: 100, request: identity(1, 0) });
  const result = await world.nodes[0].run(out.copy(), world.fixture.deadline());
  await world.fixture.clock.sleep(10);
  const version = result.outcome === "committed" ? result.version : 0;
  for (const [shard, key] of [own, other].entries()) {
    const { store, newestVersion } = world.shards[shard].replica;
    const found = store.get(treeKeyOf(stampedKey(key, version)), newestVersion);
    equal(found?.version, version, `shard ${shard}`);
  }
  equal(world.lockCount, 0);
});

Deno.test("Transactions prepares, decides and settles", async () => {
  await using world = await open();
  equal((await world.run(own, "x")).outcome, "committed");
  await world.fixture.clock.sleep(10);
  deepEqual(world.steps, ["prepare 1", "decide 0", "settle 1"]);
  deepEqual([world.texts(), world.lockCount], [["x", "x"], 0]);
  equal(world.nodes[0].counts.committedCount, 1);
});

Deno.test("A lost settle is made up for by the shard, which asks for the outcome", async () => {
  await using world = await open();
  world.failing.set("settle", lost(false));
  equal((await world.run(own, "x")).outcome, "committed");
  await world.fixture.clock.sleep(50);
  equal(world.lockCount, 1);
  world.failing.clear();
  await world.fixture.clock.sleep(1_000);
  deepEqual([world.texts(), world.lockCount], [["x", "x"], 0]);
  ok(world.nodes[0].counts.orphanCount > 0);
});

// Guarantee: CON-2
Deno.test("A decision whose outcome is not known is settled as its record says", async () => {
  for (const isLate of [true, false]) {
    await using world = await open();
    world.failing.set("decide", lost(isLate));
    await rejects(world.run(own, "x"), { code: "outcome_unknown" });
    world.failing.clear();
    await world.fixture.clock.sleep(1_000);
    const wanted = isLate ? "x" : undefined;
    deepEqual([world.texts(), world.lockCount], [[wanted, wanted], 0]);
  }
});

// Guarantee: CON-2
Deno.test("An attempt that a leader began before it was replaced is never committed", async () => {
  await using world = await open();
  world.failing.set("prepare", lost(true));
  const running = world.run(own, "x");
  running.catch(() => {});
  world.term++;
  world.failing.clear();
  await world.fixture.clock.sleep(1_000);
  equal((await running).outcome, "committed");
  deepEqual([world.texts(), world.lockCount], [["x", "x"], 0]);
});

Deno.test("A second attempt locks one shard after the other, home too, and waits for nobody then", async () => {
  for (const [key, first] of [[own, "prepare 1"], [other, "prepare 0"]]) {
    await using world = await open();
    world.failing.set("prepare", lost(true));
    const running = world.run(key, "x");
    await Promise.resolve();
    world.failing.clear();
    equal((await running).outcome, "committed");
    const prepares = world.steps.filter((step) => step.startsWith("prepare"));
    deepEqual(prepares, [first, "prepare 0", "prepare 1"]);
    deepEqual(world.waits, [false, true, true]);
    await world.fixture.clock.sleep(1_000);
    equal(world.lockCount, 0);
  }
});

Deno.test("Transactions waits from the first attempt on if its keys are held", async () => {
  await using world = await open();
  const deciding = Promise.withResolvers<void>();
  world.before = (kind) => kind === "decide" ? deciding.promise : undefined;
  const first = world.run(own, "x");
  await world.fixture.clock.sleep(10);
  // Here nobody waits for locks, so it begins anew until the other one is done.
  const second = world.run(own, "y");
  await world.fixture.clock.sleep(10);
  deciding.resolve();
  deepEqual([(await first).outcome, (await second).outcome], ["committed", "committed"]);
  deepEqual(world.waits.slice(0, 2), [false, true]);
});

Deno.test("An attempt that runs for long keeps its locks", async () => {
  await using world = await open();
  const deciding = Promise.withResolvers<void>();
  world.before = (kind) => kind === "decide" ? deciding.promise : undefined;
  const running = world.run(own, "x");
  await world.fixture.clock.sleep(1_000);
  equal(world.lockCount, 1);
  deciding.resolve();
  equal((await running).outcome, "committed");
  await world.fixture.clock.sleep(10);
  deepEqual([world.texts(), world.lockCount], [["x", "x"], 0]);
});

Deno.test("The outcome of an attempt that is decided while the leader is confirmed is its commit", async () => {
  await using world = await open();
  const confirming = Promise.withResolvers<void>();
  world.confirming = confirming.promise;
  world.failing.set("settle", lost(false));
  // Another attempt to settle it is on its way before it is decided.
  const deciding = Promise.withResolvers<void>();
  world.before = (kind) => kind === "decide" ? deciding.promise : undefined;
  const running = world.run(own, "x");
  await world.fixture.clock.sleep(600);
  deciding.resolve();
  equal((await running).outcome, "committed");
  await world.fixture.clock.sleep(10);
  world.failing.clear();
  confirming.resolve();
  await world.fixture.clock.sleep(1_000);
  deepEqual([world.texts(), world.lockCount], [["x", "x"], 0]);
});

// Guarantee: CON-2
Deno.test("A leader that is replaced while it is confirmed tells no outcome", async () => {
  await using world = await open();
  const confirming = Promise.withResolvers<void>();
  world.confirming = confirming.promise;
  // The decision is in the log. The next leader will commit it.
  const deciding = Promise.withResolvers<void>();
  world.before = (kind) => kind === "decide" ? deciding.promise : undefined;
  world.isImpatient = true;
  await rejects(world.run(own, "x"), { code: "outcome_unknown" });
  await world.fixture.clock.sleep(600);
  world.term++;
  const nextConfirming = Promise.withResolvers<void>();
  world.confirming = nextConfirming.promise;
  confirming.resolve();
  await world.fixture.clock.sleep(100);
  deciding.resolve();
  nextConfirming.resolve();
  await world.fixture.clock.sleep(1_000);
  deepEqual([world.texts(), world.lockCount], [["x", "x"], 0]);
});

Deno.test("A node that does not lead the home shard any more begins no attempt", async () => {
  await using world = await open();
  world.failing.set("prepare", lost(true));
  const running = world.run(own, "x");
  running.catch(() => {});
  // Until it pauses before the second attempt.
  for (let turn = 0; turn < 50; turn++) await Promise.resolve();
  world.failing.clear();
  world.fixture.lead(undefined);
  await rejects(running, { code: "not_leader" });
  deepEqual(world.steps.filter((step) => step.startsWith("prepare")), ["prepare 1"]);
});

Deno.test("A full disk lets all steps of a deletion pass, and those that let keys go", async () => {
  await using world = await open();
  await world.run(own, "x");
  await world.fixture.clock.sleep(10);
  deepEqual(world.freeing.splice(0), ["settle"]);
  const out = new ByteWriter();
  const deletion = { kind: "delete_range", range: {}, keyCountMax: 100 } as const;
  encodeCommand(out, deletion, { valueSizeBytesMax: 100, request: identity(1, 1) });
  const result = await world.nodes[0].run(out.copy(), world.fixture.deadline());
  equal(result.outcome === "committed" && result.deletedCount, 2);
  await world.fixture.clock.sleep(10);
  deepEqual(world.freeing, ["prepare", "decide", "settle"]);
});

Deno.test("A home that has ceded tells the outcome of its own attempts, and of none of its targets", async () => {
  await using world = await open();
  world.failing.set("settle", lost(false));
  equal((await world.run(own, "x")).outcome, "committed");
  const [home, locking] = world.shards;
  const run = (shard: DrivenReplica, command: Reshard | StepCommand) => {
    const payload = buildEntry({ base: 0 }, [{ command }]);
    shard.replica.sealHeader(payload, 0, 1);
    shard.replica.apply({ index: ++shard.index, term: 1, payload });
  };
  run(home, { kind: "reshard", step: "cede", epoch: 1 });
  world.failing.clear();
  await world.fixture.clock.sleep(1_000);
  deepEqual([world.texts(), world.lockCount], [["x", "x"], 0]);
  const out = new ByteWriter();
  encodeCommand(out, { kind: "delete_range", range: {}, keyCountMax: 9 }, { valueSizeBytesMax: 9 });
  const attempt = {
    name: "\0\0\0\x09".padEnd(16, "."),
    requestId: identity(1, 2).id,
    firstKey: own,
  };
  const { bytes: part } = rangeDeletionPart(out.copy().subarray(2));
  run(locking, { kind: "prepare", attempt, isPatient: false, part });
  await world.fixture.clock.sleep(11_000);
  equal(world.lockCount, 1);
  run(home, { kind: "reshard", step: "reclaim", epoch: 2 });
  await world.fixture.clock.sleep(1_000);
  equal(world.lockCount, 0);
});

const expiringCount = 1_200;

/** Opens a cluster in which a key expires every 0.4 ms, and deletes all keys meanwhile. */
async function deleteExpiring() {
  await using cluster = await unplacedCluster();
  const watch = await watchAt(cluster, "a");
  const mutations = Array.from(
    { length: expiringCount },
    (_, at) => ({ op: "set" as const, key: `s/${at}`, value: text("x", 50_000 + at * 400) }),
  );
  const parts = Map.groupBy(mutations, (_, at) => at % 4).values();
  for (const mutations of parts) await commit(cluster, transaction({ mutations }));
  await cluster.run(60);
  const { node: { database }, clock, scheduler } = cluster.member();
  const deletion = { kind: "delete_range", range: {}, keyCountMax: expiringCount } as const;
  const options = { deadlineMs: clock.monotonicMs() + 300 };
  const result = await scheduler.until(database.run(deletion, options));
  await cluster.run(1_000);
  const last = await commit(cluster, { kind: "put", key: "last", value: text("x") });
  const events = await eventsThrough(cluster, watch, last);
  watch.close();
  return { result, ends: events.filter(({ kind }) => kind !== "set") };
}

Deno.test("A deletion of a range commits while its keys expire, and counts those that it has met", async () => {
  const { result, ends } = await deleteExpiring();
  ok(result.outcome === "committed" && result.deletedCount > 0);
  equal(ends.filter(({ kind }) => kind === "delete").length, result.deletedCount);
  equal(ends.length, expiringCount);
  equal(new Set(ends.map(({ key }) => key)).size, expiringCount);
});
