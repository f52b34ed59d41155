import { deepEqual, equal, rejects } from "node:assert/strict";
import { fetchSegment, removeSegments } from "../../../storage/archive/fetched_segment.ts";
import { segmentName } from "../../../storage/archive/segment.ts";
import { ManualClock } from "../../support/manual_clock.ts";
import { TestArchive, write } from "./archive_fixture.ts";

Deno.test("fetchSegment() refuses every object that is missing, cut or has a flipped byte", async () => {
  const archive = new TestArchive();
  const { scratch, store, disk } = archive;
  const segments = [
    await archive.log(1, 5, [write("ka", 2, "x")]),
    await archive.backup({ from: 0, to: 5 }, [{ level: 0, writes: [write("ka", 2, "x")] }]),
  ];
  for (const segment of segments) {
    for (const { name } of await store.list(segmentName(segment))) {
      const bytes = await archive.get(name);
      const wrong: (Uint8Array | undefined)[] = [undefined, bytes.slice(0, 30), new Uint8Array(0)];
      // The last byte of a manifest is the end of its line.
      for (let at = 0; at < bytes.length - 1; at += 7) {
        const flipped = bytes.slice();
        flipped[at] ^= 0x11;
        wrong.push(flipped);
      }
      for (const content of wrong) {
        if (content === undefined) await store.delete(name);
        else await store.put(name, content);
        await rejects(fetchSegment(segment, { store, scratch }), { name: "ArchiveError" }, name);
        deepEqual(disk.list(scratch.directory), [], "a failure leaves nothing");
      }
      await store.put(name, bytes);
    }
    const fetched = await fetchSegment(segment, { store, scratch });
    equal(disk.list(scratch.directory).length, 1);
    fetched.remove();
    equal(disk.list(scratch.directory).length, 0);
  }
  equal(disk.openFileCount, 0);
});

Deno.test("fetchSegment() reads only the tables that may have a prefix", async () => {
  const archive = new TestArchive();
  const { scratch, store } = archive;
  const segment = await archive.backup({ from: 0, to: 5 }, [
    { level: 1, writes: [write("ka", 2, "x"), write("kb", 2, "x")] },
    { level: 1, writes: [write("kc1", 2, "x"), write("kc2", 2, "x")] },
    { level: 1, writes: [write("kd", 2, "x")] },
  ]);
  for (const [prefix, count] of [["k", 3], ["kc", 1], ["kb1", 0], ["ka1", 1], ["kb", 1]] as const) {
    const { tables } = await fetchSegment(segment, { store, scratch, prefix });
    equal(tables.length, count, prefix);
  }
});

Deno.test("removeSegments() lets other work run between slow removals", async () => {
  const clock = new ManualClock();
  const events: string[] = [];
  clock.yield = () => Promise.resolve(void events.push("yield"));
  const segment = { remove: () => (events.push("remove"), clock.advance(20)) };
  await removeSegments([segment, segment], clock);
  deepEqual(events, ["remove", "yield", "remove", "yield"]);
});
