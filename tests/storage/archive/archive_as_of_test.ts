import { deepEqual, equal, rejects } from "node:assert/strict";
import {
  type ArchiveAsOf,
  type ObjectVersion,
  readArchiveAsOf,
} from "../../../storage/archive/archive_as_of.ts";

const log = "20261217T030000-3f2a91c4/log/20261217T140507.123456-0.sst";
const [first, second, third] = ["1", "2", "3"].map((digit) => `revoked/${digit.repeat(16)}`);

/** Parses a history, newest first. `b@20` is the version b, written at 20 ms, and `-@20` a delete marker. */
function history(name: string, text: string): ObjectVersion[] {
  return text.split(" ").map((one) => one.split("@")).map(([versionId, time]) => ({
    name,
    versionId,
    sizeBytes: 1,
    modifiedAtMs: Number(time),
    isDeleteMarker: versionId === "-",
  }));
}

/** The content of each version is its ID. */
function read(
  versions: readonly ObjectVersion[],
  atMs: number,
  pageSize = 2,
): Promise<ArchiveAsOf> {
  return readArchiveAsOf(
    {
      respondedAtMs: 60_000,
      async *listVersions() {
        for (let at = 0; at < versions.length; at += pageSize) {
          yield versions.slice(at, at + pageSize);
          yield [];
        }
      },
      getVersion: (_name, versionId) => Promise.resolve(new TextEncoder().encode(versionId)),
    },
    { atMicros: atMs * 1_000, nowMs: 0 },
  );
}

const textOf = (bytes: Uint8Array | undefined): string => new TextDecoder().decode(bytes);

Deno.test("readArchiveAsOf() chooses the version of that time, at any page size", async () => {
  const cases: readonly (readonly [history: string, atMs: number, expected: string])[] = [
    ["c@40 -@30 b@20 a@10", 9, ""],
    ["c@40 -@30 b@20 a@10", 15, "a"],
    ["c@40 -@30 b@20 a@10", 25, "b"],
    ["c@40 -@30 b@20 a@10", 35, ""],
    ["c@40 -@30 b@20 a@10", 45, "c"],
    ["-@30 null@10", 25, "null"],
    // Delete markers are listed apart.
    ["c@40 a@10 -@30", 35, ""],
    // The listing's order decides between equal timestamps.
    ["b@1000 -@1000 a@1000", 2_000, "b"],
    ["-@1000 a@1000", 2_000, ""],
    // A change that may lie on either side of the time never hides data.
    ["a@10", 10, "a"],
    ["-@20 a@10", 20, "a"],
    ["-@20 a@10", 21, ""],
    ["b@2000 a@1000", 2_999, "a"],
    ["b@2000 a@1000", 3_000, "b"],
    ["-@2000 b@2000 a@2000", 2_500, "a"],
    ["b@3000 -@2000 a@1000", 3_000, "b"],
  ];
  for (const [text, atMs, expected] of cases) {
    for (const pageSize of [1, 2, 3, 100]) {
      const versions = [history(log, "x@1"), history(first, text), history(second, "x@1")].flat();
      const { store } = await read(versions, atMs, pageSize);
      equal(textOf(await store.get(first)), expected, `${text} at ${atMs}`);
      const names = (await store.list("revoked/")).map(({ name }) => name);
      deepEqual(names, expected === "" ? [second] : [first, second]);
      deepEqual(await store.list("", { after: first }), [{ name: second, sizeBytes: 1 }]);
    }
  }
});

Deno.test("readArchiveAsOf() counts later changes, and keeps later metadata apart", async () => {
  const { store, withLaterMetadata, changes } = await read([
    ...history(log, "-@30 a@10"),
    ...history("notes.txt", "-@30 a@10"),
    ...history(first, "-@50 b@40 a@30"),
    ...history(second, "-@30"),
    ...history(third, "null@30"),
  ], 20);
  deepEqual(changes, {
    replacedCount: 1,
    addedCount: 2,
    lostCount: 1,
    hasUnversionedChanges: true,
  });
  equal(await store.get(first), undefined);
  equal(textOf(await withLaterMetadata.get(first)), "a");
  await rejects(store.put(log, new Uint8Array()), { code: "store_refused" });
  await rejects(store.delete(log), { code: "store_refused" });
});

Deno.test("readArchiveAsOf() refuses a time at which it knows no object", async () => {
  const cases: readonly (readonly [history: string, atMs: number, code: string, RegExp])[] = [
    ["a@10", 70_000, "invalid_archive", /future/],
    ["null@10", 20, "invalid_archive", /versioning/],
    ["a@10", 9, "not_covered", /oldest object is from 19700101T000000.010000/],
    ["-@20 a@10", 30, "not_covered", /deleted, the last at 19700101T000000.020000/],
    ["-@20", 15, "not_covered", /only delete markers/],
  ];
  for (const [text, atMs, code, message] of cases) {
    await rejects(read(history(log, text), atMs), { code, message });
  }
});
