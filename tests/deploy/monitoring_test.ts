/**
 * The alert rules, the Grafana dashboard and the manual agree with the routes and jobs.
 *
 * @module
 */
import { deepEqual, doesNotMatch, match, ok } from "node:assert/strict";
import { fileURLToPath } from "node:url";
import { backgroundJobs } from "../../server/node/mod.ts";
import { healthRoutes } from "../../server/api/routes/monitoring/health.ts";
import { metricLabels } from "../../server/telemetry/metric_catalog.ts";
import { metricsText } from "../../server/telemetry/metrics.ts";
import { alertRules, clusterLabels } from "../docs/problem_reference.ts";
import { canUse } from "../support/installed_programs.ts";
import { isLongRun } from "../support/share.ts";
import { testRules } from "./promtool.ts";

const root = fileURLToPath(new URL("../../", import.meta.url));
const rulesPath = `${root}deploy/prometheus/alerts.yaml`;
const jobsPage = "reference/background-jobs.md";

/** Returns the rows of the manual's table under a heading, as the words in code spans and the last cell. */
function rowsUnder(heading: string, page: string) {
  const section = Deno.readTextFileSync(`${root}docs/${page}`).split("\n## ")
    .find((text) => text.startsWith(heading)) ?? "";
  return section.split("\n").filter((line) => line.startsWith("| `")).map((line) => {
    const cells = line.split("|").slice(1, -1).map((cell) => cell.trim());
    const names = cells.map((cell) => [...cell.matchAll(/`(\w+)`/g)].map(([, name]) => name));
    return { name: names[0][0], names, last: cells.at(-1) };
  });
}

/** Returns the documented jobs. Only the exceptions have a problem of their own. */
function documentedJobs() {
  const exceptions = rowsUnder("Exceptions", jobsPage);
  return rowsUnder("Jobs", jobsPage).map(({ name, last }) => {
    const cells = exceptions.find((row) => row.name === name)?.names;
    return {
      name,
      last,
      problem: cells?.[1][0],
      alerts: cells?.[2] ?? ["JobFailing", "JobStalled"],
    };
  });
}

Deno.test("Every query for failed requests leaves out exactly the probes and scrapes", () => {
  const etcd = ["etcdHealth", "etcdVersion", "etcdHealthCheck", "etcdHealthWatch"];
  const probes = [...healthRoutes.map(({ operation }) => operation), "getMetrics", ...etcd].sort();
  const { panels } = JSON.parse(Deno.readTextFileSync(`${root}deploy/grafana/dashboard.json`));
  const selector = /ankylo_http_requests_total(\{[^}]*\})?/g;
  const inPanels = (panels as { targets?: { expr: string }[] }[])
    .flatMap(({ targets = [] }) => targets.flatMap(({ expr }) => expr.match(selector) ?? []))
    .filter((text) => text.includes("5xx"));
  const inRules = Deno.readTextFileSync(rulesPath).match(selector) ?? [];
  ok(inPanels.length > 0 && inRules.length > 0);
  for (const text of [...inPanels, ...inRules]) {
    deepEqual(/operation!~"([^"]*)"/.exec(text)?.[1].split("|").sort(), probes, text);
  }
});

Deno.test("No metric depends on a label that Prometheus attaches", () => {
  deepEqual(
    Object.values(metricLabels).flat().filter((name) =>
      /^(cluster|job|namespace|instance)$/.test(name)
    ),
    [],
  );
  const text = metricsText({ archive: { t: { jobs: { full: { successCount: 1 } } } } });
  match(text, /^ankylo_archive_job_successes_total\{target="t",kind="full"\} 1$/m);
});

Deno.test("Every aggregation and join of the alert rules keeps the labels of the cluster", () => {
  for (const { alert, expr } of alertRules()) {
    doesNotMatch(expr, /\b(sum|min|max|avg|count|group) *\(/, alert);
    for (const [, labels] of expr.matchAll(/\b(?:by|on) *\(([^)]*)\)/g)) {
      deepEqual(clusterLabels.filter((name) => !labels.split(", ").includes(name)), [], alert);
    }
  }
});

Deno.test("Every query of the Grafana dashboard selects one cluster", () => {
  const { panels, templating }: {
    panels: { targets?: { expr: string }[] }[];
    templating: { list: { name: string; query: string }[] };
  } = JSON.parse(Deno.readTextFileSync(`${root}deploy/grafana/dashboard.json`));
  const selectors = panels.flatMap(({ targets = [] }) =>
    targets.flatMap(({ expr }) => expr.match(/ankylo_\w+(\{[^}]*\})?/g) ?? [])
  );
  ok(selectors.length > 20);
  for (const label of clusterLabels) {
    const variable = templating.list.find(({ query }) => query.endsWith(`, ${label})`))?.name;
    deepEqual(selectors.filter((text) => !text.includes(`${label}="$${variable}"`)), [], label);
  }
});

Deno.test({
  name: "A healthy cluster does not silence the alerts of another, whichever label separates them",
  ignore: !canUse("promtool"),
  async fn() {
    await testRules(clusterLabels.map((label) => ({
      interval: "1m",
      input_series: Object.entries({ shop: "1x5 0x70", mail: "1x76" }).flatMap(([name, values]) => [
        { series: `ankylo_archive_protected{${label}="${name}",target="file:///backup"}`, values },
        { series: `ankylo_member_alive{${label}="${name}",member="node2"}`, values },
      ]),
      promql_expr_test: [{
        expr: `sum by (alertname, ${label}) (ALERTS{alertstate="firing"})`,
        eval_time: "70m",
        exp_samples: ["ArchiveNotProtected", "MemberLost"].map((alert) => (
          { value: 1, labels: `{alertname="Ankylo${alert}",${label}="shop"}` }
        )),
      }],
    })));
  },
});

Deno.test("The manual lists every background job, with its problems and its time", () => {
  deepEqual(
    documentedJobs().map(({ name, problem, last }) => [name, problem, last]),
    Object.entries(backgroundJobs).map(([name, { problem, stallMs }]) => [
      name,
      problem,
      stallMs ? `${stallMs / 60_000} min` : "",
    ]),
  );
});

Deno.test({
  name: "Every background job fires the alert that the manual names, a minute after it is reported",
  ignore: !isLongRun || !canUse("promtool"),
  async fn() {
    const cases = documentedJobs().flatMap(({ name, alerts, last }) =>
      ["failing", ...last === "" ? [] : ["stalled"]].map((state, place) => (
        { name, state, alert: alerts[place] ?? alerts[0], instance: `${name} ${state}` }
      ))
    );
    const test = {
      interval: "1m",
      input_series: cases.map(({ name, state, instance }) => (
        { series: `ankylo_job_${state}{instance="${instance}",kind="${name}"}`, values: "1 1" }
      )),
      promql_expr_test: [{
        expr: 'sum by (alertname, instance) (ALERTS{alertstate="firing"})',
        eval_time: "1m",
        exp_samples: cases.map(({ alert, instance }) => (
          { value: 1, labels: `{alertname="Ankylo${alert}",instance="${instance}"}` }
        )),
      }],
    };
    await testRules([test]);
  },
});
