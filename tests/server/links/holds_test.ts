import { deepEqual, equal, ok } from "node:assert/strict";
import { LinkHolds, type WantedHold } from "../../../server/links/holds.ts";
import { applyMeta, emptyMetaState } from "../../../sharding/cluster/state/meta_state.ts";
import { TestNode } from "../../support/sharding/test_node.ts";
import { hourMs, LinkedData } from "./linked_data.ts";

const mebibyte = 1_048_576;
const limits = { logSizeBytesMax: 100 * mebibyte, awayMs: 24 * hourMs, deadlineMs: Infinity };

function world() {
  const it = {
    ...{ state: emptyMetaState, nowMs: 0, versionNow: 100, watermark: 0, proposedCount: 0 },
    ...{ written: 0, room: Infinity, isFull: false },
    open: () =>
      new LinkHolds({
        machine: it,
        replica: it,
        control: {
          propose(command) {
            const { state, outcome } = applyMeta(it.state, command, 0);
            it.state = state;
            it.proposedCount++;
            return Promise.resolve(outcome);
          },
        },
        clock: { monotonicMs: () => it.nowMs },
        totalBytes: () => it.written,
        newestVersion: () => it.versionNow,
        roomBytes: () => it.room,
        isFull: () => it.isFull,
      }),
    held: (): string[] => (it.state.links ?? []).map((one) => `${one.target} ${one.position}`),
  };
  return it;
}

Deno.test("LinkHolds.keep() commits what is new, lower or gone at once, and what has risen later", async () => {
  const it = world();
  const holds = it.open();
  const keep = async (...positions: number[]) => {
    await holds.keep(positions.map((position, at) => ({ name: "xy"[at], position })), limits);
    return it.held();
  };
  deepEqual(await keep(), []);
  deepEqual(await keep(50), ["x 49"]);
  deepEqual(await keep(60), ["x 49"]);
  it.nowMs += 10_000;
  deepEqual(await keep(60), ["x 59"]);
  deepEqual(await keep(30), ["x 29"]);
  deepEqual(await keep(30, 70), ["x 29", "y 69"]);
  it.nowMs += 10_000;
  await keep(30, 70);
  equal(it.proposedCount, 4);
  deepEqual(await keep(), []);
});

const excesses: [string, Partial<ReturnType<typeof world>>, isCopyHeld: boolean][] = [
  ["the backlog reached 101 MiB", { written: 101 * mebibyte }, true],
  ["the peer has been unreachable for too long", { versionNow: 25_000 * hourMs }, true],
  ["VACUUM has already removed those versions", { watermark: 101 }, true],
  ["the data disk is full", { isFull: true, versionNow: 61_000_000 }, false],
  [
    "the backlog reached 70 MiB, which is too much for the free disk space",
    { written: 70 * mebibyte, room: mebibyte },
    false,
  ],
];
for (const [reason, change, isCopyHeld] of excesses) {
  Deno.test(`LinkHolds.keep() lets a position go: ${reason}`, async () => {
    const it = world();
    const holds = it.open();
    const wanted = [{ name: "x", position: 100 }, { name: "y", position: 100, isCopy: true }];
    equal((await holds.keep(wanted, limits)).size, 0);
    Object.assign(it, change);
    equal((await holds.keep(wanted, limits)).get("x"), reason);
    deepEqual(it.held(), isCopyHeld ? ["y 99"] : []);
  });
}

Deno.test("LinkHolds.keep() goes on with the bytes that the node before has counted, and no others", async () => {
  const it = world();
  const wanted = [{ name: "x", position: 100 }];
  for (const isLetGo of [false, true]) {
    const holds = it.open();
    it.written += 500 * mebibyte;
    equal((await holds.keep(wanted, limits)).size, 0);
    it.written += 60 * mebibyte;
    it.nowMs += 10_000;
    equal((await holds.keep(wanted, limits)).has("x"), isLetGo);
  }
});

Deno.test("The position of a link keeps its commit from VACUUM, also over a restart, until the link is gone", async () => {
  await using node = await TestNode.open({ retentionMs: 1_000 }, { shardCount: 2 });
  const data = await LinkedData.open(node);
  const keep = (wanted: WantedHold[]) =>
    node.node.linkData.holds.keep(wanted, { ...limits, ...data.soon });
  const vacuum = async () => {
    await node.passAnHour();
    await data.set(["a/1", "a/2", "a/3", "a/4"]);
    await node.node.vacuum();
  };
  const position = await data.set(["a/1"]);
  await keep([{ name: "x", position }]);
  await node.restart();
  await vacuum();
  equal(await data.reads.hasCommit(position, data.soon), true);
  const [{ id, kind, owner, isHoldingBack }] = node.database.holders();
  deepEqual([id, kind, owner, isHoldingBack], ["link:x", "link", "x", true]);
  await keep([]);
  await vacuum();
  ok(node.database.retention().oldestVersion > position);
});
