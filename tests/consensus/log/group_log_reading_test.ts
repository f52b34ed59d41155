import { deepEqual, equal, throws } from "node:assert/strict";
import { latin1Decode } from "../../../storage/env/mod.ts";
import { encodeMembership } from "../../../consensus/raft/membership.ts";
import { entryOf, FaultDisk, openLog, readAll } from "../log_fixture.ts";
import { expectedInvariant } from "../../support/invariants.ts";

const membership = { voters: [1, 2], votersOutgoing: [], learners: [3], witnesses: [2] };

async function logWith(entryCount: number) {
  const disk = new FaultDisk();
  const { log } = await openLog(disk);
  await log.append([{ kind: "base", groupId: 2, index: 0, term: 0, membership }]);
  log.adoptBase(2, { index: 0, term: 0 });
  for (let index = 1; index <= entryCount; index++) {
    await log.append([entryOf(index, `${index}`.padEnd(100, "."))]);
  }
  return { disk, log };
}

Deno.test("storedLog() shows a log that changes, with every kind of entry", async () => {
  const { disk, log } = await logWith(1);
  const view = log.storedLog(2);
  const payload = encodeMembership({ ...membership, learners: [] });
  await log.append([
    { kind: "entry", groupId: 2, entryKind: "noop", term: 4, index: 2, payload: new Uint8Array(0) },
    { kind: "entry", groupId: 2, entryKind: "membership", term: 4, index: 3, payload },
  ]);
  const check = (found: typeof view) => {
    deepEqual([found.base, found.lastIndex], [{ index: 0, term: 0, membership }, 3]);
    deepEqual([0, 1, 2, 3, 4].map((index) => found.termOf(index)), [0, 1, 4, 4, undefined]);
    deepEqual(found.memberships, [
      { index: 0, membership },
      { index: 3, membership: { ...membership, learners: [] } },
    ]);
    const entries = found.entries(1, { to: 3, sizeBytesMax: 10_000 });
    deepEqual(entries.map(({ index, term, kind }) => [index, term, kind]), [
      [1, 1, "command"],
      [2, 4, "noop"],
      [3, 4, "membership"],
    ]);
    deepEqual(entries[2].payload, payload);
  };
  check(view);
  log.truncate(2, 2);
  deepEqual([view.base.index, view.base.term, view.lastIndex, view.termOf(2)], [2, 4, 3, 4]);
  equal(view.termOf(1), undefined);
  log.truncate(2, 3);
  deepEqual([view.base.index, view.lastIndex], [3, 3]);
  await log.close();
  const again = await openLog(disk);
  again.log.adoptBase(2, { index: 0, term: 0 });
  check(again.log.storedLog(2));
  await again.log.close();
});

Deno.test("entries() gives at least one and about as much as it is asked for, as copies", async () => {
  const { log } = await logWith(20);
  const view = log.storedLog(2);
  const counts = [0, 100, 250, 1_000].map((sizeBytesMax) =>
    view.entries(3, { to: 20, sizeBytesMax }).length
  );
  deepEqual(counts, [1, 1, 2, 10]);
  equal(view.entries(3, { to: 5, sizeBytesMax: 10_000 }).length, 3);
  const [first, second] = view.entries(3, { to: 4, sizeBytesMax: 10_000 });
  equal(second.payload.buffer.byteLength, second.payload.length, "no view of what was read");
  equal(latin1Decode(first.payload, 0, 2), "3.");
  equal(latin1Decode(view.entries(4, { to: 4, sizeBytesMax: 1 })[0].payload, 0, 2), "4.");
  log.truncate(2, 5);
  for (const [from, to] of [[5, 6], [6, 21], [8, 7]]) {
    throws(() => view.entries(from, { to, sizeBytesMax: 1 }), expectedInvariant());
  }
  await log.close();
});

Deno.test("a damaged entry fails the reads of its frame alone", async () => {
  const { disk, log } = await logWith(5);
  const view = log.storedLog(2);
  const path = "log/0000000000000001.log";
  const bytes = readAll(disk, path);
  const at = bytes.findIndex((byte, place) => byte === 0x33 && bytes[place + 1] === 0x2e);
  const file = disk.open(path, "modify");
  file.writeSync(Uint8Array.of(bytes[at] ^ 1), at);
  file.close();
  throws(() => view.entries(3, { to: 5, sizeBytesMax: 1 }), {
    name: "ConsensusError",
    code: "corruption",
  });
  equal(view.entries(1, { to: 2, sizeBytesMax: 1_000 }).length, 2);
  equal(view.entries(4, { to: 5, sizeBytesMax: 1_000 }).length, 2);
  await log.append([entryOf(6, "goes on")]);
  await log.close();
});

Deno.test("entriesOf() reports a tree that ends before the log begins as corruption", async () => {
  const { log } = await logWith(8);
  log.truncate(2, 5);
  throws(() => [...log.entriesOf(2, 5)], { code: "corruption" });
  equal([...log.entriesOf(2, 6)].length, 3);
  await log.close();
});
