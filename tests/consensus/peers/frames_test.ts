import { deepEqual, equal, ok, throws } from "node:assert/strict";
import {
  FrameGatherer,
  type FrameItem,
  type Gathering,
  itemKinds,
  readFrame,
} from "../../../consensus/peers/frames.ts";
import { MalformedBytesError } from "../../../storage/env/mod.ts";
import { Scheduler } from "../../sim/time/scheduler.ts";
import { SimClock } from "../../sim/time/sim_clock.ts";
import * as fc from "../../support/fast_check.ts";

function gatherer(version = { of: 2 }) {
  const scheduler = new Scheduler();
  const clock = new SimClock(scheduler);
  const sent: {
    frame: Uint8Array;
    target: number;
    lane: string;
    callNumbers: readonly number[];
  }[] = [];
  const found = new FrameGatherer({
    clock,
    versionOf: () => version.of,
    send: (frame, { target, lane, callNumbers }: Gathering) =>
      sent.push({ frame: frame.slice(), target, lane, callNumbers: [...callNumbers] }),
  });
  return { gatherer: found, sent, turn: () => scheduler.until(clock.sleep(1)) };
}

function itemsOf(frame: Uint8Array): FrameItem[] {
  const items: FrameItem[] = [];
  readFrame(frame, (item) => items.push(item));
  return items;
}

Deno.test("FrameGatherer sends one frame a turn to each target and lane", async () => {
  const { gatherer: found, sent, turn } = gatherer();
  for (const byte of [1, 2, 3]) {
    found.add({ target: 5, lane: "control", kind: itemKinds.ping }, (out) => out.u8(byte));
  }
  found.add({ target: 6, lane: "bulk", kind: itemKinds.call, callNumbers: [9] }, () => {});
  equal(sent.length, 0);
  await turn();
  deepEqual(sent.map(({ target, lane, callNumbers }) => [target, lane, callNumbers]), [
    [5, "control", []],
    [6, "bulk", [9]],
  ]);
  deepEqual(itemsOf(sent[0].frame).map(({ body }) => [...body]), [[1], [2], [3]]);
  await turn();
  equal(sent.length, 2);
});

Deno.test("FrameGatherer keeps to one version within a frame", async () => {
  const version = { of: 1 };
  const { gatherer: found, sent, turn } = gatherer(version);
  const add = () =>
    found.add({ target: 5, lane: "control", kind: itemKinds.raft }, (out, own) => out.u8(own));
  add();
  version.of = 2;
  add();
  await turn();
  add();
  await turn();
  deepEqual(sent.map(({ frame }) => itemsOf(frame).map((item) => [item.version, item.body[0]])), [
    [[1, 1], [1, 1]],
    [[2, 2]],
  ]);
});

Deno.test("FrameGatherer sends at once what has grown large, and does not keep its memory", () => {
  const { gatherer: found, sent } = gatherer();
  const body = new Uint8Array(3_000_000);
  found.add({ target: 5, lane: "bulk", kind: itemKinds.raft }, (out) => out.bytes(body));
  equal(sent.length, 1);
  found.add({ target: 5, lane: "bulk", kind: itemKinds.raft }, () => {});
  found.flush();
  equal(sent[1].frame.length, 6);
});

Deno.test("readFrame() of any bytes ends, with MalformedBytesError or without", async () => {
  await fc.assert(
    fc.property(fc.uint8Array({ maxLength: 64 }), (frame) => {
      try {
        readFrame(frame, ({ body }) => ok(body.length < frame.length));
      } catch (error) {
        ok(error instanceof MalformedBytesError);
      }
    }),
    { numRuns: 5_000 },
  );
  throws(() => readFrame(new Uint8Array(0), () => {}), MalformedBytesError);
});
