import { deepEqual, equal, rejects } from "node:assert/strict";
import { type ServingGroup, SnapshotServer } from "../../../consensus/group/snapshot_server.ts";
import {
  decodeChunk,
  decodeSnapshotAnswer,
  encodeChunkRequest,
  encodeSnapshotRequest,
  encodeTransferId,
  type SnapshotOptions,
} from "../../../consensus/group/snapshot_wire.ts";
import type { PeerChannel } from "../../../consensus/peers/channel.ts";
import { hostOf, votersOf } from "./group_fixture.ts";
import { settle } from "../log_fixture.ts";
import { CallLink } from "./snapshot_fixture.ts";

function open(snapshotOptions: Partial<SnapshotOptions> = {}) {
  const link = new CallLink();
  const released: number[] = [];
  const host = hostOf({ snapshotOptions: { chunkSizeBytes: 100, ...snapshotOptions } });
  const group: ServingGroup = {
    serve: ({ groupId }) =>
      Promise.resolve({
        index: 7,
        term: 1,
        membership: votersOf(1),
        head: new Uint8Array(0),
        parts: [1_000],
        read: (_part: number, position: number, sizeBytes: number) =>
          new Uint8Array(Math.min(sizeBytes, 1_000 - position)).fill(position),
        release: () => void released.push(groupId),
      }),
  };
  const server = new SnapshotServer(host, {
    channel: link as unknown as PeerChannel,
    groups: new Map([2, 3, 4].map((groupId) => [groupId, group])),
  });
  const call = (kind: string, body: Uint8Array) => link.call(1, kind, body, { deadlineMs: 0 });
  const begin = async (groupId: number) => {
    const body = encodeSnapshotRequest({ groupId, indexMin: 0, isWitness: false });
    return decodeSnapshotAnswer(await call("snapshot_open", body)).transferId;
  };
  const read = async (transferId: number, position: number, sizeBytes = 100) => {
    const body = encodeChunkRequest({ transferId, part: 0, position, sizeBytes });
    return decodeChunk(await call("snapshot_read", body));
  };
  return { clock: host.clock, link, server, released, call, begin, read };
}

Deno.test("SnapshotServer gives any bytes of a source, any number of times", async () => {
  const { server, begin, read } = open();
  const transferId = await begin(2);
  deepEqual(await read(transferId, 200), new Uint8Array(100).fill(200));
  deepEqual(await read(transferId, 200), new Uint8Array(100).fill(200));
  deepEqual(await read(transferId, 950, 50), new Uint8Array(50).fill(950));
  await rejects(read(transferId, 950), { code: "refused" });
  server.close();
});

Deno.test("SnapshotServer serves as many as may be at once, and refuses more", async () => {
  const { server, begin, call, released } = open({ sourceCountMax: 2 });
  const first = await begin(2);
  await begin(3);
  await rejects(begin(4), { code: "refused" });
  await call("snapshot_close", encodeTransferId(first));
  deepEqual(released, [2]);
  await begin(4);
  server.close();
  deepEqual(released, [2, 3, 4]);
});

Deno.test("SnapshotServer replaces what the same node began before for a group", async () => {
  const { server, begin, read, released } = open({ sourceCountMax: 1 });
  const first = await begin(2);
  const second = await begin(2);
  deepEqual(released, [2]);
  await rejects(read(first, 0), { code: "refused" });
  equal((await read(second, 0))?.length, 100);
  server.close();
});

Deno.test("SnapshotServer releases a source that is not read", async () => {
  const { clock, server, begin, read, released } = open({ sourceKeptMs: 1_000 });
  const idle = await begin(2);
  const busy = await begin(3);
  for (let round = 0; round < 4; round++) {
    clock.jump(400);
    await read(busy, 0);
  }
  deepEqual(released, [2]);
  await rejects(read(idle, 0), { code: "refused" });
  server.close();
  equal(clock.timerCount, 0);
});

Deno.test("SnapshotServer reuses the slot of a transfer that was never closed, but not of one that is installing", async () => {
  const { clock, server, begin, read, released } = open();
  const installing = await begin(2);
  const unclosed = await begin(3);
  clock.jump(15_000);
  await rejects(begin(4), { code: "refused" });
  await read(installing, 0, 1);
  clock.jump(5_000);
  await begin(4);
  deepEqual(released, [3]);
  await rejects(read(unclosed, 0), { code: "refused" });
  for (let round = 0; round < 10; round++) {
    await read(installing, 0, 1);
    clock.jump(15_000);
    await begin(4);
    await rejects(begin(3), { code: "refused" });
  }
  server.close();
  equal(clock.timerCount, 0);
});

Deno.test("SnapshotServer reuses the slot of a disconnected receiver after 3 s, and only if it is needed", async () => {
  const { clock, link, server, begin, read, released } = open();
  await begin(2);
  // The time counts from the disconnection, because a receiver that installs reads rarely.
  clock.jump(4_000);
  const lostAtMs = clock.monotonicMs();
  link.isConnected = () => false;
  link.heardAtMs = () => lostAtMs;
  clock.jump(2_999);
  const second = await begin(3);
  await rejects(begin(4), { code: "refused" });
  clock.jump(1);
  deepEqual(released, []);
  await begin(4);
  deepEqual(released, [2]);
  equal((await read(second, 0))?.length, 100);
  server.close();
});

Deno.test("SnapshotServer gives no more bytes a second than it may", async () => {
  const { clock, server, begin, read } = open({ bytesPerSecondMax: 1_000 });
  const transferId = await begin(2);
  let readCount = 0;
  const reads = Array.from(
    { length: 10 },
    (_, at) => read(transferId, at * 100).then(() => readCount++),
  );
  await settle();
  for (let round = 0; round < 5; round++) {
    clock.jump(100);
    await settle();
  }
  equal(readCount, 6);
  for (let round = 0; round < 5; round++) {
    clock.jump(100);
    await settle();
  }
  await Promise.all(reads);
  server.close();
});

Deno.test("SnapshotServer refuses a group that is not here, and bytes beyond measure", async () => {
  const { server, begin, read } = open();
  await rejects(begin(9), { code: "refused" });
  const transferId = await begin(2);
  await rejects(read(transferId, 0, 1_000_000), { code: "refused" });
  server.close();
});
