import { deepEqual, equal, match } from "node:assert/strict";
import { withStub } from "../harness.ts";

const point = { name: "before-upgrade", time: "2026-12-06T03:00:00.000000Z" };

Deno.test("restore-point create waits until the archive has the moment", async () => {
  await withStub(() => Response.json(point), async (run, sent) => {
    const { stdout } = await run(["restore-point", "create", point.name]);
    match(stdout, /^before-upgrade is 2026-12-0\d \S+\n$/);
    deepEqual(
      [sent[0].method, sent[0].path],
      ["POST", "/v1/admin/restore-points?name=before-upgrade"],
    );
    equal(sent[0].headers.get("ankylo-timeout"), "5m");
  });
});

Deno.test("restore-point lists the names, and deletes one", async () => {
  await withStub(() => Response.json({ points: [point], deleted: false }), async (run, sent) => {
    match((await run(["restore-point"])).stdout, /│ before-upgrade +│ 2026-12-0\d \S+ /);
    equal(
      (await run(["restore-point", "delete", "a"])).stdout,
      "there was no such restore point\n",
    );
    deepEqual(sent.map(({ method }) => method), ["GET", "DELETE"]);
  });
});
