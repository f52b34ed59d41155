import { deepEqual, equal } from "node:assert/strict";
import {
  type ArchiveChange,
  type ArchiveState,
  withArchive,
} from "../../../../sharding/cluster/state/archive_state.ts";

const target = "file:///backup";
const began = { at: 100, reason: "new" } as const;
const first: ArchiveChange = {
  target,
  epoch: 0,
  past: "",
  set: { past: "p1", began, position: 100, isCompared: true, archiverId: 1, epoch: 1 },
};

function after(...changes: ArchiveChange[]): readonly ArchiveState[] {
  return changes.reduce<readonly ArchiveState[]>(
    (archives, change) => withArchive(archives, change, 7) ?? archives,
    [],
  );
}

Deno.test("withArchive() makes an archive once, and leaves others alone", () => {
  const other = { ...first, target: "s3://bucket" };
  const archives = after(other, first, { ...first, set: { ...first.set, archiverId: 2 } });
  deepEqual(archives.map(({ target, archiverId }) => [target, archiverId]), [
    ["s3://bucket", 1],
    [target, 1],
  ]);
  equal(archives[1].atMicros, 7);
});

Deno.test("withArchive() takes no word of an archiver whose place another one has claimed", () => {
  const claimed = { target, epoch: 1, past: "p1", set: { archiverId: 2, epoch: 2 } };
  const late = { target, epoch: 1, past: "p1", set: { position: 900 } };
  const [archive] = after(first, claimed, late);
  deepEqual([archive.archiverId, archive.position], [2, 100]);
});

Deno.test("withArchive() lets no position fall, but in another past", () => {
  const to = (position: number) => ({ target, epoch: 1, past: "p1", set: { position } });
  equal(after(first, to(300), to(200))[0].position, 300);
  const anew = { target, epoch: 1, past: "p1", set: { past: "p2", position: 200 } };
  equal(after(first, to(300), anew)[0].position, 200);
  // It was made for the past before.
  equal(after(first, to(300), anew, to(400))[0].position, 200);
});

Deno.test("withArchive() forgets an archive by a change without fields", () => {
  deepEqual(after(first, { target, epoch: 1, past: "p1" }), []);
  equal(after(first, { target, epoch: 2, past: "p1" }).length, 1);
});
