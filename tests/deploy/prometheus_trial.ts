/**
 * Alerts and panels, on a real scrape of a real cluster.
 *
 * @module
 */
import { deepEqual, equal, fail, ok } from "node:assert/strict";
import { put } from "../cluster/cluster_life.ts";
import { runCommand } from "../support/command_process.ts";
import { sh } from "../support/programs.ts";
import { RunningProcess } from "../support/running_process.ts";
import { ServerProcess } from "../support/server_process.ts";
import { eventually, generated, root, tell, trial } from "./trials.ts";

/** A query of a panel of Grafana. */
interface Query {
  readonly expr: string;
  readonly legendFormat?: string;
}

async function ask(path: string) {
  const { status, error, data } = await (await fetch(`http://127.0.0.1:9090/api/v1/${path}`))
    .json();
  equal(status, "success", `${path}: ${error}`);
  return data;
}

trial("Prometheus has every metric of alerts, data for every panel, and notices a dead node", [
  "prometheus",
  "promtool",
], async ({ folder, stack, startCluster }) => {
  const cluster = await startCluster({ arguments: ["--archive", `file://${folder}/archive`] });
  const [node] = cluster.nodes;
  const alerts = Deno.readTextFileSync(`${root}deploy/prometheus/alerts.yaml`);
  const panels = Deno.readTextFileSync(`${root}deploy/grafana/dashboard.json`);
  Deno.writeTextFileSync(`${folder}/alerts.yaml`, alerts);
  const standby = await ServerProcess.start({
    dataDirectory: folder,
    arguments: [
      "--data-dir",
      `${folder}/standby`,
      "--follow",
      `file://${folder}/archive`,
      "--peer-listen",
      "127.0.0.1:0",
    ],
  });
  stack.defer(() => standby.kill());
  const scraped = await generated(node, "prometheus");
  const config = scraped.replace("10s", "2s\n  evaluation_interval: 2s") +
    `      - targets: ["${new URL(standby.url).host}"]\n`;
  Deno.writeTextFileSync(`${folder}/config`, config);
  await sh(`promtool check config ${folder}/config ${root}deploy/prometheus/plaintext.yaml
    promtool check config --syntax-only ${root}deploy/prometheus/prometheus.yaml
    promtool test rules ${root}tests/deploy/alerts.yaml`);
  const args = [`--config.file=${folder}/config`, `--storage.tsdb.path=${folder}/series`];
  stack.use(new RunningProcess(args, { program: "prometheus" }));
  await eventually(() => runCommand("backup", "drill", "--url", node.url));

  const west = await startCluster({ nodeCount: 1 });
  await runCommand("link", "add", "west", west.nodes[0].url, "--as", "east", "--url", node.url);

  const used = new Set((alerts + panels).match(/(?<!name: )\bankylo_\w+/g));
  // These nodes have no certificates.
  used.delete("ankylo_certificate_end_time");
  // The figures of a drill come with the next look of the schedule.
  await eventually(
    async () => deepEqual([...used.difference(new Set(await ask("label/__name__/values")))], []),
    120_000,
  );
  const queries = (JSON.parse(panels).panels as { targets?: Query[] }[])
    .flatMap(({ targets }) => targets ?? []);
  await eventually(async () => {
    await put(node, "user/1", "Ada");
    await (await node.ask("/v1/kv/none")).bytes();
    for (const query of queries) await checkPanel(query);
  });
  tell(`${used.size} metrics, ${queries.length} queries of panels`);

  await node.kill();
  const query = `ALERTS{instance="${new URL(node.url).host}"} and on (instance) up == 0`;
  await eventually(async () =>
    equal((await ask(`query?${new URLSearchParams({ query })}`)).result.length > 0, true)
  );
});

/** Checks that a panel has a number to show, and that no two of its lines have the same name. */
async function checkPanel({ expr, legendFormat = "" }: Query): Promise<void> {
  const query = expr.replaceAll("$__rate_interval", "1m").replaceAll("$job", "ankylo")
    .replaceAll(/\$(cluster|namespace|release)/g, "");
  const lines: { metric: Record<string, string>; value: [number, string] }[] =
    (await ask(`query?${new URLSearchParams({ query })}`)).result;
  ok(lines.some(({ value }) => Number.isFinite(Number(value[1]))), `${expr} has no data`);
  const names = lines.map(({ metric }) =>
    legendFormat.replaceAll(
      /\{\{(\w+)\}\}/g,
      (_, label) => metric[label] ?? fail(`${expr} has no ${label}`),
    )
  );
  equal(new Set(names).size, names.length, `${expr} has the lines ${names}`);
}
