import { TestCluster } from "../cluster_fixture.ts";
import { deepEqual, ok } from "node:assert/strict";
import { GroupTruncation } from "../../../consensus/group/truncation.ts";
import type { FollowerStatus } from "../../../consensus/raft/ready.ts";
import type { Role } from "../../../consensus/raft/types.ts";
import { followerOf, groupOf, votersOf } from "./group_fixture.ts";

const follower = (nodeId: number, matchIndex: number, heardAtMs: number) =>
  followerOf(nodeId, { matchIndex, heardAtMs });

function open() {
  const truncated: number[] = [];
  const state = {
    role: "leader" as Role,
    term: 4,
    membership: votersOf(1, 2, 3),
    safeIndex: 0,
    list: [] as FollowerStatus[],
    followers: () => state.list,
    heldIndex: Infinity,
  };
  const log = { truncate: (_groupId: number, index: number) => truncated.push(index) };
  const group = groupOf({ node: state, log, options: { followerKeptMs: 1_000 } });
  const { clock, machine } = group;
  machine.durableIndex = 100;
  return { clock, machine, state, truncation: new GroupTruncation(group, state), truncated };
}

Deno.test("a leader keeps entries for a follower that was heard lately", () => {
  const { clock, state, truncation, truncated } = open();
  state.list = [follower(2, 80, 0), follower(3, 30, 0)];
  truncation.review();
  deepEqual(truncated, [30]);
  clock.jump(1_001);
  state.list = [follower(2, 90, clock.monotonicMs()), follower(3, 30, 0)];
  truncation.review();
  deepEqual(truncated, [30, 90]);
});

Deno.test("a log past its bound keeps entries for a follower only while that gains", () => {
  const { clock, machine, state, truncation, truncated } = open();
  state.list = [follower(2, 80, 0), follower(3, 30, 0)];
  truncation.relieve();
  clock.jump(1_000);
  machine.durableIndex = 120;
  state.list = [follower(2, 110, 0), follower(3, 31, 0)];
  truncation.relieve();
  deepEqual(truncated, [30, 31], "flow control gets time to help it");
  clock.jump(3_000);
  truncation.relieve();
  deepEqual(truncated, [30, 31, 110]);
});

Deno.test("a follower that catches up keeps its entries through a lost append, but not for good", () => {
  const { clock, state, truncation, truncated } = open();
  state.list = [follower(2, 100, 0), follower(3, 30, 0)];
  truncation.relieve();
  state.list = [follower(2, 100, 0), { ...follower(3, 40, 0), state: "probe" }];
  truncation.relieve();
  deepEqual(truncated, [30, 40]);
  for (const waitMs of [4_000, 1_000]) {
    clock.jump(waitMs);
    truncation.relieve();
  }
  deepEqual(truncated, [30, 40, 100]);
});

Deno.test("entries behind a raft snapshot in use stay, whatever the log's size", () => {
  const { state, truncation, truncated } = open();
  state.heldIndex = 50;
  truncation.relieve();
  deepEqual(truncated, [50]);
});

for (const role of ["leader", "follower"] as const) {
  Deno.test(`with a witness a ${role} keeps what a data voter has not durable`, () => {
    const { state, truncation, truncated } = open();
    state.role = role;
    state.membership = { ...state.membership, witnesses: [3] };
    state.safeIndex = 10;
    state.list = [follower(2, 100, 0), follower(3, 100, 0)];
    truncation.review();
    truncation.relieve();
    deepEqual(truncated, [10]);
    state.safeIndex = 100;
    truncation.review();
    deepEqual(truncated, [10, 100]);
  });
}

Deno.test("a follower catches up by a raft snapshot while writes go on", () =>
  TestCluster.run({
    count: 3,
    log: { segmentSizeBytes: 4_096, logSizeBytesMax: 16_384, frameSizeBytesMax: 2_048 },
    options: {
      followerKeptMs: 600_000,
      cacheSizeBytes: 1_000,
      appendSizeBytesMax: 1_000,
      inFlightCountMax: 1,
    },
    delayMs: 4,
    snapshot: { bytesPerSecondMax: 40_000, chunkSizeBytes: 1024 },
  }, async (cluster) => {
    const leader = await cluster.led();
    const [follower] = cluster.running.filter((node) => node !== leader);
    await cluster.propose("first");
    cluster.crash(follower.nodeId);
    let isOver = false;
    let count = 0;
    // One text every so often, for ever: 20,000 bytes/s.
    const writing = (async () => {
      while (!isOver) {
        await cluster.propose(`w${count++}${"-".repeat(200)}`);
        if (count % 10 === 0) { for (const { machine } of cluster.running) await machine.flush(); }
        await cluster.pass(7);
      }
    })();
    await cluster.pass(3_000);
    await cluster.start(follower.nodeId);
    let isClose = false;
    const end = cluster.scheduler.nowMs + 60_000;
    while (!isClose && cluster.scheduler.nowMs < end) {
      await cluster.pass(50);
      const last = leader.group.statistics().lastIndex;
      isClose = last - follower.group.appliedIndex < 5;
    }
    isOver = true;
    await writing;
    ok(isClose);
  }));

Deno.test("a former leader keeps its log for a follower that fetches a snapshot, within the bounds", () => {
  for (const end of ["time", "size"]) {
    const { clock, state, truncation, truncated } = open();
    state.list = [
      follower(2, 100, 0),
      followerOf(3, { state: "snapshot", matchIndex: 0, heardAtMs: 0 }),
    ];
    truncation.review();
    Object.assign(state, { role: "follower", list: [] });
    truncation.review();
    deepEqual(truncated, []);
    if (end === "time") clock.jump(1_001);
    else truncation.relieve();
    truncation.review();
    deepEqual(truncated, [100]);
  }
});
