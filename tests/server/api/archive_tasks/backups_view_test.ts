import { deepEqual, equal } from "node:assert/strict";
import { readBackups } from "../../../../server/api/archive_tasks/backups_view.ts";
import { smallArchive } from "./archive_fixture.ts";

Deno.test("readBackups() names what can be restored, and what each backup lacks", async () => {
  const target = "file:///archive";
  const view = await readBackups({ store: await smallArchive(), target });
  equal(view.past, "20261201T000000-3f2a91c4");
  deepEqual([view.from, view.to], ["2026-12-03T03:00:00.000000Z", "2026-12-04T12:00:00.000000Z"]);
  deepEqual(view.gaps, []);
  deepEqual(
    view.backups.map((
      { type, from, verified, flaw, restorable },
    ) => [type, from, verified, flaw, restorable]),
    [
      ["full", null, true, null, true],
      ["incremental", "2026-12-03T03:00:00.000000Z", true, null, true],
      [
        "incremental",
        "2026-12-04T03:00:00.000000Z",
        false,
        "1 of its 1 tables are missing",
        false,
      ],
    ],
  );
  deepEqual(view.kept.map(({ name, time }) => [name, time]), [
    ["year", "2026-12-03T03:00:00.000000Z"],
  ]);
  deepEqual(view.older, [], "a kept moment is no past");
});

Deno.test("readBackups() does not show another timeline in place of the cluster's own", async () => {
  const archive = { store: await smallArchive(), target: "s3://backup" };
  const other = await readBackups(archive);
  const past = "20270101T000000-00000000";
  const view = await readBackups({ ...archive, past }, { isOwn: true });
  deepEqual([view.past, view.from, view.to, view.backups], [past, null, null, []]);
  deepEqual([view.older[0].past, view.older[0].to], [other.past, other.to]);
});
