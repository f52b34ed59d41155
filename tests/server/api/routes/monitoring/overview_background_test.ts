import { deepEqual, doesNotMatch, equal, match } from "node:assert/strict";
import type { NodeView } from "../../../../../server/requests/context/context.ts";
import { type JobTrouble } from "../../../../../server/node/mod.ts";
import type { ClusterProblem } from "../../../../../server/api/routes/monitoring/overview_problems.ts";
import { harness, idleNode, usageReport } from "../../../../support/server/harness.ts";
import { listOf, west } from "../../../../support/server/link_view.ts";
import { grant } from "../../../requests/access/made_tokens.ts";

const root = { authorization: "Bearer r" };

function serving(node: Partial<NodeView>) {
  const h = harness({ tokens: [{ name: "root", token: "r" }] }, idleNode(node));
  return {
    ...h,
    problems: async (headers: HeadersInit = root): Promise<ClusterProblem[]> =>
      (await (await h.send("GET", "/v1/overview", { headers })).json()).problems,
    metrics: async () => await (await h.send("GET", "/metrics", { headers: root })).text(),
    [Symbol.dispose]: () => h.closing.abort(),
  };
}

Deno.test("A failing job is a problem and a metric, and only operators see its error", async () => {
  const common = { durationMs: 40_000, otherCount: 0 };
  const troubles: JobTrouble[] = [
    {
      ...common,
      job: "flush",
      state: "failing",
      subject: "shard 2",
      otherCount: 3,
      reason: "secret/.",
    },
    { ...common, job: "of_a_newer_release", state: "stalled" },
  ];
  using h = serving({ jobs: { troubles, add() {}, lastErrorOf: () => undefined } });
  deepEqual((await h.problems()).map(({ code, job, detail }) => [code, job, detail]), [
    [
      "job_failing",
      "flush",
      "Flushing (shard 2 and 3 more) on node1 has been failing for 40 s: secret/",
    ],
    [
      "job_stalled",
      "of_a_newer_release",
      "The job of_a_newer_release on node1 has made no progress for 40 s",
    ],
  ]);
  const seen = await h.problems(await grant(h.cluster, { name: "reader" }, { "a/": "read" }));
  equal(seen.length, 2);
  doesNotMatch(JSON.stringify(seen), /secret/);
  const metrics = await h.metrics();
  match(metrics, /^ankylo_job_failing\{kind="flush"\} 1$/m);
  match(metrics, /^ankylo_job_failing\{kind="compaction"\} 0$/m);
  match(metrics, /^ankylo_job_stalled\{kind="flush"\} 0$/m);
});

Deno.test("A standby is late two minutes beyond its delay, but not before it has data", async () => {
  const cases = [
    [{ lagMs: 119_000 }, 119, false],
    [{ lagMs: 121_000 }, 121, true],
    [{ lagMs: 3_660_000, delayMs: 3_600_000 }, 60, false],
    [{ lagMs: 3_800_000, delayMs: 3_600_000 }, 200, true],
    [{ lagMs: 1e12, position: 0 }, undefined, false],
    [{ lagMs: 1e6, until: 5 }, undefined, false],
    [{ lagMs: 1e6, end: "promoted" }, undefined, false],
  ] as const;
  for (const [state, excessSeconds, isLate] of cases) {
    const here = { from: "s3://a", position: 1, delayMs: 0, ...state };
    using h = serving({ standby: { here } as NodeView["standby"] });
    deepEqual((await h.problems()).map(({ code }) => code), isLate ? ["standby_late"] : []);
    const shown = /^ankylo_standby_excess_lag_seconds (.*)$/m.exec(await h.metrics())?.[1];
    equal(shown, excessSeconds?.toString());
  }
});

Deno.test("A paused standby and an unfinished switchover are problems", async () => {
  const here = { from: "s3://a", position: 1, delayMs: 0, lagMs: 0, isPaused: true };
  using h = serving({ standby: { here } as NodeView["standby"] });
  const switchover = { successor: "http://west", isDone: false };
  Object.assign(h.server.context.cluster, { switchover });
  deepEqual(
    (await h.problems()).map(({ code }) => code),
    ["switchover_unfinished", "standby_paused"],
  );
  match(await h.metrics(), /^ankylo_switchover_unfinished 1$/m);
});

Deno.test("An exceeded quota is a problem until it is raised", async () => {
  using h = serving({ quotaUsage: () => Promise.resolve([usageReport([["secret/", 2_000, 0]])]) });
  const setQuota = (bytes: number) =>
    h.send("PUT", "/v1/admin/quotas?prefix=secret/", {
      body: JSON.stringify({ bytes }),
      headers: { ...root, "content-type": "application/json" },
    });
  await setQuota(1_000);
  const [{ code, detail }] = await h.problems();
  equal(code, "quota_exceeded");
  match(detail, /secret\/.* uses 200 %/);
  const [hidden] = await h.problems(await grant(h.cluster, { name: "reader" }, { "a/": "read" }));
  doesNotMatch(hidden.detail, /secret/);
  await setQuota(3_000);
  deepEqual(await h.problems(), []);
});

Deno.test("Keys that differed in a link's last check are a problem and a metric", async () => {
  using h = serving({
    links: { ...idleNode().links, list: listOf({ ...west, differingCount: 2 }) },
  });
  deepEqual((await h.problems()).map(({ code }) => code), ["link_differs"]);
  match(await h.metrics(), /^ankylo_link_differing_keys\{link="west"\} 2$/m);
});
