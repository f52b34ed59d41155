/**
 * Statistics as Prometheus text, and that the reference describes what a real node reports.
 *
 * @module
 */
import { deepEqual, equal, ok } from "node:assert/strict";
import type { Server } from "../../../server/mod.ts";
import { metricsText } from "../../../server/telemetry/metrics.ts";
import { DurationHistogram } from "../../../storage/env/mod.ts";
import { withNode } from "../cli/harness.ts";
import { type Family, parseExposition } from "./exposition.ts";

function samplesOf(statistics: object): string[] {
  return metricsText(statistics).split("\n").filter((line) => line !== "" && line[0] !== "#");
}

Deno.test("metricsText() names numbers by their path and leaves the rest out", () => {
  const statistics = {
    engine: { memtableSizeBytes: 7, level0: { fileCount: 2 }, levels: [1, 2], name: "x" },
    isStalled: true,
    ratio: Number.NaN,
    nothing: null,
  };
  deepEqual(samplesOf(statistics), [
    "ankylo_engine_memtable_size_bytes 7",
    "ankylo_engine_level0_files 2",
    "ankylo_is_stalled 1",
  ]);
});

Deno.test("metricsText() gives counts and times the names that Prometheus asks for", () => {
  const found = { syncCount: 1, entryCount: 2, missCount: 3, flushCount: 4, droppedCount: 5 };
  deepEqual(samplesOf({ lagMs: 1_500, lagMsMax: 20, spanMicros: 7, found }), [
    "ankylo_lag_seconds 1.5",
    "ankylo_lag_seconds_max 0.02",
    "ankylo_span_seconds 0.000007",
    "ankylo_found_syncs 1",
    "ankylo_found_entries 2",
    "ankylo_found_misses 3",
    "ankylo_found_flushes 4",
    "ankylo_found_dropped 5",
  ]);
});

Deno.test("metricsText() takes type, meaning and name from the catalog", () => {
  equal(
    metricsText({ transport: { openCount: 2 }, disk: { openCount: 3 } }),
    "# HELP ankylo_peer_connections_open Open connections with peers\n" +
      "# TYPE ankylo_peer_connections_open gauge\n" +
      "ankylo_peer_connections_open 2\n" +
      "# HELP ankylo_disk_opens_total Files opened by the main thread\n" +
      "# TYPE ankylo_disk_opens_total counter\n" +
      "ankylo_disk_opens_total 3\n",
  );
});

Deno.test("metricsText() turns names below a labelled path into labels", () => {
  deepEqual(
    samplesOf({
      treeLevel: { 0: { tableCount: 1, sizeBytes: 100 }, 1: { tableCount: 2, sizeBytes: 7 } },
      http: { requests: { getKey: { "2xx": 4, "4xx": 1 } } },
      memberAlive: { 'a"\\b': true },
    }),
    [
      'ankylo_tree_level_tables{level="0"} 1',
      'ankylo_tree_level_tables{level="1"} 2',
      'ankylo_tree_level_size_bytes{level="0"} 100',
      'ankylo_tree_level_size_bytes{level="1"} 7',
      'ankylo_http_requests_total{operation="getKey",class="2xx"} 4',
      'ankylo_http_requests_total{operation="getKey",class="4xx"} 1',
      'ankylo_member_alive{member="a\\"\\\\b"} 1',
    ],
  );
});

Deno.test("metricsText() shows a histogram in buckets that add up, in seconds", () => {
  const histogram = new DurationHistogram();
  for (const durationMs of [0.05, 0.2, 20_000]) histogram.observe(durationMs);
  const lines = samplesOf({ process: { garbageCollection: { a: histogram.statistics() } } });
  const name = "ankylo_process_garbage_collection_seconds";
  equal(lines.length, 19);
  for (
    const line of [
      '_bucket{kind="a",le="0.0001"} 1',
      '_bucket{kind="a",le="0.00025"} 2',
      '_bucket{kind="a",le="10"} 2',
      '_bucket{kind="a",le="+Inf"} 3',
      '_sum{kind="a"} 20.00025',
      '_count{kind="a"} 3',
    ]
  ) ok(lines.includes(name + line), line);
});

Deno.test("metricsText() is bounded in number and depth", () => {
  const wide = Object.fromEntries(Array.from({ length: 2_000 }, (_, index) => [`n${index}`, 1]));
  equal(samplesOf(wide).length, 500);
  const circle: Record<string, unknown> = { n: 1 };
  circle.again = circle;
  equal(samplesOf(circle).length, 9);
});

/** Families that have nothing to show at first, or without a snapshot in use. */
const seldom: readonly string[] = [
  "ankylo_archive_drill_failed",
  "ankylo_archive_drill_rto_seconds",
  "ankylo_archive_full_overdue_seconds",
  "ankylo_archive_job_duration_seconds",
  "ankylo_archive_job_last_time",
  "ankylo_archive_job_size_bytes",
  "ankylo_archive_last_backup_time",
  "ankylo_archive_last_drill_time",
  "ankylo_archive_last_full_time",
  "ankylo_archive_rpo_seconds",
  "ankylo_certificate_end_time",
  "ankylo_client_certificate_end_time",
  "ankylo_store_credentials_end_time",
  "ankylo_token_end_time",
  "ankylo_member_alive",
  "ankylo_member_lag_entries",
  "ankylo_member_relayed",
  "ankylo_process_garbage_collection_seconds",
  "ankylo_progress_oldest_held_version",
  "ankylo_standby_lag_seconds",
  "ankylo_standby_delay_seconds",
  "ankylo_standby_excess_lag_seconds",
  "ankylo_thread_restarts_total",
  "ankylo_thread_stopped",
];

async function scrape(server: Server): Promise<ReadonlyMap<string, Family>> {
  const response = await fetch(`${server.url}/metrics`);
  return parseExposition(await response.text());
}

function valueOf(families: ReadonlyMap<string, Family>, name: string): number {
  const [sample] = families.get(name)?.samples ?? [];
  ok(sample !== undefined, `there is no ${name}`);
  return sample.value;
}

Deno.test("metrics of a node count what happens to it, and never fall", async () => {
  await withNode(async (run, server) => {
    await run(["put", "a", "1"]);
    const first = await scrape(server);
    await run(["put", "a", "2"]);
    const second = await scrape(server);
    for (const { name, type, samples } of second.values()) {
      if (type !== "counter") continue;
      ok(name.endsWith("_total"), `a counter's name ends in _total: ${name}`);
      for (const [index, { value }] of (first.get(name)?.samples ?? []).entries()) {
        ok(samples[index].value >= value, `${name} fell`);
      }
    }
    equal(valueOf(second, "ankylo_commands_put_total"), 2);
    const written = "ankylo_disk_written_bytes_total";
    ok(valueOf(second, written) > valueOf(first, written));
    const syncs = second.get("ankylo_disk_sync_duration_seconds")?.samples ?? [];
    ok((syncs.find(({ name }) => name.endsWith("_count"))?.value ?? 0) > 0);
    ok(valueOf(second, "ankylo_disk_free_bytes") > 0);
  });
});

Deno.test("The metric reference has every family of a node, with its type, labels and meaning", async () => {
  const document = await Deno.readTextFile(
    new URL("../../../docs/reference/metrics.md", import.meta.url),
  );
  const documented = new Map(
    [...document.matchAll(/^\| `(ankylo_\w+)`[^|]*\| (\w+) *\| ([^|]*) \| (.*?) *\|$/gm)]
      .map(([, name, type, labels, meaning]) => [name, `${type} ${labels}: ${meaning}`]),
  );
  const archive = await Deno.makeTempDir({ prefix: "ankylo_archive_" });
  await withNode(async (run, server) => {
    await run(["put", "a", "1"]);
    let families = await scrape(server);
    // A moment passes until the node works for its archive.
    while (!families.has("ankylo_archive_job_successes_total")) families = await scrape(server);
    for (const { name, type, help, samples } of families.values()) {
      const labels = Object.keys(samples[0].labels).filter((label) => label !== "le").map((label) =>
        `\`${label}\``
      ).join(", ");
      equal(documented.get(name), `${type} ${labels}: ${help}`, name);
    }
    const missing = [...documented.keys()].filter((name) => !families.has(name));
    // The test of the routes of links compares theirs.
    const others = missing.filter((name) => !name.startsWith("ankylo_link_"));
    deepEqual(others.filter((name) => !seldom.includes(name)), []);
  }, { shards: "2", archive: `file://${archive}` });
  await Deno.remove(archive, { recursive: true });
});
