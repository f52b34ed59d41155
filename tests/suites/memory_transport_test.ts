import { deepEqual } from "node:assert/strict";
import type { Transport } from "../../consensus/peers/transport.ts";
import { Scheduler } from "../sim/time/scheduler.ts";
import { SimClock } from "../sim/time/sim_clock.ts";
import { bytes, RecordingHandler, transportSuite } from "./transport_suite.ts";
import { MemoryHub, MemoryTransport } from "../consensus/memory_transport.ts";

transportSuite("MemoryTransport", () => {
  const scheduler = new Scheduler();
  const clock = new SimClock(scheduler);
  const hub = new MemoryHub(clock, { delayMs: 1 });
  const made: Transport[] = [];
  return {
    make: () => {
      const transport = hub.transport(`node${made.length + 1}`);
      made.push(transport);
      return transport;
    },
    addressOf: (transport) => transport instanceof MemoryTransport ? transport.address : "",
    until: async (isSo) => {
      for (let turn = 0; turn < 10_000 && !isSo(); turn++) await scheduler.until(clock.sleep(1));
    },
    settled: (promise) => scheduler.until(promise),
    farMs: () => clock.monotonicMs() + 60_000,
    close: async () => {
      const closing = Promise.all(made.map((transport) => transport.close()));
      await scheduler.until(closing);
    },
  };
});

Deno.test("MemoryHub.cut() loses one way only where that is wanted", async () => {
  const scheduler = new Scheduler();
  const clock = new SimClock(scheduler);
  const hub = new MemoryHub(clock);
  const ends = [1, 2].map((nodeId) => ({
    nodeId,
    transport: hub.transport(`n${nodeId}`),
    handler: new RecordingHandler(),
  }));
  for (const { nodeId, transport, handler } of ends) {
    await transport.start(handler);
    transport.identify({ nodeId, clusterId: "c" });
    transport.setPeers([{ nodeId: 1, address: "n1" }, { nodeId: 2, address: "n2" }]);
  }
  await scheduler.until(clock.sleep(1));
  hub.cut("n1", "n2", { isOneWay: true });
  ends[0].transport.send(2, bytes("lost"), "control");
  ends[1].transport.send(1, bytes("came"), "control");
  await scheduler.until(clock.sleep(1));
  deepEqual(ends.map(({ handler }) => handler.frames.map(({ text }) => text)), [["came"], []]);
  hub.heal();
  ends[0].transport.send(2, bytes("again"), "control");
  await scheduler.until(clock.sleep(1));
  deepEqual(ends[1].handler.frames.map(({ text }) => text), ["again"]);
});
