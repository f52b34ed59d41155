import { deepEqual, equal, ok } from "node:assert/strict";
import { FolderStore } from "../../../storage/archive/folder_store.ts";
import { decodeManifest, encodeManifest } from "../../../storage/archive/manifest.ts";
import { segmentName } from "../../../storage/archive/segment.ts";
import { writeLogSegment } from "../../../storage/archive/log_segment.ts";
import { EncryptedStore } from "../../../storage/archive/encrypted_store.ts";
import { SystemClock } from "../../../storage/env/mod.ts";
import { exampleBehind } from "../../support/storage/format_example.ts";
import { MemoryDisk } from "../../support/storage/memory_disk.ts";
import { cluster, TestArchive, write } from "./archive_fixture.ts";

const document = Deno.readTextFileSync(
  new URL("../../../storage/archive/FORMAT.md", import.meta.url),
);
const from = Date.UTC(2026, 11, 17, 14, 5, 6) * 1_000 + 120_034;
const to = Date.UTC(2026, 11, 17, 14, 5, 7) * 1_000 + 123_456;

Deno.test("FORMAT.md shows the first block of a log piece as it is written", async () => {
  const archive = new TestArchive();
  const segment = { folder: "past-00000001/", from, to, job: undefined };
  const writes = [write("kapple", to - 5, "red"), write("kpear", to)];
  const bytes = await writeLogSegment(segment, writes, {
    ...archive,
    metadata: { clusterId: "ab", rules: [] },
  });
  const shown = exampleBehind(document, "<!-- log example");
  equal(bytes.toHex().slice(0, shown.length), shown);
  ok(document.includes(segmentName({ ...segment, folder: "" })));
});

Deno.test("FORMAT.md shows an encrypted object as EncryptedStore writes it, and reads it", async () => {
  const inner = new FolderStore(new MemoryDisk(), "archive");
  const keys = [{ id: "k1", bytes: new Uint8Array(32).fill(1) }];
  const random = { bytes: (sizeBytes: number) => new Uint8Array(sizeBytes).fill(2) };
  const store = new EncryptedStore(inner, { keys, random, clock: new SystemClock() });
  const shown = exampleBehind(document, "<!-- sealed example");
  await store.put("past/point/x", new TextEncoder().encode("pear"));
  equal((await inner.get("past/point/x"))?.toHex(), shown);
  await inner.put("past/point/x", Uint8Array.fromHex(shown));
  equal(new TextDecoder().decode(await store.get("past/point/x")), "pear");
});

Deno.test("a manifest of format 1 is read for ever", () => {
  const text =
    '{"format":1,"checksum":"7fdcf7a2","backup":{"kind":"full","from":0,"to":5,"cluster":{"clusterId":"ab","shardCount":2,"partition":{"kind":"tag"}},"rules":[],"tables":[],"startedAtMs":1,"tookMs":2}}\n';
  const name = "past-00000001/backup/19700101T000000.000005-0-a1/manifest.json";
  const backup = decodeManifest(name, new TextEncoder().encode(text));
  deepEqual(backup.cluster, cluster);
  equal(new TextDecoder().decode(encodeManifest(name, backup)), text);
});
