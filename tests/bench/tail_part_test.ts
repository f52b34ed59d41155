import { deepEqual, equal, match } from "node:assert/strict";
import { judge } from "./report.ts";
import { Samples } from "./samples.ts";
import { counterTotal, curveAt, curveOf, percents, type TailRun } from "./tail_figures.ts";
import { addTailSamples, tailPlot } from "./tail_part.ts";

function runOf(latencyMs: number, changes: Partial<TailRun> = {}): TailRun {
  const curve = percents.map(() => latencyMs);
  return {
    ...{ puts: curve, gets: curve, sendDelays: curve },
    ...{ failedCount: 0, flushCounts: [5, 5, 5], compactionCounts: [1, 1, 1], ...changes },
  };
}

/** Returns the verdicts on p99, p99.9 and failures. */
function verdicts(ankylo: TailRun[], etcd: TailRun[] = ankylo.map(() => runOf(10))): string[] {
  const samples = new Samples();
  addTailSamples(samples, "3 nodes", { ankylo, etcd });
  return judge(samples).filter(({ goal }) => goal.metric.startsWith("open loop, 3 nodes"))
    .map(({ verdict }) => verdict);
}

Deno.test("curveOf() takes the percentiles of the successful requests", () => {
  const curve = curveOf(Float64Array.from({ length: 250 }, (_, at) => at < 200 ? 200 - at : NaN));
  deepEqual([50, 99, 100].map((percent) => curveAt(curve, percent)), [100, 198, 200]);
  equal(curveAt(curveOf(Float64Array.of(NaN)), 50), NaN);
});

Deno.test("counterTotal() sums the labels of one counter", () => {
  const text = '# HELP a_total 9\na_total{shard="1"} 2\na_total 3\na_total_bytes 100\n';
  equal(counterTotal(text, "a_total"), 5);
  equal(counterTotal(text, "b_total"), 0);
});

Deno.test("the tail verdict is the median ratio to etcd", () => {
  deepEqual(verdicts([runOf(5), runOf(4), runOf(90)]), ["reached", "reached", "reached"]);
  deepEqual(verdicts([runOf(15)]), ["required", "required", "reached"]);
  deepEqual(verdicts([runOf(16)]), ["missed", "missed", "reached"]);
});

Deno.test("the tail has no verdict unless every node flushed and compacted in every run", () => {
  match(verdicts([runOf(1), runOf(1, { flushCounts: [5, 0, 5] })])[0], /^undecided.*flush/);
  match(verdicts([runOf(1, { compactionCounts: [1, 1, 0] })])[1], /^undecided.*compact/);
});

Deno.test("the tail has no verdict without etcd or with failures, and ours miss a goal", () => {
  match(verdicts([runOf(1)], [])[0], /^undecided.*etcd/);
  match(verdicts([runOf(1)], [runOf(9, { failedCount: 1 })])[0], /^undecided.*etcd/);
  const [p99, , failures] = verdicts([runOf(1), runOf(1), runOf(1, { failedCount: 1 })]);
  match(p99, /^undecided.*Ankylo/);
  equal(failures, "missed");
});

Deno.test("tailPlot() draws the median of the runs on a logarithmic axis", () => {
  const svg = tailPlot(
    { nodeCount: 1, perSecond: 3_000 },
    {
      ankylo: [runOf(2), runOf(10), runOf(700)],
      etcd: [runOf(100, { gets: percents.map(() => 1) })],
    },
  );
  const lines = [...svg.matchAll(/points="0,(\d+) [^"]* 372,\1"/g)];
  deepEqual(lines.map(([, y]) => Number(y)), [105, 0, 105, 210]);
  match(svg, />1 ms<.*>10 ms<.*>100 ms<.*>p50<.*>p99\.9</s);
});
