import { groupId, TestCluster } from "../cluster_fixture.ts";
import type { Entry } from "../../../consensus/raft/types.ts";
import { deepEqual, equal, ok, rejects } from "node:assert/strict";
import { PeerCallError } from "../../../consensus/peers/calls.ts";
import { PeerChannel } from "../../../consensus/peers/channel.ts";
import type { AppendRequest, Message } from "../../../consensus/raft/message.ts";
import { Scheduler } from "../../sim/time/scheduler.ts";
import { SimClock } from "../../sim/time/sim_clock.ts";
import { bytes, isError } from "../../suites/transport_suite.ts";
import { channelOver, MemoryHub } from "../memory_transport.ts";

class Pair {
  readonly scheduler = new Scheduler();
  readonly clock = new SimClock(this.scheduler);
  readonly hub = new MemoryHub(this.clock, { delayMs: 1 });
  readonly transports = [this.hub.transport("n1"), this.hub.transport("n2")];
  readonly a = this.#channel(0);
  readonly b = this.#channel(1);
  readonly heard: { source: number; groupId: number; message: Message }[] = [];

  async start(): Promise<this> {
    for (const [place, channel] of [this.a, this.b].entries()) {
      await channel.start();
      channel.identify({ nodeId: place + 1, clusterId: "c" });
      channel.setPeers([{ nodeId: 1, address: "n1" }, { nodeId: 2, address: "n2" }]);
    }
    this.b.onRaft((source, groupId, message) => this.heard.push({ source, groupId, message }));
    await this.pass(5);
    return this;
  }

  pass(durationMs: number): Promise<void> {
    return this.scheduler.until(this.clock.sleep(durationMs));
  }

  deadline(inMs = 1_000): { deadlineMs: number } {
    return { deadlineMs: this.clock.monotonicMs() + inMs };
  }

  #channel(place: number): PeerChannel {
    const transport = this.transports[place];
    return channelOver(transport, this.clock);
  }
}

function append(payload: Uint8Array): Message {
  return {
    kind: "append",
    from: 1,
    to: 2,
    term: 4,
    previousIndex: 6,
    previousTerm: 3,
    entries: [{ kind: "command", index: 7, term: 4, payload }],
    commitIndex: 5,
    safeIndex: 0,
  };
}

Deno.test("PeerChannel.sendRaft() brings all of a turn in one frame, as it was then", async () => {
  const pair = await new Pair().start();
  const payload = bytes("seven");
  pair.a.sendRaft(1, { kind: "timeoutNow", from: 1, to: 2, term: 3 });
  pair.a.sendRaft(2, append(payload));
  payload.fill(0);
  await pair.pass(5);
  equal(pair.a.statistics().sentFrameCount, 1);
  deepEqual(pair.heard, [
    { source: 1, groupId: 1, message: { kind: "timeoutNow", from: 1, to: 2, term: 3 } },
    { source: 1, groupId: 2, message: append(bytes("seven")) },
  ]);
});

Deno.test("PeerChannel.sendRaft() has large entries take the other lane", async () => {
  const pair = await new Pair().start();
  const lanes: string[] = [];
  const send = pair.transports[0].send.bind(pair.transports[0]);
  pair.transports[0].send = (target, frame, lane) => {
    lanes.push(lane);
    return send(target, frame, lane);
  };
  pair.a.sendRaft(2, append(new Uint8Array(65_536)));
  pair.a.sendRaft(3, append(new Uint8Array(10)));
  await pair.pass(5);
  deepEqual(lanes.toSorted(), ["bulk", "control"]);
  equal(pair.heard.length, 2);
});

Deno.test("PeerChannel.sendRaft() keeps appends behind a large one until that is acknowledged", async () => {
  const pair = await new Pair().start();
  const lanes: string[] = [];
  pair.transports[0].send = (_target, _frame, lane) => lanes.push(lane) > 0;
  pair.a.sendRaft(2, append(new Uint8Array(65_536)));
  for (const [isAccepted, matchIndex] of [[true, 6], [false, 7], [true, 7]] as const) {
    const head = { kind: "appendResponse", from: 2, to: 1, term: 4 } as const;
    const rest = { hintTerm: 0, previousIndex: 8, durableIndex: 0, isFull: false };
    pair.b.sendRaft(2, { ...head, ...rest, isAccepted, matchIndex });
    await pair.pass(2_000);
    pair.a.sendRaft(2, append(new Uint8Array(10)));
  }
  await pair.pass(5);
  deepEqual(lanes, ["bulk", "bulk", "bulk", "control"]);
});

Deno.test("PeerChannel loses messages to nodes that are not connected, and counts them", async () => {
  const pair = await new Pair().start();
  pair.a.sendRaft(1, { kind: "timeoutNow", from: 1, to: 9, term: 3 });
  await pair.pass(5);
  equal(pair.a.statistics().lostMessageCount, 1);
});

Deno.test("PeerChannel does not take a message in the name of another node", async () => {
  const pair = await new Pair().start();
  pair.a.sendRaft(1, { kind: "timeoutNow", from: 3, to: 2, term: 3 });
  await pair.pass(5);
  deepEqual(pair.heard, []);
  equal(pair.b.statistics().malformedFrameCount, 1);
});

Deno.test("PeerChannel drops a frame that is none, and goes on", async () => {
  const pair = await new Pair().start();
  for (const frame of [[], [4, 1], [4, 1, 255, 255, 255, 255], [4, 1, 2, 0, 0, 0, 1, 99]]) {
    pair.transports[0].send(2, Uint8Array.from(frame), "control");
  }
  // An item of a later version is passed over.
  pair.transports[0].send(2, Uint8Array.from([4, 77, 1, 0, 0, 0, 5]), "control");
  pair.a.sendRaft(1, { kind: "timeoutNow", from: 1, to: 2, term: 3 });
  await pair.pass(5);
  equal(pair.b.statistics().malformedFrameCount, 4);
  equal(pair.heard.length, 1);
});

Deno.test("PeerChannel.call() returns the answer of the handler there", async () => {
  const pair = await new Pair().start();
  pair.b.handle("run", (source, body, { deadlineMs }) => {
    ok(deadlineMs > pair.clock.monotonicMs());
    return Promise.resolve(bytes(`${source}:${new TextDecoder().decode(body)}`));
  });
  const answer = await pair.scheduler.until(pair.a.call(2, "run", bytes("put"), pair.deadline()));
  equal(new TextDecoder().decode(answer), "1:put");
  const far = await pair.scheduler.until(
    pair.a.call(2, "run", new Uint8Array(100_000), { deadlineMs: Infinity }),
  );
  equal(far.length, 100_002);
});

Deno.test("PeerChannel.call() delivers a notification once, and without a response", async () => {
  const pair = await new Pair().start();
  const received: number[] = [];
  pair.b.handle("note", (_source, body) => {
    received.push(body[0]);
    return Promise.resolve(body);
  });
  const send = pair.transports[0].send.bind(pair.transports[0]);
  pair.transports[0].send = (...frame) => send(...frame) && send(...frame);
  const options = { ...pair.deadline(), isNotification: true };
  for (const number of [1, 2]) await pair.a.call(2, "note", Uint8Array.of(number), options);
  await pair.a.call(2, "unknown", Uint8Array.of(9), options);
  await pair.pass(5);
  deepEqual([received, pair.b.statistics().sentFrameCount], [[1, 2], 0]);
  const response = pair.a.call(2, "note", Uint8Array.of(3), pair.deadline());
  deepEqual(await pair.scheduler.until(response), Uint8Array.of(3));
});

Deno.test("PeerChannel.call() carries code, text and details of a refusal", async () => {
  const pair = await new Pair().start();
  pair.b.handle("meta", () => {
    throw new PeerCallError("not_leader", "Ask node 3", { leaderId: 3 });
  });
  const calling = pair.a.call(2, "meta", new Uint8Array(0), pair.deadline());
  await rejects(pair.scheduler.until(calling), {
    name: "PeerCallError",
    code: "not_leader",
    message: "Ask node 3",
    details: { leaderId: 3 },
  });
  const unknown = pair.a.call(2, "unheard_of", new Uint8Array(0), pair.deadline());
  await rejects(pair.scheduler.until(unknown), { code: "not_implemented" });
  equal(pair.a.statistics().failedCallCount, 2);
});

Deno.test("PeerChannel.call() tells what was surely not heard from what is not known", async () => {
  const pair = await new Pair().start();
  const nothing = new Uint8Array(0);
  const settled = (call: Promise<Uint8Array>) => pair.scheduler.until(call);
  await rejects(settled(pair.a.call(9, "run", nothing, pair.deadline())), isError("unreachable"));
  await rejects(
    settled(pair.a.call(2, "run", nothing, pair.deadline(0))),
    isError("deadline_exceeded"),
  );
  pair.transports[0].send = () => false;
  await rejects(settled(pair.a.call(2, "run", nothing, pair.deadline())), isError("unreachable"));
});

Deno.test("PeerChannel.call() does not know what became of it without an answer", async () => {
  const pair = await new Pair().start();
  const nothing = new Uint8Array(0);
  pair.b.handle("run", () => new Promise(() => {}));
  const late = pair.a.call(2, "run", nothing, pair.deadline(50));
  await rejects(pair.scheduler.until(late), isError("outcome_unknown", /deadline/));
  const lost = pair.a.call(2, "run", nothing, pair.deadline());
  await pair.pass(5);
  await pair.b.close();
  await rejects(pair.scheduler.until(lost), isError("outcome_unknown", /lost/));
});

Deno.test("PeerChannel.call() does not wait for an answer that a lost bulk connection may have had", async () => {
  const pair = await new Pair().start();
  const downs: number[] = [];
  pair.a.onPeer({ down: (nodeId) => void downs.push(nodeId) });
  pair.b.handle("run", () => new Promise(() => {}));
  const call = pair.a.call(2, "run", bytes("x"), { deadlineMs: Infinity });
  const lost = rejects(call, isError("outcome_unknown"));
  await pair.pass(5);
  pair.transports[0].loseBulk(2);
  await pair.scheduler.until(lost);
  deepEqual(downs, []);
});

Deno.test("PeerChannel runs a call once, however often its frame comes", async () => {
  const pair = await new Pair().start();
  const send = pair.transports[0].send.bind(pair.transports[0]);
  pair.transports[0].send = (...frame) => send(...frame) && send(...frame);
  const ran: string[] = [];
  pair.b.handle("count", (_source, body) => {
    ran.push(new TextDecoder().decode(body));
    return Promise.resolve(Uint8Array.of(ran.length));
  });
  const calls = ["a", "b"].map((text) => pair.a.call(2, "count", bytes(text), pair.deadline()));
  deepEqual((await pair.scheduler.until(Promise.all(calls))).map(([count]) => count), [1, 2]);
  await pair.pass(5);
  deepEqual(ran, ["a", "b"]);
});

Deno.test("PeerChannel gives no answer to a process that has not asked", async () => {
  const pair = await new Pair().start();
  const answers = [Promise.withResolvers<Uint8Array>(), Promise.withResolvers<Uint8Array>()];
  let callCount = 0;
  pair.b.handle("run", () => answers[callCount++].promise);
  const before = pair.a.call(2, "run", bytes("before"), pair.deadline());
  await pair.pass(5);
  pair.a.identify({ nodeId: 1, clusterId: "c" });
  await rejects(pair.scheduler.until(before), isError("outcome_unknown"));
  await pair.pass(5);
  const again = channelOver(pair.transports[0], pair.clock);
  await again.start();
  again.identify({ nodeId: 1, clusterId: "c" });
  await pair.pass(5);
  const after = again.call(2, "run", bytes("after"), pair.deadline());
  await pair.pass(5);
  answers[0].resolve(bytes("to the first"));
  await pair.pass(5);
  answers[1].resolve(bytes("to the second"));
  equal(new TextDecoder().decode(await pair.scheduler.until(after)), "to the second");
});

Deno.test("PeerChannel.ping() is answered, and counts as being heard", async () => {
  const pair = await new Pair().start();
  await pair.pass(100);
  const sinceMs = pair.clock.monotonicMs();
  pair.a.ping(2);
  await pair.pass(5);
  ok(pair.a.heardAtMs(2) > sinceMs);
  equal(pair.a.heardAtMs(9), -Infinity);
});

Deno.test("PeerChannel.ping() brings the clocks of the other node, and when it was asked", async () => {
  const pair = await new Pair().start();
  const heard: unknown[] = [];
  const told = { wallMicros: 2 ** 52, timeMicros: 7 };
  pair.a.useClocks({ tell: () => told, heard: (...what) => heard.push(what) });
  const sentMs = pair.clock.monotonicMs();
  pair.a.ping(2);
  await pair.pass(5);
  deepEqual(heard, [], "the other has no clocks to tell");
  pair.b.useClocks({ tell: () => told, heard: () => {} });
  pair.a.ping(2);
  await pair.pass(5);
  deepEqual(heard, [[2, told, sentMs + 5]]);
});

Deno.test("PeerChannel.onPeer() tells of nodes that come and go", async () => {
  const pair = await new Pair().start();
  const events: string[] = [];
  pair.a.onPeer({ up: (id) => events.push(`up ${id}`), down: (id) => events.push(`down ${id}`) });
  await pair.b.close();
  deepEqual(events, ["down 2"]);
  equal(pair.a.isConnected(2), false);
});

Deno.test("PeerChannel.ask() is answered by whoever serves the address", async () => {
  const pair = await new Pair().start();
  pair.b.onAsk("who", (body) => Promise.resolve(bytes(`${body.length} bytes`)));
  pair.b.onAsk("join", () => Promise.reject(new PeerCallError("name_taken", "Is taken")));
  const ask = (kind: "who" | "join" | "claim") =>
    pair.scheduler.until(pair.a.ask("n2", kind, new Uint8Array(3), pair.deadline()));
  equal(new TextDecoder().decode(await ask("who")), "3 bytes");
  await rejects(ask("join"), { code: "name_taken" });
  await rejects(ask("claim"), { code: "not_implemented" });
});

Deno.test("PeerChannel.close() fails what waits, and everything after", async () => {
  const pair = await new Pair().start();
  pair.b.handle("run", () => new Promise(() => {}));
  const waiting = pair.a.call(2, "run", new Uint8Array(0), pair.deadline());
  await pair.a.close();
  await rejects(pair.scheduler.until(waiting), isError("outcome_unknown"));
  const after = pair.a.call(2, "run", new Uint8Array(0), pair.deadline());
  await rejects(pair.scheduler.until(after), isError("stopped"));
  await pair.a.close();
});

const wrong: readonly [string, (index: number) => Entry][] = [
  ["a gap", (index) => ({ index: index + 2, term: 9, kind: "noop", payload: new Uint8Array(0) })],
  [
    "a falling term",
    (index) => ({ index: index + 1, term: 0, kind: "noop", payload: new Uint8Array(0) }),
  ],
  [
    "a term to come",
    (index) => ({ index: index + 1, term: 99, kind: "noop", payload: new Uint8Array(0) }),
  ],
  [
    "no membership",
    (index) => ({ index: index + 1, term: 9, kind: "membership", payload: new Uint8Array(3) }),
  ],
];
for (const [what, entryBehind] of wrong) {
  Deno.test(`an append with ${what} is dropped and counted, and ends nobody`, () =>
    TestCluster.run({ count: 3 }, async (cluster) => {
      await cluster.propose("a");
      await cluster.settled();
      const [first, second] = cluster.running;
      const index = first.group.statistics().lastIndex;
      const append: AppendRequest = {
        kind: "append",
        from: second.nodeId,
        to: first.nodeId,
        term: 9,
        previousIndex: index,
        previousTerm: first.group.term,
        entries: [entryBehind(index)],
        commitIndex: 0,
        safeIndex: 0,
      };
      second.running?.channel.sendRaft(groupId, append);
      await cluster.pass(100);
      deepEqual(first.fatal, []);
      equal(first.running?.channel.statistics().malformedFrameCount, 1);
      await cluster.propose("b");
      deepEqual(await cluster.settled(), ["a", "b"]);
    }));
}

Deno.test("PeerChannel sends large responses once a full queue has room, up to a limit", async () => {
  const pair = await new Pair().start();
  const transport = pair.transports[1];
  const send = transport.send.bind(transport);
  transport.send = () => false;
  pair.b.handle("read", (_, [id]) => Promise.resolve(new Uint8Array(24e6).fill(id)));
  const calls = [1, 2, 3].map((id) =>
    pair.a.call(2, "read", Uint8Array.of(id), pair.deadline()).then(
      (body) => body.at(-1),
      ({ code }) => code,
    )
  );
  await pair.pass(100);
  transport.send = send;
  deepEqual(await pair.scheduler.until(Promise.all(calls)), [1, 2, "outcome_unknown"]);
});
