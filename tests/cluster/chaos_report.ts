/**
 * The report of chaos runs: faults by kind, requests, windows without service and verdicts.
 *
 * @module
 */

/** A time of a run, from its start, and the fault that had struck last. */
export interface Span {
  readonly fault: string;
  readonly startMs: number;
  readonly endMs: number;
}

/** The result of one rule. */
export interface Verdict {
  readonly subject: string;
  readonly rule: string;
  /** Things that were judged. */
  readonly count: number;
  readonly failure: string | null;
}

/** Result of a run. */
export interface ChaosReport {
  readonly seed: number;
  readonly nodeCount: number;
  readonly shardCount: number;
  readonly durationMs: number;
  readonly faults: readonly Span[];
  /** Requests by the status of their answer; 0 for none. */
  readonly statuses: Readonly<Record<string, number>>;
  /** Calls of etcd's API, by transport, method and result. */
  readonly etcdCalls: Readonly<Record<string, number>>;
  /** Times in which no node has acknowledged a write to one key. */
  readonly windows: readonly Span[];
  readonly verdicts: readonly Verdict[];
  /** The figures of the progress checks. */
  readonly progress?: readonly string[];
  /** The last lines of each node, if a rule was broken. */
  readonly logs: Readonly<Record<string, readonly string[]>>;
}

type Table = readonly Readonly<Record<string, string | number>>[];

/** A shorter time between two writes is no window. */
const windowMsMin = 500;

/** Returns the windows without service. @param servedMs The times of acknowledged writes, in order. */
export function windowsOf(
  servedMs: readonly number[],
  { faults, durationMs }: Pick<ChaosReport, "faults" | "durationMs">,
): Span[] {
  return [...servedMs, durationMs].flatMap((endMs, index) => {
    const startMs = servedMs[index - 1] ?? 0;
    if (endMs - startMs < windowMsMin) return [];
    // The last write comes a little before the fault.
    const cause = faults.findLast((span) => span.startMs < startMs + windowMsMin);
    return { fault: cause?.fault ?? "", startMs, endMs };
  });
}

/** Returns the broken rules of a run with its faults and logs; an empty text if there are none. */
export function failureText({ seed, verdicts, faults, logs }: ChaosReport): string {
  const broken = verdicts.filter(({ failure }) => failure !== null);
  return broken.length === 0 ? "" : [
    `seed ${seed}: ${faults.map(({ fault }) => fault).join(", ")}`,
    ...broken.map(({ rule, failure }) => `BROKEN: ${rule}\n${failure}`),
    ...Object.entries(logs).map(([name, lines]) => `--- ${name}\n${lines.join("\n")}`),
  ].join("\n");
}

/** Returns the sums of some runs. @param faultNames All faults, to show those that never struck. */
export function summaryOf(
  runs: readonly ChaosReport[],
  faultNames: readonly string[],
): Readonly<Record<"verdicts" | "faults" | "requests" | "etcd", Table>> {
  const verdicts = Map.groupBy(runs.flatMap((run) => run.verdicts), ({ rule }) => rule);
  const statuses = new Set(runs.flatMap((run) => Object.keys(run.statuses)).sort());
  const calls = new Set(runs.flatMap((run) => Object.keys(run.etcdCalls)).sort());
  return {
    verdicts: [...verdicts].map(([rule, all]) => {
      const judged = sum(all.map(({ count }) => count));
      const isBroken = all.some(({ failure }) => failure !== null);
      return { rule, judged, verdict: isBroken ? "BROKEN" : judged > 0 ? "held" : "not shown" };
    }),
    faults: faultNames.map((name) => {
      const spans = (kind: "faults" | "windows") =>
        runs.flatMap((run) => run[kind]).filter(({ fault }) => fault === name);
      const lengthsMs = spans("windows").map(({ startMs, endMs }) => endMs - startMs);
      return {
        fault: name,
        count: spans("faults").length,
        windows: lengthsMs.length,
        withoutServiceMs: sum(lengthsMs),
        longestMs: Math.max(0, ...lengthsMs),
      };
    }),
    requests: [...statuses].map((status) => ({
      status: status === "0" ? "no answer" : status,
      count: sum(runs.map((run) => run.statuses[status] ?? 0)),
    })),
    etcd: [...calls].map((etcdCall) => ({
      etcdCall,
      count: sum(runs.map((run) => run.etcdCalls[etcdCall] ?? 0)),
    })),
  };
}

/** Returns a table for a terminal. */
export function tableText(table: Table): string {
  const rows = rowsOf(table);
  const widths = rows[0].map((_, column) => Math.max(...rows.map((row) => row[column].length)));
  return rows.map((row) =>
    row.map((cell, column) => cell.padEnd(widths[column])).join("  ").trimEnd()
  )
    .join("\n");
}

/** Returns the report as one page that needs no other file. */
export function reportPage({ command, summary, runs }: {
  readonly command: string;
  readonly summary: Readonly<Record<string, Table>>;
  readonly runs: readonly ChaosReport[];
}): string {
  const failure = runs.map(failureText).join("");
  const tables = Object.entries(summary).map(([name, table]) => {
    const rows = rowsOf(table).map((row, index) =>
      `<tr>${row.map((cell) => `<${index === 0 ? "th" : "td"}>${escaped(cell)}`).join("")}`
    );
    return `<h2>${name}</h2><table>${rows.join("\n")}</table>`;
  });
  return `<!doctype html><html lang="en"><meta charset="utf-8"><title>Ankylo: chaos</title>
<style>
  html { color-scheme: light dark; font: 15px/1.5 system-ui; max-width: 60em; margin: 2em auto }
  h2::first-letter { text-transform: uppercase }
  table { border-collapse: collapse }
  th, td { padding: 2px 12px; border-bottom: 1px solid #8884; text-align: right }
  tr > :first-child { text-align: left; padding-left: 0 }
  pre { overflow: auto }
  .faults { fill: #8888; stroke: Canvas } .windows { fill: #d33 }
</style>
<h1>${failure === "" ? "No rule was broken" : "A rule was broken"}</h1>
<p><code>${escaped(command)}</code></p>
${tables.join("\n")}
<h2>Runs</h2>
<p>Above, the faults. Below, windows of ${windowMsMin} ms or more in which no node took a write.</p>
${runs.map(timeLine).join("\n")}
<pre>${escaped(failure)}</pre></html>
`;
}

function timeLine(run: ChaosReport): string {
  const { seed, nodeCount, durationMs } = run;
  const share = (timeMs: number) => `${(100 * timeMs / durationMs).toFixed(2)}%`;
  const bars = (["faults", "windows"] as const).flatMap((kind, row) =>
    run[kind].map(({ fault, startMs, endMs }) =>
      `<rect class="${kind}" x="${share(startMs)}" width="${share(endMs - startMs)}" ` +
      `y="${14 * row}" height="12"><title>${fault}: ${endMs - startMs} ms</title></rect>`
    )
  );
  const title = `Seed ${seed}, ${nodeCount} nodes, ${Math.round(durationMs / 1_000)} s`;
  return `<p>${title}<svg width="100%" height="26">${bars.join("")}</svg></p>`;
}

function rowsOf(table: Table): string[][] {
  const head = Object.keys(table[0] ?? {}).map((name) =>
    name.replaceAll(/[A-Z]/g, " $&").toLowerCase()
  );
  return [head, ...table.map((row) => Object.values(row).map((cell) => cell.toLocaleString("en")))];
}

function escaped(text: string): string {
  return text.replaceAll("&", "&amp;").replaceAll("<", "&lt;");
}

function sum(numbers: readonly number[]): number {
  return numbers.reduce((total, number) => total + number, 0);
}
