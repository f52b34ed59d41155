import { deepEqual, equal, match } from "node:assert/strict";
import { withStub } from "../harness.ts";

const recoveries = [{ shard: 2, from: "n1", lastWrite: "2026-01-01T03:00:00.000Z" }];

Deno.test("give-up tells what would be lost, and does it only with --yes", async () => {
  await withStub(() => Response.json({ done: true, recoveries }), async (run, sent) => {
    const { stdout } = await run(["give-up", "n4", "n5"]);
    match(stdout, /2 +│ n1 +│ 2026-01-01T03.*even acknowledged ones.*Nothing was changed/s);
    match((await run(["give-up", "n4", "n5", "--yes"])).stdout, /\ndone: removed n4, n5/);
    equal(sent[0].path, "/v1/admin/cluster/give-up");
    deepEqual(
      sent.map(({ body }) => JSON.parse(body)),
      [true, false].map((dryRun) => ({ names: ["n4", "n5"], dryRun })),
    );
    const json = await run(["give-up", "n4", "-o", "json"]);
    deepEqual(JSON.parse(json.stdout), { done: true, recoveries });
  });
});

Deno.test("give-up fails if a shard has no leader yet", async () => {
  await withStub(() => Response.json({ done: true, changing: true, recoveries }), async (run) => {
    const { exitCode, stderr } = await run(["give-up", "n4", "--yes"]);
    equal(exitCode, 1);
    match(stderr, /has no leader yet/);
  });
});

Deno.test("give-up waits for the reconciliation, and prints its report", async () => {
  const states = [
    { phase: "reconciling", report: [] },
    { phase: "done", report: ["index: valid"] },
  ];
  const answer = () => Response.json({ done: true, recoveries, reconciliation: states.shift() });
  await withStub(answer, async (run, sent) => {
    match((await run(["give-up", "n4", "--yes"])).stdout, /index: valid\nAll shards have the same/);
    deepEqual(sent.map(({ body }) => JSON.parse(body).dryRun), [false, true]);
  });
});
