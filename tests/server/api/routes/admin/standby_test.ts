/**
 * A cluster that takes its data from an archive, over HTTP.
 *
 * @module
 */
import { deepEqual, equal, match } from "node:assert/strict";
import type { NodeView } from "../../../../../server/requests/context/context.ts";
import type { StandbyView } from "../../../../../server/node/mod.ts";
import { versionMax } from "../../../../../storage/mod.ts";
import { harness, idleNode, problem } from "../../../../support/server/harness.ts";

const path = "/v1/admin/standby";
const view: StandbyView = {
  from: "file:///backup",
  past: "shop-3f2a91c4",
  delayMs: 3_600_000,
  isPaused: false,
  until: undefined,
  end: undefined,
  position: 1_790_000_000_000_001,
  lagMs: 12.4,
  waiting: undefined,
  progress: { doneBytes: 1, totalBytes: 4 },
};

function withStandby(work: Partial<NonNullable<NodeView["standby"]>>) {
  const done = () => Promise.resolve({ isDone: true } as const);
  const standby = {
    here: view,
    view: () => Promise.resolve(view),
    follow: done,
    promote: done,
    pause: done,
    resume: done,
    planPromotion: () => Promise.resolve({ code: "no_standby", reason: "It is none" }),
    ended: () => Promise.resolve({ ...view, end: "over" }),
    ...work,
  };
  return harness({}, idleNode({ standby }));
}

Deno.test("getStandby shows the archive, and the time whose data clients see", async () => {
  const body = await (await withStandby({}).send("GET", path)).json();
  deepEqual(body, {
    from: "file:///backup",
    past: "shop-3f2a91c4",
    time: "2026-09-21T14:13:20.000001Z",
    lagMs: 12,
    delay: "1h",
    paused: false,
    until: null,
    ended: null,
    warnings: [],
    notRestored: [],
    waiting: null,
  });
  const none = withStandby({ here: undefined, view: () => Promise.resolve(undefined) });
  await problem(await none.send("GET", path), 404, "not_found");
  equal((await (await none.send("GET", "/v1/status")).json()).standby, null);
  const status = await (await withStandby({}).send("GET", "/v1/status")).json();
  deepEqual(status.standby, { from: "file:///backup", lagMs: 12 });
  const metrics = await (await withStandby({}).send("GET", "/metrics")).text();
  match(metrics, /^ankylo_standby_lag_seconds 0\.012$/m);
});

Deno.test("getOverview tells of a standby until it has ended", async () => {
  const read = async (given: Partial<StandbyView>) => {
    const h = withStandby({ here: { ...view, ...given } });
    return (await (await h.send("GET", "/v1/overview")).json()).standby;
  };
  const told = { from: "file:///backup", isRestore: false, lagMs: 12, delayMs: 3_600_000 };
  deepEqual(await read({}), told);
  deepEqual(await read({ until: 1, position: 0 }), { ...told, isRestore: true, lagMs: null });
  equal(await read({ end: "promoted" }), null);
});

Deno.test("startRestore begins a job, to the newest moment unless one is given", async () => {
  const asked: unknown[] = [];
  const h = withStandby({
    follow: (request) => {
      asked.push(request);
      return Promise.resolve({ isDone: true });
    },
  });
  const started = await h.post(path, { from: "file:///backup" });
  equal(started.status, 202);
  const { id, kind, parameters } = await started.json();
  deepEqual([kind, parameters], ["restore", { from: "file:///backup" }]);
  const job = await (await h.send("GET", `/v1/admin/jobs/${id}`)).json();
  deepEqual([job.state, job.result.ended], ["done", "over"]);
  await h.post(path, {
    from: "file:b",
    past: "p",
    to: "2026-09-21T14:13:20.000001Z",
    renewTtl: true,
  });
  deepEqual(asked, [
    { from: "file:///backup", past: undefined, until: versionMax, renewsTtl: undefined },
    {
      from: "file:b",
      past: "p",
      until: 1_790_000_000_000_001,
      renewsTtl: true,
      isWallTime: true,
      mayBeCommitTime: true,
    },
  ]);
  await problem(await h.post(path, {}), 400, "invalid_request");
});

Deno.test("startRestore and promoteStandby say why the cluster refuses", async () => {
  const refusal = { isDone: false, code: "not_empty", reason: "It has keys" } as const;
  const refuse = () => Promise.resolve(refusal);
  const h = withStandby({ follow: refuse, promote: refuse });
  const refused = await problem(await h.post(path, { from: "file:b" }), 409, "refused");
  deepEqual([refused.reason, refused.detail], ["not_empty", "Operation refused: It has keys"]);
  await problem(await h.send("POST", `${path}/promote`), 409, "refused");
  const job = await (await withStandby({}).send("POST", `${path}/promote`)).json();
  equal(job.kind, "promotion");
});

Deno.test("promoteStandby takes no target and no dry run, which an older server would ignore", async () => {
  const asked: unknown[] = [];
  const h = withStandby({
    promote: ({ to, force }) => {
      asked.push([to, force]);
      return Promise.resolve({ isDone: true });
    },
  });
  for (const body of [{ to: "latest" }, { dryRun: true }]) {
    await problem(await h.post(`${path}/promote`, body), 400, "invalid_request");
  }
  await problem(await h.post(`${path}/promote/to`, { to: "soon" }), 400, "invalid_request");
  await h.post(`${path}/promote`, { force: true });
  await h.post(`${path}/promote/to`, { to: "latest" });
  await problem(await h.post(`${path}/promote/check`, {}), 409, "refused");
  deepEqual(asked, [[undefined, true], ["latest", undefined]]);
});
