import { deepEqual, equal, ok, throws } from "node:assert/strict";
import { appliedNothing } from "../../../storage/mvcc/applied_state.ts";
import { decodeHead, encodeHead } from "../../../storage/transfer/engine_snapshot.ts";
import { StorageError } from "../../../storage/model/errors.ts";
import {
  applyEntry,
  directory,
  memoryDisk,
  openEngine,
} from "../../support/storage/engine_fixture.ts";
import { fill, namesEnding } from "../../support/storage/snapshot_fixture.ts";
import { tableOf } from "../../support/storage/table_meta_fixture.ts";
import { expectedInvariant } from "../../support/invariants.ts";
import { ByteWriter } from "../../../storage/env/mod.ts";
import { crc32 } from "node:zlib";
import { encodeEdit } from "../../../storage/lsm/version_edit.ts";

const head = {
  applied: { ...appliedNothing, index: 7, term: 2, lastVersion: 70 },
  tables: [
    { level: 0, meta: tableOf(9, "ka-kz", { seed: 300 }) },
    { level: 1, meta: tableOf(4, "ka-kc") },
    { level: 1, meta: tableOf(5, "kd-kf") },
  ],
};

Deno.test("decodeHead() reads the bytes of encodeHead(), and refuses cut or changed ones", () => {
  const bytes = encodeHead(head);
  deepEqual(decodeHead(bytes), head);
  for (let at = 0; at < bytes.length; at++) {
    throws(() => decodeHead(bytes.subarray(0, at)), StorageError);
    const flipped = bytes.slice();
    flipped[at] ^= 1 << (at % 8);
    throws(() => decodeHead(flipped), StorageError, `byte ${at}`);
  }
  throws(() => decodeHead(Uint8Array.of(2)), { code: "unsupported_format" });
  throws(() => decodeHead(Uint8Array.of(...bytes, 0)), { code: "corruption" });
});

Deno.test("decodeHead() refuses tables of a level that share keys, and a repeated table", () => {
  const [, first, second] = head.tables;
  const sharing = { ...second, meta: tableOf(5, "kc-kf") };
  const twice = { ...second, meta: { ...second.meta, number: 4 } };
  for (const wrong of [sharing, twice]) {
    const bytes = encodeHead({ ...head, tables: [first, { ...wrong }] });
    throws(() => decodeHead(bytes), { name: "StorageError", code: "corruption" });
  }
  // Level 0 may.
  const upper = [first, sharing].map(({ meta }) => ({ level: 0, meta }));
  equal(decodeHead(encodeHead({ ...head, tables: upper })).tables.length, 2);
});

Deno.test("a snapshot keeps its tables through merges until it is released", async () => {
  const disk = memoryDisk();
  const engine = await openEngine({ disk });
  await fill(engine, 8, { salt: "a", flushEvery: 4 });
  applyEntry(engine, [{ key: "k01", value: "not flushed" }]);
  const source = engine.snapshot();
  deepEqual([source.index, source.term, engine.applied.index], [8, 1, 9]);
  deepEqual(decodeHead(source.head).applied, source.applied);
  const before = source.parts.map((sizeBytes, part) => source.read(part, 0, sizeBytes).toHex());
  await fill(engine, 60, { salt: "b" });
  await engine.vacuum();
  for (let turn = 0; turn < 50; turn++) await new Promise((resolve) => setImmediate(resolve));
  for (const [part, sizeBytes] of source.parts.entries()) {
    const half = sizeBytes >> 1;
    const pieces = [source.read(part, 0, half), source.read(part, half, sizeBytes - half)];
    equal(pieces.map((piece) => piece.toHex()).join(""), before[part]);
    throws(() => source.read(part, half, sizeBytes), { code: "corruption" });
  }
  deepEqual(source.tables, decodeHead(source.head).tables);
  ok(source.parts.every((_, part) => disk.exists(source.pathOf(part))));
  const held = namesEnding(disk, ".sst").length;
  source.release();
  source.release();
  for (let turn = 0; turn < 50; turn++) await new Promise((resolve) => setImmediate(resolve));
  ok(namesEnding(disk, ".sst").length < held);
  throws(() => source.read(0, 0, 1), expectedInvariant());
  ok(disk.exists(`${directory}/CURRENT`));
  await engine.close();
  equal(disk.openFileCount, 0);
});

Deno.test("decodeHead() refuses an intact header that describes only a part of a tree", () => {
  const [format] = encodeHead({ applied: appliedNothing, tables: [] });
  for (
    const part of [{ isFull: false, applied: appliedNothing }, { isFull: true, applied: undefined }]
  ) {
    const out = new ByteWriter();
    out.u8(format);
    out.bytesPrefixed(
      encodeEdit({ ...part, nextTableNumber: 1, pointers: [], removed: [], added: [] }),
    );
    out.u32(crc32(out.view()));
    throws(() => decodeHead(out.view()), { code: "corruption" });
  }
});
