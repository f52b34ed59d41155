import { deepEqual, equal, throws } from "node:assert/strict";
import { ByteWriter, DiskError } from "../../../storage/env/mod.ts";
import { FrameReader, FrameWriter, logMarkNone, startFrame } from "../../../storage/log/mod.ts";
import { FaultDisk, readAll } from "../../consensus/log_fixture.ts";
import { MemoryDisk } from "../../support/storage/memory_disk.ts";
import { expectedInvariant } from "../../support/invariants.ts";

Deno.test("FrameWriter.append() writes frames in sequence, padded with zeros", () => {
  const disk = new MemoryDisk();
  const file = disk.open("log", "create");
  const writer = new FrameWriter(file, { fileNumber: 1, position: 0 });
  // The longer one first: what it leaves in the buffer must not show up behind the shorter.
  writer.append(new Uint8Array(40).fill(0xff), logMarkNone);
  equal(writer.position, 80);
  writer.append(new Uint8Array(3).fill(0xee), { fileNumber: 1, position: 80 });
  deepEqual(readAll(disk, "log").subarray(80 + 35), new Uint8Array(13));
  const frame = new FrameReader(file, { fileNumber: 1 }).frameAt(80);
  deepEqual(frame?.body, new Uint8Array(3).fill(0xee));
  deepEqual([frame?.end, frame?.mark], [128, { fileNumber: 1, position: 80 }]);
  file.close();
});

Deno.test("FrameWriter starts at a given position, a multiple of 16", () => {
  const disk = new MemoryDisk();
  const file = disk.open("log", "create");
  const writer = new FrameWriter(file, { fileNumber: 1, position: 48 });
  writer.append(new Uint8Array(1), logMarkNone);
  equal(new FrameReader(file, { fileNumber: 1 }).frameAt(48)?.end, 96);
  throws(
    () => new FrameWriter(file, { fileNumber: 1, position: 50 }),
    expectedInvariant(/multiples of 16/),
  );
  file.close();
});

Deno.test("FrameWriter stays at its position after a failed write, and erase() removes the frame", async () => {
  const disk = new FaultDisk();
  const file = disk.open("log", "create");
  const writer = new FrameWriter(file, { fileNumber: 1, position: 0 });
  writer.append(new Uint8Array(8), logMarkNone);
  let failures = 1;
  disk.onWrite = () => {
    if (failures-- > 0) throw new DiskError("disk_full", "Cannot write");
  };
  // Half of it is there: header and all.
  throws(() => writer.append(new Uint8Array(100).fill(1), logMarkNone), DiskError);
  equal(writer.position, 48);
  equal(new FrameReader(file, { fileNumber: 1 }).frameAt(48), undefined);
  const whole = new ByteWriter();
  startFrame(whole);
  whole.bytes(new Uint8Array(4).fill(9));
  const sealed = writer.seal(whole, logMarkNone);
  file.writeSync(sealed, 48);
  equal(new FrameReader(file, { fileNumber: 1 }).frameAt(48)?.body.length, 4);
  writer.erase();
  equal(new FrameReader(file, { fileNumber: 1 }).frameAt(48), undefined);
  await writer.writeLater(sealed);
  equal(writer.position, 96);
  file.close();
});
