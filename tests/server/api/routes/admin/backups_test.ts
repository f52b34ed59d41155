import { deepEqual, equal, match } from "node:assert/strict";
import {
  archiveState,
  archiveStatus,
  smallArchives,
  target,
} from "../../archive_tasks/archived_node.ts";
import { december } from "../../archive_tasks/archive_fixture.ts";
import { harness, idleNode, problem } from "../../../../support/server/harness.ts";

const pointsPath = "/v1/admin/restore-points";

Deno.test("GET /v1/admin/backups shows what can be restored", async () => {
  const h = harness({}, idleNode({ archives: await smallArchives() }));
  const shown = await (await h.send("GET", "/v1/admin/backups")).json();
  deepEqual([shown.target, shown.backups.length], [target, 3]);
  const named = await h.send("GET", `/v1/admin/backups?target=${encodeURIComponent(target)}`);
  equal((await named.json()).to, "2026-12-04T12:00:00.000000Z");
  const other = await problem(
    await h.send("GET", "/v1/admin/backups?target=file:///b"),
    404,
    "not_found",
  );
  match(String(other.detail), /the cluster has file:\/\/\/archive$/);
});

Deno.test("Backups of a cluster without an archive are not found, and the answer says what to do", async () => {
  const h = harness();
  const { detail } = await problem(await h.send("GET", "/v1/admin/backups"), 404, "not_found");
  match(String(detail), /start the data nodes with --archive URL$/);
});

Deno.test("POST /v1/admin/backups starts a job of each type, and joins one that runs", async () => {
  const asked: string[] = [];
  const work = Promise.withResolvers<object>();
  const archives = await smallArchives({
    run: (archive, kind) => {
      asked.push(`${archive} ${kind}`);
      return work.promise;
    },
  });
  const h = harness({}, idleNode({ archives }));
  const start = async (type: string) =>
    (await (await h.send("POST", `/v1/admin/backups?type=${type}`)).json()).id;
  const full = await start("full");
  equal(await start("full"), full);
  equal(await start("drill") === full, false);
  deepEqual(asked, [`${target} full`, `${target} drill`]);
  work.resolve({ sizeBytes: 7 });
  const look = async () => await (await h.send("GET", `/v1/admin/jobs/${full}`)).json();
  let job = await look();
  while (job.state === "running") job = await look();
  deepEqual([job.kind, job.state, job.result], ["backup", "done", { sizeBytes: 7 }]);
  await problem(await h.send("POST", "/v1/admin/backups?type=all"), 400, "invalid_request");
});

Deno.test("A restore point is a name for a moment that the archive has", async () => {
  const archives = await smallArchives({ archived: () => Promise.resolve(december(6)) });
  const h = harness({}, idleNode({ archives }));
  const time = "2026-12-06T03:00:00.000000Z";
  const create = () => h.send("POST", `${pointsPath}?name=before-upgrade`);
  deepEqual(await (await create()).json(), { name: "before-upgrade", time });
  const again = await problem(await create(), 409, "refused");
  match(String(again.detail), /delete it first$/);
  const list = async () => (await (await h.send("GET", pointsPath)).json()).points;
  deepEqual(await list(), [{ name: "before-upgrade", time }]);
  const remove = async () =>
    await (await h.send("DELETE", `${pointsPath}?name=before-upgrade`)).json();
  deepEqual([await remove(), await remove()], [{ deleted: true }, { deleted: false }]);
  deepEqual(await list(), []);
});

for (const name of ["", "1", "2026-12-03", "latest", "a/b", "a".repeat(64)]) {
  Deno.test(`A restore point is never called ${JSON.stringify(name)}`, async () => {
    const h = harness({}, idleNode({ archives: await smallArchives() }));
    const path = `${pointsPath}?name=${encodeURIComponent(name)}`;
    await problem(await h.send("POST", path), 400, "invalid_request");
  });
}

Deno.test("There is no restore point before the first full backup", async () => {
  const archives = await smallArchives({ status: () => archiveStatus({ isProtected: false }) });
  const h = harness({}, idleNode({ archives }));
  const { detail } = await problem(await h.send("POST", `${pointsPath}?name=a`), 409, "refused");
  match(String(detail), /first full backup has not completed/);
});

for (
  const [what, changed] of [
    ["a gap", archiveStatus({ gapCount: 2 })],
    ["another past", archiveStatus({ state: archiveState({ past: "20261206T030000-00000000" }) })],
  ] as const
) {
  Deno.test(`There is no restore point behind ${what} that began while it was made`, async () => {
    let status = archiveStatus();
    const archives = await smallArchives({
      status: () => status,
      archived: () => {
        status = changed;
        return Promise.resolve(december(6));
      },
    });
    const h = harness({}, idleNode({ archives }));
    const { detail } = await problem(await h.send("POST", `${pointsPath}?name=a`), 409, "refused");
    match(String(detail), /archiving was interrupted/);
    deepEqual((await (await h.send("GET", pointsPath)).json()).points, []);
  });
}

Deno.test("A past cannot name a folder outside the archive", async () => {
  const h = harness({}, idleNode({ archives: await smallArchives() }));
  for (const past of ["..", ".", "../data", "a/../..", "/etc", "a/kept/..", "a/log", "a%5C.."]) {
    for (const name of ["past", "drop_past"]) {
      const answer = await h.send("POST", `/v1/admin/backups?type=expire&${name}=${past}`);
      equal((await problem(answer, 400, "invalid_request")).parameter, name);
    }
    await problem(
      await h.post("/v1/admin/standby", { from: "file:b", past }),
      400,
      "invalid_request",
    );
  }
});

Deno.test("A job on an archive joins a running one only if it asks for the same", async () => {
  const archives = await smallArchives();
  const h = harness({}, idleNode({ archives }));
  const ids = await Promise.all(["true", "true", "false"].map(async (isDry) => {
    const answer = await h.send("POST", `/v1/admin/backups?type=expire&dry_run=${isDry}`);
    return (await answer.json()).id;
  }));
  deepEqual([ids[0] === ids[1], ids[0] === ids[2]], [true, false]);
});
