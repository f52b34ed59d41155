import { deepEqual, equal, ok, throws } from "node:assert/strict";
import { EntryKind, versionMax } from "../../../storage/model/cursor.ts";
import { ByteWriter, latin1Bytes } from "../../../storage/env/mod.ts";
import { Memtable } from "../../../storage/memtable/memtable.ts";
import {
  checkGiver,
  type ContentEntry,
  type ContentRequest,
  decodePiece,
  readPiece,
} from "../../../storage/mvcc/range_content.ts";
import { appliedNothing } from "../../../storage/mvcc/applied_state.ts";
import { numbersTo } from "../../support/share.ts";
import { crc32 } from "node:zlib";

const all: ContentRequest = {
  index: 9,
  lastVersion: 30,
  start: "b",
  startVersion: versionMax,
  end: "d",
};

/** Every key has the versions 10, 20, 30 and 40; that of 20 is a tombstone. */
function tableOf(keys: readonly string[], valueSizeBytes = 3): Memtable {
  const memtable = new Memtable();
  for (const key of keys) {
    for (const version of [10, 20, 30, 40]) {
      const value = version === 20
        ? new Uint8Array(0)
        : new Uint8Array(valueSizeBytes).fill(version);
      const kind = version === 20 ? EntryKind.tombstone : EntryKind.value;
      memtable.put(key, version, kind, value, 0, value.length);
    }
  }
  return memtable;
}

Deno.test("readPiece() gives every entry of the range that is not newer than asked for", () => {
  const cursor = tableOf(["a", "b", "b\0", "c", "d"]).cursor();
  const { entries, next } = decodePiece(readPiece(cursor, all), all);
  equal(next, undefined);
  deepEqual(
    entries.map(({ key, version, kind, value }) => [key, version, kind, value.length]),
    ["b", "b\0", "c"].flatMap((key) => [[key, 30, 1, 3], [key, 20, 0, 0], [key, 10, 1, 3]]),
  );
});

Deno.test("decodePiece() tells where the next piece begins, also between the versions of a key", () => {
  const keys = numbersTo(9).map((number) => `b${number}`);
  const cursor = tableOf(keys, 100_000).cursor();
  const entries: ContentEntry[] = [];
  let pieceCount = 0;
  for (let request: ContentRequest | undefined = all; request !== undefined; pieceCount++) {
    const piece = readPiece(cursor, request);
    ok(piece.length < 400_000);
    const decoded = decodePiece(piece, request);
    entries.push(...decoded.entries);
    request = decoded.next;
  }
  ok(pieceCount > 5);
  const seen = entries.map(({ key, version }) => `${key} ${version}`);
  deepEqual(seen, keys.flatMap((key) => [`${key} 30`, `${key} 20`, `${key} 10`]));
});

Deno.test("decodePiece() refuses cut and changed bytes, and entries that were not asked for", () => {
  const bytes = readPiece(tableOf(["b", "c"]).cursor(), all);
  for (let at = 0; at < bytes.length; at++) {
    throws(() => decodePiece(bytes.subarray(0, at), all), { code: "corruption" }, `cut at ${at}`);
    const flipped = bytes.slice();
    flipped[at] ^= 1 << (at % 8);
    throws(() => decodePiece(flipped, all), { code: "corruption" }, `byte ${at}`);
  }
  for (const other of [{ start: "c" }, { end: "c" }, { lastVersion: 29 }, { startVersion: 29 }]) {
    throws(() => decodePiece(bytes, { ...all, ...other }), { code: "corruption" });
  }
  throws(() => decodePiece(latin1Bytes("none of it"), all), { code: "corruption" });
});

Deno.test("checkGiver() wants the last flush at or before the entry, and the entry applied", () => {
  const applied = { ...appliedNothing, index: 12 };
  checkGiver(all, { applied, durableIndex: 9 });
  throws(() => checkGiver(all, { applied, durableIndex: 10 }), { code: "version_vacuumed" });
  const behind = { ...applied, index: 8 };
  throws(() => checkGiver(all, { applied: behind, durableIndex: 4 }), { code: "version_vacuumed" });
});

Deno.test("decodePiece() refuses an empty piece that promises more, which would never end a repair", () => {
  const out = new ByteWriter();
  out.u8(0);
  out.u32(crc32(out.view()));
  const request = { index: 1, lastVersion: 1, start: "a", startVersion: versionMax, end: "b" };
  throws(() => decodePiece(out.view(), request), { code: "corruption", message: /empty/ });
});
