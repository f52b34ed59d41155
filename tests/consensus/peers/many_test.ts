import { deepEqual, equal, ok, rejects } from "node:assert/strict";
import { PeerCallError } from "../../../consensus/peers/calls.ts";
import { bulkItemSizeBytes, itemKinds, readFrame } from "../../../consensus/peers/frames.ts";
import { decodeMany } from "../../../consensus/peers/many.ts";
import { latin1Bytes, latin1Decode } from "../../../storage/env/mod.ts";
import { Scheduler } from "../../sim/time/scheduler.ts";
import { SimClock } from "../../sim/time/sim_clock.ts";
import { channelOver, MemoryHub } from "../memory_transport.ts";

const textOf = (bytes: Uint8Array) => latin1Decode(bytes, 0, bytes.length);

/** Node 1 calls node 2, which answers each text with itself. It never answers "wait", and refuses "no". */
async function open() {
  const scheduler = new Scheduler();
  const clock = new SimClock(scheduler);
  const hub = new MemoryHub(clock, { delayMs: 1 });
  const transports = [hub.transport("n1"), hub.transport("n2")];
  const [a, b] = transports.map((transport) => channelOver(transport, clock));
  for (const [place, channel] of [a, b].entries()) {
    await channel.start();
    channel.identify({ nodeId: place + 1, clusterId: "c" });
    channel.setPeers([{ nodeId: 1, address: "n1" }, { nodeId: 2, address: "n2" }]);
  }
  await scheduler.until(clock.sleep(5));
  /** Items on the wire: their kind, their number of parts, and their lane if that is the bulk lane. */
  const wire: string[] = [];
  const network = { copyCount: 1 };
  for (const transport of transports) {
    const send = transport.send.bind(transport);
    transport.send = (target, frame, lane) => {
      readFrame(frame, ({ kind, body }) => {
        const [name] = Object.entries(itemKinds).filter(([, other]) => other === kind)[0];
        const count = name.endsWith("Many") ? ` ${decodeMany(body).parts.length}` : "";
        ok(count === "" || body.length < bulkItemSizeBytes);
        wire.push(`${name}${count}${lane === "bulk" ? " bulk" : ""}`);
      });
      for (let copy = 0; copy < network.copyCount; copy++) send(target, frame, lane);
      return network.copyCount > 0;
    };
  }
  const ran: { text: string; leftMs: number }[] = [];
  b.handle("run", (_source, body, { deadlineMs }) => {
    const text = textOf(body);
    ran.push({ text, leftMs: deadlineMs - clock.monotonicMs() });
    if (text === "no") throw new PeerCallError("not_leader", "Cannot", { leaderId: 3 });
    if (text === "wait") return new Promise(() => {});
    return Promise.resolve(text === "much" ? new Uint8Array(bulkItemSizeBytes) : body);
  });
  b.handle("size", (_source, body) => Promise.resolve(latin1Bytes(`${body.length}`)));
  const call = (text: string, { kind = "run", inMs = 1_000 } = {}) => {
    const options = { deadlineMs: clock.monotonicMs() + inMs, isGathered: true };
    return a.call(2, kind, latin1Bytes(text), options).then(textOf);
  };
  const all = (texts: readonly string[]) =>
    scheduler.until(Promise.all(texts.map((text) => call(text))));
  return { scheduler, clock, hub, a, b, wire, network, ran, call, all };
}

Deno.test("Gathered calls of a turn are one item with one answer, and a lone one is plain", async () => {
  const { all, wire, ran } = await open();
  deepEqual(await all(["a", "", "c"]), ["a", "", "c"]);
  deepEqual(await all(["d"]), ["d"]);
  deepEqual(wire, ["runMany 3", "answerMany 3", "call", "answer"]);
  deepEqual(ran.map(({ text }) => text), ["a", "", "c", "d"]);
});

Deno.test("Gathered calls leave with the frame of their turn", async () => {
  const { scheduler, a, call, wire } = await open();
  a.ping(2);
  await scheduler.until(Promise.all([call("a"), call("b")]));
  deepEqual(wire.slice(0, 2), ["ping", "runMany 2"]);
  equal(a.statistics().sentFrameCount, 1);
});

Deno.test("Gathered calls of two kinds reach their own handlers", async () => {
  const { scheduler, call, wire } = await open();
  const calls = ["a", "bb"].flatMap((text) => [call(text), call(text, { kind: "size" })]);
  deepEqual(await scheduler.until(Promise.all(calls)), ["a", "1", "bb", "2"]);
  deepEqual(wire, ["runMany 2", "runMany 2", "answerMany 4"]);
});

Deno.test("Gathered calls each have their deadline and their failure, and none waits for another", async () => {
  const { scheduler, call, ran, wire } = await open();
  const ends: string[] = [];
  const end = (text: string, inMs: number) =>
    call(text, { inMs }).catch(({ code, details }) => `${code} ${details?.leaderId ?? inMs}`)
      .then((outcome) => ends.push(outcome));
  await scheduler.until(
    Promise.all([end("wait", 900), end("wait", 50), end("a", 70), end("no", 80)]),
  );
  deepEqual(ends.slice(0, 2).toSorted(), ["a", "not_leader 3"]);
  deepEqual(ends.slice(2), ["outcome_unknown 50", "outcome_unknown 900"]);
  deepEqual(ran.map(({ leftMs }) => Math.round(leftMs / 10) * 10), [900, 50, 70, 80]);
  deepEqual(wire, ["runMany 4", "answerMany 2"]);
});

Deno.test("Gathered calls run once, however often their frame comes", async () => {
  const { scheduler, clock, all, network, ran } = await open();
  network.copyCount = 2;
  deepEqual(await all(["a", "b", "c"]), ["a", "b", "c"]);
  await scheduler.until(clock.sleep(5));
  equal(ran.length, 3);
});

Deno.test("Gathered calls tell what was surely not heard from what is not known", async () => {
  const { scheduler, clock, b, call, network } = await open();
  const twice = (code: string) => Promise.all([1, 2].map(() => rejects(call("wait"), { code })));
  network.copyCount = 0;
  await scheduler.until(twice("unreachable"));
  network.copyCount = 1;
  const lost = twice("outcome_unknown");
  await scheduler.until(clock.sleep(5));
  await b.close();
  await scheduler.until(lost);
});

Deno.test("Gathered calls and answers that are large go alone, in the bulk lane", async () => {
  const { all, wire } = await open();
  const large = "x".repeat(bulkItemSizeBytes);
  const answers = await all(["a", large, "much", "b"]);
  deepEqual(answers.map(({ length }) => length), [1, bulkItemSizeBytes, bulkItemSizeBytes, 1]);
  deepEqual(
    wire.toSorted(),
    ["answer bulk", "answer bulk", "answerMany 2", "call bulk", "runMany 3"],
  );
});

Deno.test("Gathered calls beyond the size or the count of one item keep their order", async () => {
  const { all, wire, ran } = await open();
  const long = ["a", "b", "c", "d", "e"].map((text) => text.repeat(30_000));
  const short = Array.from({ length: 600 }, (_, at) => `${at}`);
  deepEqual(await all(long), long);
  deepEqual(await all(short), short);
  deepEqual(ran.map(({ text }) => text), [...long, ...short]);
  deepEqual(
    wire.filter((item) => !item.startsWith("answer")),
    ["runMany 2", "runMany 2", "call", "runMany 512", "runMany 88"],
  );
});

Deno.test("Gathered answers to two processes of one node reach only the one that has asked", async () => {
  const { scheduler, clock, hub, a, b } = await open();
  const done = Promise.withResolvers<void>();
  b.handle("run", (_source, body) => done.promise.then(() => body));
  const pass = () => scheduler.until(clock.sleep(5));
  const options = { deadlineMs: Infinity, isGathered: true };
  const ask = (channel: typeof a, texts: string[]) =>
    Promise.all(texts.map((text) => channel.call(2, "run", latin1Bytes(text), options)));
  const before = rejects(ask(a, ["old", "old"]), { code: "outcome_unknown" });
  await pass();
  await a.close();
  await before;
  const again = channelOver(hub.transport("n1"), clock);
  await again.start();
  again.identify({ nodeId: 1, clusterId: "c" });
  again.setPeers([{ nodeId: 2, address: "n2" }]);
  await pass();
  const after = ask(again, ["a", "b"]);
  await pass();
  done.resolve();
  deepEqual((await scheduler.until(after, 1_000)).map(textOf), ["a", "b"]);
});
