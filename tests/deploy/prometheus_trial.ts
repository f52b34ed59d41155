/**
 * Alerts and panels, on a real scrape of a real cluster.
 *
 * @module
 */
import { deepEqual, equal } from "node:assert/strict";
import { runCommand } from "../command_process.ts";
import { sh } from "../programs.ts";
import { RunningProcess } from "../running_process.ts";
import { eventually, generated, root, tell, trial } from "./trials.ts";

async function ask(path: string) {
  const { status, error, data } = await (await fetch(`http://127.0.0.1:9090/api/v1/${path}`))
    .json();
  equal(status, "success", `${path}: ${error}`);
  return data;
}

trial("Prometheus finds every metric of alerts and panels, and notices a dead node", [
  "prometheus",
  "promtool",
], async ({ folder, stack, startCluster }) => {
  const cluster = await startCluster({ arguments: ["--archive", `file://${folder}/archive`] });
  const [node] = cluster.nodes;
  const alerts = Deno.readTextFileSync(`${root}deploy/prometheus/alerts.yaml`);
  const panels = Deno.readTextFileSync(`${root}deploy/grafana/dashboard.json`);
  Deno.writeTextFileSync(`${folder}/alerts.yaml`, alerts);
  const config = (await generated(node, "prometheus")).replace(
    "10s",
    "2s\n  evaluation_interval: 2s",
  );
  Deno.writeTextFileSync(`${folder}/config`, config);
  await sh(`promtool check config ${folder}/config ${root}deploy/prometheus/prometheus.yaml
    promtool test rules ${root}tests/deploy/alerts.yaml`);
  const args = [`--config.file=${folder}/config`, `--storage.tsdb.path=${folder}/series`];
  stack.use(new RunningProcess(args, { program: "prometheus" }));
  await eventually(() => runCommand("backup", "drill", "--url", node.url));

  const used = new Set((alerts + panels).match(/(?<!name: )\bankylo_\w+/g));
  // The figures of a drill come with the next look of the schedule.
  await eventually(
    async () => deepEqual([...used.difference(new Set(await ask("label/__name__/values")))], []),
    120_000,
  );
  const queries = [...panels.matchAll(/"expr": (".*")/g)].map(([, text]) =>
    JSON.parse(text).replaceAll(/\$__\w+/g, "1m").replaceAll(/\$\w+/g, ".*")
  );
  for (const query of queries) await ask(`query?${new URLSearchParams({ query })}`);
  tell(`${used.size} metrics, ${queries.length} queries of panels`);

  await node.kill();
  const query = `ALERTS{instance="${new URL(node.url).host}"} and on (instance) up == 0`;
  await eventually(async () =>
    equal((await ask(`query?${new URLSearchParams({ query })}`)).result.length > 0, true)
  );
});
