/**
 * The alert rules, the metrics and the runbooks agree with the table of problems.
 *
 * @module
 */
import { deepEqual, equal, ok } from "node:assert/strict";
import { metricCatalog } from "../../server/telemetry/metric_catalog.ts";
import { lostFilesRemedy, problemTable } from "../../server/telemetry/problem_table.ts";
import { alertRules, alertRulesText, rulesFile } from "../docs/problem_reference.ts";
import { brokenLinks } from "../lint/document_rules.ts";
import { canUse } from "../support/installed_programs.ts";
import { testRules } from "./promtool.ts";

const problems = Object.entries(problemTable);

Deno.test("The generated alert rules are up to date", () => {
  const text = Deno.readTextFileSync(rulesFile).replaceAll("\r\n", "\n");
  ok(text === alertRulesText(), "Run `deno task docs`");
});

Deno.test("Critical problems come first", () => {
  const severities = problems.map(([, { severity }]) => severity);
  deepEqual(severities, severities.toSorted());
});

Deno.test("The metrics and alerts of every problem exist, and an alert reads its metric", () => {
  const rules = alertRules();
  equal(new Set(rules.map(({ alert }) => alert)).size, rules.length);
  const metrics = Object.entries(metricCatalog).map(([path, [, , name = path]]) => name);
  for (const [code, { metric, alert, metricAlerts = [], whyNoAlert }] of problems) {
    ok(metric === undefined || metrics.includes(metric), `${code}: ${metric}`);
    const named = metricAlerts.map((name) => rules.find(({ alert }) => alert === `Ankylo${name}`));
    ok(!named.includes(undefined), `${code}: ${metricAlerts}`);
    ok(alert || whyNoAlert || named.some((rule) => rule?.expr.includes(`ankylo_${metric}`)), code);
  }
});

Deno.test("Every problem names a section of a runbook that exists", () => {
  const paths = [lostFilesRemedy, ...Object.values(problemTable)]
    .map(({ runbook }) => `docs/runbooks/${runbook}`);
  const tree = new Map(
    paths.map((path) => path.split("#")[0])
      .map((path) => [path, Deno.readTextFileSync(new URL(`../../${path}`, import.meta.url))]),
  );
  tree.set("PROBLEMS.md", paths.map((path) => `[runbook](${path})`).join("\n\n"));
  deepEqual(brokenLinks(tree).filter((problem) => problem.startsWith("PROBLEMS.md")), []);
});

Deno.test({
  name: "A generated alert fires for the cluster that has its problem, and for no other",
  ignore: !canUse("promtool"),
  async fn() {
    const alerted = problems.flatMap(([code, { alert }]) => alert ? [{ code, ...alert }] : []);
    const minutes = Math.max(...alerted.map(({ delayMinutes }) => delayMinutes));
    await testRules([{
      interval: "1m",
      input_series: alerted.flatMap(({ code }) => [
        { series: `ankylo_problem{job="${code}",code="${code}"}`, values: `1x${minutes}` },
        { series: `ankylo_problem{job="healthy",code="${code}"}`, values: `0x${minutes}` },
      ]),
      promql_expr_test: [{
        expr: 'sum by (alertname, job) (ALERTS{alertstate="firing"})',
        eval_time: `${minutes}m`,
        exp_samples: alerted.map(({ code, name }) => (
          { value: 1, labels: `{alertname="Ankylo${name}",job="${code}"}` }
        )),
      }],
    }]);
  },
});
