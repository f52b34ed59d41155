import { deepEqual, equal, match, throws } from "node:assert/strict";
import { fetchRoute } from "../../../storage/archive/archive_route.ts";
import {
  changesWithin,
  isCatalogChanges,
  mergeCatalogChanges,
} from "../../../storage/archive/catalog_changes.ts";
import { fetchSegment } from "../../../storage/archive/fetched_segment.ts";
import { LogConsolidator } from "../../../storage/archive/consolidation.ts";
import { type Backup, decodeManifest, encodeManifest } from "../../../storage/archive/manifest.ts";
import { segmentName } from "../../../storage/archive/segment.ts";
import { SegmentMerge } from "../../../storage/archive/segment_merge.ts";
import { writeLogSegment } from "../../../storage/archive/log_segment.ts";
import { cluster, drain, folder, metadata, TestArchive } from "./archive_fixture.ts";

const changes = {
  drops: [{ prefix: "ka", version: 4 }, { prefix: "ka", version: 8 }, { prefix: "kb", version: 2 }],
  declarations: [{ version: 3, text: "x" }, { version: 7, text: "y" }],
};

/** Puts a piece of the log without writes. */
async function log(archive: TestArchive, after: number, to: number) {
  const segment = { folder, from: after, to, job: undefined };
  const options = {
    ...archive,
    metadata: { ...metadata, changes: changesWithin(changes, { after, to }) },
  };
  await archive.store.put(segmentName(segment), await writeLogSegment(segment, [], options));
  return segment;
}

Deno.test("changesWithin() takes a span without its start, and no drop of an index", () => {
  const all = { ...changes, drops: [{ prefix: "i1", version: 4 }, ...changes.drops] };
  deepEqual(changesWithin(all, { after: 2, to: 4 }), {
    drops: [changes.drops[0]],
    declarations: [changes.declarations[0]],
  });
  equal(changesWithin(all, { after: 4, to: 6 }), undefined);
});

Deno.test("mergeCatalogChanges() has each change once, in the order of a catalog", () => {
  const parts = [{ after: 3, to: 9 }, { after: 0, to: 4 }].map((span) =>
    changesWithin(changes, span)
  );
  deepEqual(mergeCatalogChanges([...parts, undefined]), changes);
});

Deno.test("A way has the changes up to its end, also once its pieces are gathered", async () => {
  const archive = new TestArchive();
  for (const [after, to] of [[0, 3], [2, 5], [5, 6], [6, 9]]) await log(archive, after, to);
  for (const isGathered of [false, true]) {
    if (isGathered) await new LogConsolidator({ ...archive, folder }).run({ position: 9 });
    for (let to = 2; to <= 9; to++) {
      const route = await fetchRoute({ store: archive.store, folder, from: 1, to }, archive);
      deepEqual(route.changes, changesWithin(changes, { after: 1, to }));
      if (isGathered && to === 9) equal(route.steps.length, 1);
      await route.remove();
    }
  }
});

Deno.test("Only a piece with changes has its note where an older program finds none", async () => {
  const archive = new TestArchive();
  for (const [after, to, key] of [[4, 6, /^a@/], [6, 7, /^a2@/]] as const) {
    const fetched = await fetchSegment(await log(archive, after, to), archive);
    const options = { ...archive, keeps: "all", range: { start: "a", end: "b" } } as const;
    const notes = drain(await SegmentMerge.open([{ fetched, after, to }], options));
    equal(notes.length, 1);
    match(notes[0], key);
  }
});

Deno.test("Only a manifest with changes has format 2, and they must have their form", () => {
  const backup: Backup = {
    kind: "full",
    from: 0,
    to: 9,
    cluster,
    rules: [],
    tables: [],
    startedAtMs: 1,
    tookMs: 1,
  };
  const textOf = (given: Backup) => new TextDecoder().decode(encodeManifest("m", given));
  match(textOf(backup), /^\{"format":1,/);
  match(textOf({ ...backup, changes }), /^\{"format":2,/);
  deepEqual(decodeManifest("m", encodeManifest("m", { ...backup, changes })).changes, changes);
  const wrong = { ...changes, drops: [{ prefix: "ka", version: 0.5 }] };
  throws(() => decodeManifest("m", encodeManifest("m", { ...backup, changes: wrong })), {
    code: "object_damaged",
  });
  for (const other of [null, { drops: [] }, { drops: [null], declarations: [] }]) {
    equal(isCatalogChanges(other), false);
  }
});
