import { deepEqual, equal, match } from "node:assert/strict";
import { ShardError } from "../../../../../server/node/mod.ts";
import type { ArchiveFigures } from "../../../../../server/api/routes/monitoring/overview_figures.ts";
import {
  backupVerdict,
  clusterVerdict,
  type VerdictFacts,
} from "../../../../../server/api/routes/monitoring/overview_verdict.ts";
import {
  type ClusterProblemCode,
  problemCodes,
  problemTable,
} from "../../../../../server/telemetry/problem_table.ts";
import { harness, idleNode } from "../../../../support/server/harness.ts";
import { memberView } from "../../../../support/server/memory_cluster.ts";

const node = (name: string, reported = true) => ({ name, role: "data", alive: true, reported });
const healthy: VerdictFacts = {
  nodes: [node("a"), node("b"), node("c")],
  nonVoters: [],
  shards: { count: 8 },
  canWrite: true,
  canLoseCount: 1,
  standby: null,
  archives: [],
  problems: [],
};
const standby = { from: "s3://b", isRestore: false, lagMs: 3_000 };
const having = (code: ClusterProblemCode, job?: string) => ({
  problems: [{ code, severity: problemTable[code].severity, detail: code, job }],
});

Deno.test("clusterVerdict() is healthy only if all facts are known", () => {
  const cases: [Partial<VerdictFacts>, string, string][] = [
    [{}, "healthy", "Healthy"],
    [{ nodes: [node("a")], canLoseCount: 0 }, "healthy", "Healthy, single node"],
    [{ standby }, "healthy", "Standby"],
    [{ nodes: [node("a"), node("b", false)] }, "unknown", "Health unknown"],
    [{ whyIncomplete: "a was removed" }, "unknown", "Health unknown"],
    [{ awaitedBackup: "s3://b" }, "unknown", "First backup pending"],
    [{ archives: [{ windowState: "threatened" } as ArchiveFigures] }, "unknown", "Health unknown"],
    [{ standby: { ...standby, lagMs: null } }, "unknown", "Standby, loading"],
    [{ standby: { ...standby, isRestore: true } }, "unknown", "Restore in progress"],
    [having("node_silent"), "warning", "Degraded"],
    [{ ...having("node_silent"), canLoseCount: 0 }, "warning", "Degraded, no fault tolerance"],
    [{ ...having("standby_late"), standby }, "warning", "Standby, with warnings"],
    [having("switched_over"), "warning", "Read-only"],
    [{ canWrite: false }, "critical", "Writes are unavailable"],
  ];
  for (const [facts, ...wanted] of cases) {
    const { state, headline } = clusterVerdict({ ...healthy, ...facts });
    deepEqual([state, headline], wanted);
  }
});

Deno.test("clusterVerdict() has the severity of any problem", () => {
  for (const code of problemCodes) {
    equal(clusterVerdict({ ...healthy, ...having(code) }).state, problemTable[code].severity);
  }
});

Deno.test("backupVerdict() follows the problems, and the worst archive", () => {
  const archive = {
    target: "t",
    phase: "shipping",
    windowState: "restorable",
    rpoMs: 0,
    lastDrill: null,
  };
  const stateOf = (given: object, problems = healthy.problems) =>
    backupVerdict({ archives: [archive, { ...archive, ...given }] as ArchiveFigures[], problems })
      ?.state;
  equal(backupVerdict({ archives: [], problems: [] }), null);
  equal(stateOf({}, having("job_failing", "flush").problems), "healthy");
  equal(stateOf({}, having("job_failing", "recovery_window").problems), "warning");
  equal(stateOf({}, having("drill_failed").problems), "warning");
  equal(stateOf({ windowState: "threatened" }), "warning");
  const windows = ["none", "unknown", undefined].map((windowState) => ({ windowState }));
  for (const given of [{ phase: "silent" }, { phase: "watching" }, ...windows]) {
    equal(stateOf(given), "unknown");
  }
});

Deno.test("The overview and the metrics show the same verdict", async () => {
  const h = harness({}, idleNode());
  const expect = async (state: string, codes: string[], detail: RegExp): Promise<void> => {
    const { verdict, problems } = await (await h.send("GET", "/v1/overview")).json();
    deepEqual([verdict.state, problems.map(({ code }: { code: string }) => code)], [state, codes]);
    match(verdict.detail, detail);
    const metrics = await (await h.send("GET", "/metrics")).text();
    const set = metrics.matchAll(/^ankylo_(?:health|problem)\{\w+="(\w+)"\} 1$/gm);
    deepEqual([...set].map(([, label]) => label), [state, ...codes]);
  };
  await expect("healthy", [], /not replicated/);
  const { links } = h.server.context.node;
  const { list } = links;
  links.list = () => Promise.reject(new ShardError("no_leader", "No leader"));
  await expect("unknown", [], /links/);
  links.list = list;
  Object.assign(h.cluster, { damage: "NODE was deleted while the node ran" });
  await expect("critical", ["data_damaged"], /were lost/);
  const { problems: [lost] } = await (await h.send("GET", "/v1/overview")).json();
  equal(lost.runbook, "docs/runbooks/deleted_files.md");
  match(lost.nextStep, /^Do not restart/);
  h.closing.abort();
});

Deno.test("GET /v1/series names the members whose failures it lacks", async () => {
  const h = harness();
  h.cluster.shown = [memberView("node1"), memberView("node2")];
  deepEqual((await (await h.send("GET", "/v1/series")).json()).missing, ["node2"]);
});
