import { deepEqual, equal, ok, rejects } from "node:assert/strict";
import { ConsensusError, type ConsensusErrorCode } from "../../../../consensus/mod.ts";
import { itemKinds, readFrame } from "../../../../consensus/peers/frames.ts";
import {
  decodeCommand,
  encodeCommand,
  footprint,
  type StepCommand,
} from "../../../../sharding/shard/commands/command.ts";
import type { AppliedResult } from "../../../../sharding/shard/model/command_result.ts";
import type {
  Command,
  CommandResult,
  RequestIdentity,
} from "../../../../sharding/shard/api/database.ts";
import { cutTransaction } from "../../../../sharding/shard/commands/part.ts";
import {
  type AcrossShards,
  Leader,
  type Offer,
} from "../../../../sharding/shard/replica/leader.ts";
import { ByteReader, ByteWriter, type Clock } from "../../../../storage/env/mod.ts";
import { StorageError } from "../../../../storage/mod.ts";
import { DrivenReplica, oracleOver, SetClock } from "../../../support/sharding/driven_replica.ts";
import { identity, putText, transaction } from "../../../support/sharding/entry_building.ts";
import { KeyQueue } from "../../../../sharding/shard/replica/key_queue.ts";
import { CallFixture, type CallingNode } from "../rpc/call_fixture.ts";

const permit = { release: () => {} };
const mendable = new StorageError("corruption", "a block is not what was written");

/** A node with a log that remembers requests, over a replica of its own. */
class Member {
  readonly node: CallingNode;
  readonly driven: DrivenReplica;
  readonly leader: Leader;
  readonly log: { rejectionCount: number };
  term = 1;
  /** Readers wait for it, if something is on its way. */
  caughtUp: Promise<void> | undefined;
  /** Keys of the puts that were applied here, in order. */
  readonly applied: string[] = [];
  readonly #remembered = new Map<string, CommandResult>();
  hasLease = true;
  /** Each command meets a lock. */
  isBlocked = false;
  confirmCount = 0;
  /** Called before each command is applied. */
  before: () => void | Promise<void> = () => {};

  constructor(node: CallingNode, callClock: Clock, across?: AcrossShards) {
    this.node = node;
    const clock = new SetClock();
    this.driven = new DrivenReplica(clock, undefined, {
      retentionMs: 60_000,
      oracle: across && oracleOver(clock),
    });
    const group = this.log = Object.assign(node.group(2), {
      rejectionCount: 0,
      propose: (encode: (out: ByteWriter) => void) => this.#propose(encode),
      holdsLease: () => this.hasLease,
      confirmRead: () => Promise.resolve(void this.confirmCount++),
      whenCaughtUp: () => this.caughtUp,
      whenApplied: () => Promise.resolve(),
    });
    Object.defineProperty(group, "term", { get: () => this.term });
    const { replica } = this.driven;
    const met = (error: unknown) => error === mendable;
    this.leader = new Leader({
      group: group as typeof group & { readonly term: number },
      replica,
      calls: node.calls,
      clock: callClock,
      across,
      met,
    });
  }

  async #propose(encode: (out: ByteWriter) => void): Promise<AppliedResult> {
    const out = new ByteWriter();
    encode(out);
    const { command, request } = decodeCommand(out.copy(), 0, out.length);
    await this.before();
    if (this.isBlocked) return { outcome: "blocked" };
    if (command.kind === "advance") return this.driven.run({ kind: "advance", horizons: [] })[0];
    const id = request?.id.toHex();
    const known = id === undefined ? undefined : this.#remembered.get(id);
    if (known !== undefined) return known;
    this.applied.push(command.kind === "put" ? command.key : command.kind);
    const result = committed(this.applied.length);
    if (id !== undefined) this.#remembered.set(id, result);
    return result;
  }
}

function committed(version: number): CommandResult {
  return { outcome: "committed", version, deletedCount: 0, reads: [] };
}

function offerOf(
  command: Command,
  given: Partial<Offer> & { request?: RequestIdentity } = {},
): Offer {
  const { request, ...rest } = given;
  return {
    encode: (out) => encodeCommand(out, command, { valueSizeBytesMax: 100, request }),
    touched: footprint(command),
    probe: () => {},
    isRemembered: request !== undefined,
    ...rest,
  };
}

async function open(across?: AcrossShards) {
  const fixture = await CallFixture.open();
  const members = fixture.nodes.map((node) => new Member(node, fixture.clock, across));
  const put = (
    nodeId: number,
    key: string,
    given: Parameters<typeof offerOf>[1] = {},
    ms?: number,
  ) => members[nodeId - 1].leader.run(offerOf(putText(key, "x"), given), fixture.deadline(ms));
  return { fixture, members, put, [Symbol.asyncDispose]: () => fixture[Symbol.asyncDispose]() };
}

const fails = (code: ConsensusErrorCode) => () => {
  throw new ConsensusError(code, "Cannot propose");
};

Deno.test("Leader.run() proposes a command here, behind its probe, or at the node that leads", async () => {
  await using given = await open();
  const { members: [first, second], put } = given;
  let probeCount = 0;
  const probe = () => void probeCount++;
  deepEqual(await put(1, "a", { probe }), committed(1));
  equal(probeCount, 1);
  deepEqual(await put(2, "b", { probe }), committed(2));
  equal(probeCount, 1, "the leader probes what others send");
  deepEqual(first.applied, ["a", "b"]);
  deepEqual(second.leader.counts, { forwardedCount: 1, servedCount: 0, retriedCount: 0 });
  deepEqual(first.leader.counts, { forwardedCount: 0, servedCount: 1, retriedCount: 0 });
});

Deno.test("Leader.run() sends the commands of a turn as one run_many, and repeats only the one that was dropped", async () => {
  await using given = await open();
  const { fixture, members: [first, second], put } = given;
  const transport = fixture.hub.nodes.get("n2");
  ok(transport !== undefined);
  const send = transport.send.bind(transport);
  const kinds: number[] = [];
  transport.send = (target, frame, lane) => {
    readFrame(frame, ({ kind }) => kinds.push(kind));
    return send(target, frame, lane);
  };
  let count = 0;
  first.before = () => ++count === 2 ? fails("proposal_dropped")() : undefined;
  const results = await Promise.all(["a", "b", "c"].map((key) => put(2, key)));
  deepEqual(results, [committed(1), committed(3), committed(2)]);
  deepEqual(first.applied, ["a", "c", "b"]);
  deepEqual(kinds, [itemKinds.runMany, itemKinds.call]);
  equal(second.leader.counts.retriedCount, 1);
});

for (const isThrottled of [false, true]) {
  Deno.test(`a forwarded write never follows one that the log has rejected (throttled: ${isThrottled})`, async () => {
    for (let tickCount = 0; tickCount < 8; tickCount++) {
      await using given = await open();
      const { members: [first], put, fixture: { clock } } = given;
      if (isThrottled) {
        first.leader.throttle = {
          acquire: () => clock.sleep(1).then(() => permit),
          acquireNow: () => permit,
        };
      }
      let [proposedCount, version] = [0, 0];
      let entry: PromiseWithResolvers<AppliedResult>[] = [];
      const rejectSoon = async () => {
        for (let count = 0; count < tickCount; count++) await Promise.resolve();
        first.log.rejectionCount++;
        for (const { reject } of entry) reject(new ConsensusError("unreachable", "Cut"));
        entry = [];
      };
      Object.assign(first.log, {
        propose: () => {
          const outcome = Promise.withResolvers<AppliedResult>();
          entry.push(outcome);
          clock.setTimer(
            3,
            () => entry.splice(0).forEach(({ resolve }) => resolve(committed(++version))),
          );
          if (++proposedCount === 2) rejectSoon().catch(outcome.reject);
          return outcome.promise;
        },
      });
      const queue = new KeyQueue<Offer>();
      const results = [1, 2, 3].map(() => queue.run((turn) => put(2, "a", { turn })));
      deepEqual(await Promise.all(results), [1, 2, 3].map(committed), `${tickCount} ticks`);
    }
  });
}

Deno.test("Leader.run() carries every result, a request that came with another command too", async () => {
  await using given = await open();
  const { members: [first, second], fixture } = given;
  first.node.group(2).set(true, 1);
  Object.assign(first.node.group(2), {
    propose: () => Promise.resolve({ outcome: "request_mismatch" }),
  });
  const offer = offerOf(putText("a", "x"));
  deepEqual(await second.leader.run(offer, fixture.deadline()), { outcome: "request_mismatch" });
});

Deno.test("Leader.run() offers a command to the next leader once this one is replaced", async () => {
  await using given = await open();
  const { members: [first, second], put, fixture } = given;
  first.before = () => {
    fixture.lead(2);
    fails("not_leader")();
  };
  deepEqual(await put(1, "a"), committed(1));
  deepEqual([first.applied, second.applied], [[], ["a"]]);
});

Deno.test("Leader.run() lets what frees room pass on a full disk, here and from other nodes", async () => {
  await using given = await open();
  const { members: [first, second], put, fixture } = given;
  const group = first.node.group(2);
  const { propose } = group as unknown as { propose(...given: unknown[]): Promise<CommandResult> };
  const isUpkeep: boolean[] = [];
  Object.assign(group, {
    propose: (encode: unknown, options: { isUpkeep?: boolean }) => {
      isUpkeep.push(options.isUpkeep === true);
      return options.isUpkeep
        ? propose(encode, options)
        : Promise.reject(new ConsensusError("disk_full", "Cannot propose: full"));
    },
  });
  await rejects(put(1, "a"), { code: "disk_full" });
  const deletion = { kind: "delete", key: "a" } as const;
  for (const { leader } of [first, second]) {
    const offer = offerOf(deletion, { freesRoom: true });
    equal((await leader.run(offer, fixture.deadline())).outcome, "committed");
  }
  deepEqual(isUpkeep, [false, false, true, false, true]);
  deepEqual(first.applied, ["delete", "delete"]);
});

// A retry or a network that doubles frames must not apply a command twice.
// Guarantee: REQ-1
Deno.test("an answer that is lost leaves the outcome unknown, and the command is not offered again", async () => {
  await using given = await open();
  const { members: [first], put, fixture } = given;
  fixture.hub.cut("n1", "n2", { isOneWay: true });
  await rejects(put(2, "a", {}, 60), { code: "outcome_unknown" });
  fixture.hub.heal();
  await fixture.clock.sleep(30);
  deepEqual(first.applied, ["a"]);
});

// Guarantee: REQ-2
Deno.test("a remembered command whose answer was lost is offered again and applied once", async () => {
  await using given = await open();
  const { members: [first, second], put, fixture } = given;
  first.before = () => {
    first.before = () => {};
    return fixture.reconnect(second.node);
  };
  deepEqual(await put(2, "a", { request: identity(1, 2) }), committed(1));
  deepEqual(first.applied, ["a"]);
  equal(second.leader.counts.retriedCount > 0, true);
});

Deno.test("a frame that the network doubles is applied once", async () => {
  await using given = await open();
  const { members: [first], put, fixture } = given;
  const follower = fixture.hub.nodes.get("n2");
  if (follower === undefined) throw new Error("The second node is there");
  const send = follower.send.bind(follower);
  follower.send = (...frame) => send(...frame) && send(...frame);
  deepEqual(await put(2, "a"), committed(1));
  await fixture.clock.sleep(10);
  deepEqual(first.applied, ["a"]);
});

Deno.test("Leader.run() pipelines the writes of a key into its own log", async () => {
  await using given = await open();
  const { members: [first], put } = given;
  let proposedCount = 0;
  first.before = () => void proposedCount++;
  const queue = new KeyQueue<Offer>();
  const results = [1, 2, 3].map(() => queue.run((turn) => put(1, "a", { turn })));
  equal(proposedCount, 3);
  deepEqual(await Promise.all(results), [1, 2, 3].map(committed));
});

Deno.test("Leader.run() pipelines no write behind one that will be retried", async () => {
  for (const cause of ["refused", "dropped", "blocked"]) {
    await using given = await open();
    const { members: [first], put } = given;
    first.before = () => {
      first.before = () => void (first.isBlocked = false);
      if (cause === "refused") first.log.rejectionCount++;
      if (cause === "blocked") first.isBlocked = true;
      else fails("proposal_dropped")();
    };
    const queue = new KeyQueue<Offer>();
    const one = queue.run((turn) => put(1, "a", { turn }));
    // Only a refusal shows before its promise settles.
    if (cause !== "refused") { for (let count = 0; count < 20; count++) await Promise.resolve(); }
    const two = queue.run((turn) => put(1, "a", { turn }));
    deepEqual(await Promise.all([one, two]), [1, 2].map(committed), cause);
  }
});

Deno.test("Leader.run() holds back a write while the one before it waits for a repair", async () => {
  for (const nodeId of [1, 2]) {
    await using given = await open();
    const { put, fixture } = given;
    const probe = () => {
      throw mendable;
    };
    const queue = new KeyQueue<Offer>();
    const one = queue.run(async (turn) => {
      await rejects(put(1, "a", { turn, probe }), mendable);
      await fixture.clock.sleep(20);
      return await put(1, "a", { turn });
    });
    const two = queue.run((turn) => put(nodeId, "a", { turn }));
    deepEqual(await Promise.all([one, two]), [1, 2].map(committed));
  }
});

Deno.test("Leader proposes nothing that meets damage, and tells others to ask the next leader", async () => {
  await using given = await open();
  const { members: [first, second], fixture } = given;
  const remove = offerOf({ kind: "delete", key: "a" });
  for (
    const [failure, code] of [
      [new StorageError("corruption", "a lone node's block"), "storage_failed"],
      [mendable, "no_leader"],
    ] as const
  ) {
    const { store } = first.driven.replica;
    const get = () => {
      throw failure;
    };
    Object.defineProperty(first.driven.replica, "store", {
      value: Object.assign(Object.create(store), { get }),
      configurable: true,
    });
    await rejects(second.leader.run(remove, fixture.deadline(50)), { code });
  }
  deepEqual(first.applied, []);
  // Here the caller has it mended, and so gets it unchanged.
  const probe = () => {
    throw mendable;
  };
  await rejects(first.leader.run({ ...remove, probe }, fixture.deadline()), mendable);
});

Deno.test("Leader refuses to revert to what lies ahead, once it is sure to lead", async () => {
  await using given = await open();
  const { members: [first, second], fixture } = given;
  first.driven.run(putText("a", "1"));
  first.hasLease = false;
  const toVersion = first.driven.replica.closedVersion + 1_000_000;
  const revert = offerOf({ kind: "revert", key: "a", toVersion });
  await rejects(second.leader.run(revert, fixture.deadline()), { code: "version_to_come" });
  equal(first.confirmCount, 1);
});

Deno.test("LeaderReads.readIndex() tells what is closed, and what has to be applied for it", async () => {
  await using given = await open();
  const { members: [first, second, third], fixture } = given;
  const { driven } = first;
  driven.run(putText("a", "1"));
  const closed = { mark: driven.replica.closedVersion, index: 1 };
  deepEqual(await first.leader.reads.readIndex({ version: 0 }, fixture.deadline()), closed);
  deepEqual(await second.leader.reads.readIndex({ version: 0 }, fixture.deadline()), closed);
  equal(first.confirmCount, 0);
  first.hasLease = false;
  await third.leader.reads.readIndex({ version: 0 }, fixture.deadline());
  equal(first.confirmCount, 1);
  fixture.lead(undefined);
  await rejects(second.leader.reads.readIndex({ version: 0 }, fixture.deadline()), {
    code: "not_leader",
  });
});

Deno.test("LeaderReads.readIndex() has the log reach a version, but none ahead of the clock", async () => {
  await using given = await open();
  const { members: [first, second], fixture } = given;
  const { driven } = first;
  driven.run(putText("a", "1"));
  driven.clock.micros += 5_000_000;
  const version = driven.clock.micros - 10;
  const { mark, index } = await second.leader.reads.readIndex({ version }, fixture.deadline());
  equal(mark >= version, true);
  equal(index, 2);
  const ahead = driven.clock.micros + 9_000_000;
  await rejects(second.leader.reads.readIndex({ version: ahead }, fixture.deadline()), {
    code: "version_to_come",
  });
});

/** A leader of one shard among several, with an entry of its own. */
async function openAmongOthers() {
  const given = await open({ spans: () => false, run: () => Promise.reject(mendable) });
  const { members: [member], fixture } = given;
  const { driven, leader } = member;
  driven.run(putText("first", "x"));
  const name = "one".padEnd(16);
  const step = (command: StepCommand) => {
    driven.replica.apply({ index: ++driven.index, term: 1, payload: driven.seal(command) });
  };
  return {
    ...given,
    member,
    leader,
    driven,
    /** A transaction locks a key. */
    hold(key: string): void {
      const out = new ByteWriter();
      const value = { bytes: new Uint8Array(1), contentType: "" };
      const write = transaction({ mutations: [{ op: "set", key, value }] });
      encodeCommand(out, write, { valueSizeBytesMax: 100 });
      // Behind codec version and head.
      const part = cutTransaction(new ByteReader(out.copy(), 2), () => 0).get(0);
      const attempt = { name, requestId: identity(1, 2).id, firstKey: "home" };
      step({ kind: "prepare", attempt, isPatient: false, part: part?.bytes ?? out.copy() });
    },
    settle: (version: number) => step({ kind: "settle", name, version }),
    /** Asks for a closed version. Tells whether there is an answer yet. */
    ask(version: number) {
      const asked = {
        isAnswered: false,
        answer: leader.reads.readIndex({ version }, fixture.deadline()),
      };
      asked.answer.then(() => asked.isAnswered = true, () => asked.isAnswered = true);
      return asked;
    },
  };
}

// Guarantee: REQ-1
Deno.test("Leader.run() tells on every node that a transaction held the key until the end", async () => {
  await using given = await openAmongOthers();
  given.hold("a");
  for (const nodeId of [1, 2]) {
    await rejects(given.put(nodeId, "a", {}, 200), { code: "contended" });
  }
  equal((await given.put(2, "b", {}, 200)).outcome, "committed");
});

const turn = () => new Promise((resolve) => setTimeout(resolve));

Deno.test("LeaderReads.readIndex() waits for transactions that hold keys, and tells what is closed then", async () => {
  await using given = await openAmongOthers();
  given.hold("a");
  given.driven.run(putText("b", "answered"));
  // The home shard commits, and answers its client.
  const version = ++given.driven.clock.micros;
  const asked = given.ask(0);
  await turn();
  equal(asked.isAnswered, false);
  given.settle(version);
  equal((await asked.answer).mark >= version, true);
});

Deno.test("LeaderReads.readIndex() tells the version at which it reads a key, though another one is held", async () => {
  await using given = await openAmongOthers();
  const { driven, leader, fixture } = given;
  given.hold("a");
  // A list waits for the transaction. Values that expire until its version are gone for gets here.
  const version = ++driven.clock.micros;
  const listed = given.ask(version);
  await turn();
  equal(driven.replica.newestVersion, version);
  const { mark } = await leader.reads.readIndex({ version: 0, keys: ["b"] }, fixture.deadline());
  given.settle(0);
  await listed.answer;
  equal(mark, version);
});

Deno.test("LeaderReads.readIndex() closes a version once all is decided that was on its way", async () => {
  await using given = await openAmongOthers();
  const { promise, resolve } = Promise.withResolvers<void>();
  given.member.caughtUp = promise;
  const version = ++given.driven.clock.micros;
  const asked = given.ask(version);
  await turn();
  equal(asked.isAnswered, false);
  given.hold("a");
  resolve();
  equal((await asked.answer).mark, version);
});

Deno.test("LeaderReads.readIndex() closes nothing if another one has led meanwhile", async () => {
  await using given = await openAmongOthers();
  const { promise, resolve } = Promise.withResolvers<void>();
  given.member.caughtUp = promise;
  const { answer } = given.ask(++given.driven.clock.micros);
  const refused = rejects(answer, { code: "not_leader" });
  await turn();
  given.member.term += 2;
  resolve();
  await refused;
});

Deno.test("LeaderReads.readIndex() closes no version above that of a transaction that holds keys", async () => {
  await using given = await openAmongOthers();
  given.hold("a");
  const version = ++given.driven.clock.micros;
  const asked = given.ask(version);
  await turn();
  equal(asked.isAnswered, false);
  given.settle(0);
  equal((await asked.answer).mark >= version, true);
});

Deno.test("LeaderReads.isClear() is false while a key is written, or held by a transaction", async () => {
  await using given = await openAmongOthers();
  const { leader, member } = given;
  const isClear = () => ["a", "b", undefined].map((key) => leader.reads.isClear(key));
  deepEqual(isClear(), [true, true, false]);
  const { promise, resolve } = Promise.withResolvers<void>();
  member.before = () => promise;
  const writing = given.put(1, "a");
  deepEqual(isClear(), [false, true, false]);
  resolve();
  await writing;
  deepEqual(isClear(), [true, true, false]);
  given.hold("b");
  deepEqual(isClear(), [true, false, false]);
});

Deno.test("Leader.decide() proposes nothing in a later term", async () => {
  await using given = await openAmongOthers();
  const { leader, member, fixture } = given;
  const offer = offerOf(putText("a", "x"));
  await leader.decide(offer, { term: 1, ...fixture.deadline() });
  member.term = 3;
  await rejects(leader.decide(offer, { term: 1, ...fixture.deadline() }), { code: "not_leader" });
  deepEqual(member.applied, ["a"]);
});

Deno.test("Leader.decide() proposes nothing in a later term after it has waited for a full disk", async () => {
  await using given = await openAmongOthers();
  const { leader, member, fixture } = given;
  const offer = offerOf({ kind: "delete", key: "a" }, { freesRoom: true });
  const decide = (termAfter: number) => {
    member.before = fails("disk_full");
    member.driven.replica.admission = () => {
      member.before = () => {};
      member.term = termAfter;
      return Promise.resolve();
    };
    return leader.decide(offer, { term: 1, ...fixture.deadline() });
  };
  await decide(1);
  await rejects(decide(3), { code: "not_leader" });
  deepEqual(member.applied, ["delete"]);
});

Deno.test("Leader pauses before it offers a command again that was blocked by nobody's locks", async () => {
  await using given = await open({ spans: () => false, run: () => Promise.reject(mendable) });
  const { members: [first], put } = given;
  first.isBlocked = true;
  // Without a pause this never gets its turn.
  setTimeout(() => first.isBlocked = false);
  deepEqual(await put(1, "a"), committed(1));
});

Deno.test("Leader.runStep() does not wait for a leader that was replaced, and does not repeat the step", async () => {
  await using given = await open();
  const { members: [first, second], fixture } = given;
  let count = 0;
  first.before = () => {
    count++;
    return new Promise(() => {});
  };
  const running = second.leader.runStep(offerOf(putText("a", "x"), { isStep: true }), {
    deadlineMs: Infinity,
  });
  const failed = rejects(running, { code: "outcome_unknown" });
  await fixture.clock.sleep(50);
  fixture.lead(3);
  await failed;
  equal(count, 1);
});

Deno.test("Leader serves those who wait for a key in their order, and whoever may not wait takes no entry", async () => {
  await using given = await openAmongOthers();
  const { leader, member, fixture, driven } = given;
  given.hold("a");
  const prepare = { ...offerOf(putText("a", "x")), isStep: true };
  const { promise, resolve } = Promise.withResolvers<void>();
  const first = leader.runStep(prepare, fixture.deadline());
  const second = given.put(1, "a");
  await turn();
  deepEqual(member.applied, []);
  const impatient = { ...prepare, isImpatient: true };
  deepEqual(await leader.runStep(impatient, fixture.deadline()), { outcome: "blocked" });
  member.before = () => promise;
  given.settle(0);
  equal(driven.replica.locks.size, 0);
  await turn();
  // Nothing holds the key, but somebody has waited for longer.
  const late = leader.runStep(impatient, fixture.deadline());
  await turn();
  deepEqual(member.applied, []);
  resolve();
  deepEqual(await late, { outcome: "blocked" });
  await Promise.all([first, second]);
  deepEqual(member.applied, ["a", "a"]);
});

Deno.test("A command is retried if the term changes while its probe waits for the disk", async () => {
  await using opened = await open();
  const [member] = opened.members;
  const probe = async () => {
    await Promise.resolve();
    if (member.term > 1) return;
    member.term++;
    throw new StorageError("closed", "Cannot read: planned");
  };
  equal((await opened.put(1, "a", { probe })).outcome, "committed");
  deepEqual([member.term, member.applied], [2, ["a"]]);
});

Deno.test("A key keeps its order if the term changes while its first write is throttled", async () => {
  await using opened = await open();
  const [member] = opened.members;
  const { promise, resolve } = Promise.withResolvers<typeof permit>();
  member.leader.throttle = { acquire: () => promise, acquireNow: () => permit };
  const queue = new KeyQueue<Offer>();
  const first = queue.run((turn) => opened.put(1, "a", { turn }));
  member.term++;
  const second = queue.run((turn) => opened.put(1, "a", { turn }));
  resolve(permit);
  deepEqual(await Promise.all([first, second]), [committed(1), committed(2)]);
});
