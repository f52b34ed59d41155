import { deepEqual, equal } from "node:assert/strict";
import { PassedBodies } from "../../../../server/requests/forwarding/passed_bodies.ts";
import { Timeouts } from "../../../../server/requests/exchange/timeouts.ts";
import { channelOver, MemoryHub } from "../../../consensus/memory_transport.ts";
import { Scheduler } from "../../../sim/time/scheduler.ts";
import { SimClock } from "../../../sim/time/sim_clock.ts";

/** Two nodes in virtual time: the first reads what the second sends. */
async function open() {
  const scheduler = new Scheduler();
  const clock = new SimClock(scheduler);
  const hub = new MemoryHub(clock, { delayMs: 1 });
  const peers = [1, 2].map((nodeId) => ({ nodeId, address: `n${nodeId}` }));
  const sides = [];
  for (const { nodeId, address } of peers) {
    const channel = channelOver(hub.transport(address), clock);
    await channel.start();
    channel.identify({ nodeId, clusterId: "c" });
    channel.setPeers(peers);
    const timeouts = new Timeouts(clock, new AbortController().signal);
    const bodies = new PassedBodies({ peers: channel, clock, timeouts, idleMs: 60_000 });
    sides.push({ channel, bodies });
  }
  await scheduler.run(5);
  const [reader, sender] = sides;
  let cancelCount = 0;
  let pieceCount = 0;
  const id = sender.bodies.send(
    1,
    new ReadableStream(
      {
        pull: (controller) => controller.enqueue(Uint8Array.of(++pieceCount)),
        cancel: () => void cancelCount++,
      },
      { highWaterMark: 0 },
    ),
  );
  const read = () => reader.bodies.receive(2, id, { endsAtClosing: true }).getReader();
  return { scheduler, hub, reader, sender, read, cancelCount: () => cancelCount };
}

Deno.test("PassedBodies brings each piece once, though answers are lost", async () => {
  const { scheduler, hub, read } = await open();
  const body = read();
  const found: number[] = [];
  const next = async () => found.push(...(await scheduler.until(body.read())).value ?? []);
  await next();
  hub.cut("n2", "n1", { isOneWay: true });
  const second = next();
  await scheduler.run(100);
  hub.heal();
  await second;
  await next();
  deepEqual(found, [1, 2, 3]);
});

Deno.test("PassedBodies waits for a piece for as long as the sender is there", async () => {
  const { scheduler, sender, reader } = await open();
  const piece = Promise.withResolvers<void>();
  const id = sender.bodies.send(
    1,
    new ReadableStream(
      {
        pull: async (controller) => {
          await piece.promise;
          controller.enqueue(Uint8Array.of(9));
        },
      },
      { highWaterMark: 0 },
    ),
  );
  const reading = reader.bodies.receive(2, id, { endsAtClosing: true }).getReader().read();
  await scheduler.run(300_000);
  piece.resolve();
  deepEqual([...(await scheduler.until(reading)).value ?? []], [9]);
});

Deno.test("PassedBodies ends a body that nobody begins to read", async () => {
  const { scheduler, sender, cancelCount } = await open();
  await scheduler.run(9_000);
  deepEqual([sender.bodies.sentCount, cancelCount()], [1, 0]);
  await scheduler.run(3_000);
  deepEqual([sender.bodies.sentCount, cancelCount()], [0, 1]);
});

Deno.test("PassedBodies ends a body soon after its reader is lost", async () => {
  const { scheduler, reader, sender, read, cancelCount } = await open();
  await scheduler.until(read().read());
  await scheduler.run(30_000);
  equal(sender.bodies.sentCount, 1, "a slow client");
  await reader.channel.close();
  await scheduler.run(12_000);
  deepEqual([sender.bodies.sentCount, cancelCount()], [0, 1]);
});

Deno.test("PassedBodies ends a body whose reader was lost while it waited for a piece", async () => {
  const { scheduler, sender, reader } = await open();
  const piece = Promise.withResolvers<void>();
  const id = sender.bodies.send(
    1,
    new ReadableStream(
      {
        pull: async (controller) => {
          await piece.promise;
          controller.enqueue(Uint8Array.of(9));
        },
      },
      { highWaterMark: 0 },
    ),
  );
  const reading = reader.bodies.receive(2, id, { endsAtClosing: true }).getReader().read();
  reading.catch(() => undefined);
  await scheduler.run(100);
  await reader.channel.close();
  await scheduler.run(1_000);
  piece.resolve();
  await scheduler.run(12_000);
  equal(sender.bodies.sentCount, 0);
});

Deno.test("PassedBodies is read by the node that it is for", async () => {
  const { scheduler, sender, reader } = await open();
  const id = sender.bodies.send(7, new ReadableStream());
  const body = reader.bodies.receive(2, id, { endsAtClosing: true }).getReader();
  const outcome = await scheduler.until(body.read().catch(({ message }) => message));
  equal(outcome, "The body was interrupted");
});

Deno.test("PassedBodies ends a body within 7 s of losing its sender", async () => {
  const { scheduler, sender, reader } = await open();
  const id = sender.bodies.send(1, new ReadableStream());
  const body = reader.bodies.receive(2, id, { endsAtClosing: true }).getReader();
  const outcome = body.read().catch(({ message }) => message);
  await scheduler.run(100);
  await sender.channel.close();
  equal(await scheduler.until(outcome, 7_000), "The body was interrupted");
});
