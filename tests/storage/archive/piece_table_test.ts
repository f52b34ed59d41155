import { deepEqual, equal, notEqual, rejects } from "node:assert/strict";
import { fetchPiece } from "../../../storage/archive/fetched_piece.ts";
import { pieceName } from "../../../storage/archive/piece.ts";
import { PieceMerge } from "../../../storage/archive/piece_merge.ts";
import { pieceSeed } from "../../../storage/archive/piece_table.ts";
import { drain, folder, inOrder, note, TestArchive, textOf, write } from "./archive_fixture.ts";

Deno.test("writeLogPiece() keeps every write once, in any order, and its note", async () => {
  const archive = new TestArchive();
  const { scratch, clock, store, disk } = archive;
  const writes = [write("kb", 3), write("ka", 2, "x"), write("kb", 5, "y"), write("ka", 2, "x")];
  const piece = await archive.log(1, 5, writes);
  deepEqual(disk.list(scratch.directory), [], "nothing is left in the scratch folder");
  const fetched = await fetchPiece(piece, { store, scratch });
  deepEqual(fetched.note, note);
  const merge = await PieceMerge.open([{ fetched, after: 1, to: 5 }], {
    scratch,
    clock,
    keeps: "all",
  });
  deepEqual(drain(merge), ["ka@2=x", "kb@5=y", "kb@3=-"]);
});

Deno.test("writeLogPiece() sorts more writes than one step does", async () => {
  const archive = new TestArchive();
  const { scratch, clock, store } = archive;
  const writes = Array.from(
    { length: 5_000 },
    (_, index) => write(`k${index * 7_919 % 1_009}`, 1 + index % 37, "x"),
  );
  const fetched = await fetchPiece(await archive.log(0, 37, writes), { store, scratch });
  const step = { fetched, after: 0, to: 37 };
  const merge = await PieceMerge.open([step], { scratch, clock, keeps: "all" });
  deepEqual(drain(merge), inOrder(writes).map(textOf));
});

Deno.test("writeLogPiece() writes a piece without a write", async () => {
  const archive = new TestArchive();
  const { scratch, store } = archive;
  const fetched = await fetchPiece(await archive.log(1, 5, []), { store, scratch });
  equal(fetched.note.clusterId, "ab");
});

Deno.test("a piece under the name of another is damaged, a copy that is kept is not", async () => {
  const archive = new TestArchive();
  const { scratch, store } = archive;
  const piece = await archive.log(1, 5, [write("ka", 2, "x")]);
  const bytes = await archive.get(pieceName(piece));
  const kept = { ...piece, folder: `${folder}kept/year-2026/` };
  equal(pieceSeed(kept), pieceSeed(piece));
  await store.put(pieceName(kept), bytes);
  await fetchPiece(kept, { store, scratch });
  for (const other of [{ ...piece, to: 6 }, { ...piece, folder: "past-00000002/" }]) {
    notEqual(pieceSeed(other), pieceSeed(piece));
    await store.put(pieceName(other), bytes);
    await rejects(fetchPiece(other, { store, scratch }), { code: "object_damaged" });
  }
});
