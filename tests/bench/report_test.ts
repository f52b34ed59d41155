import { equal, match } from "node:assert/strict";
import { judge, markdownReport, type RunInfo } from "./report.ts";
import { Samples } from "./samples.ts";

const info: RunInfo = {
  date: "2026-01-02T03:04:05Z",
  cpu: "a processor",
  cpuCount: 2,
  deno: "2",
  peers: {},
  settings: {},
};

function verdict(metric: string, values: Record<string, number[]>): string | undefined {
  const samples = new Samples();
  for (const [system, list] of Object.entries(values)) {
    for (const value of list) samples.add({ metric, system, value, unit: "1/s" });
  }
  return judge(samples).find(({ goal }) => goal.metric === metric)?.verdict;
}

Deno.test("judge() holds a rate against its goal and against three quarters of it", () => {
  const metric = "8 shards, scans of 100, 16 connections: rate";
  equal(verdict(metric, { ankylo: [80, 81, 1], "one shard": [100, 100, 100] }), "reached");
  equal(verdict(metric, { ankylo: [61], "one shard": [100] }), "required");
  equal(verdict(metric, { ankylo: [59], "one shard": [100] }), "missed");
  equal(verdict(metric, { ankylo: [26] }), "not measured");
});

Deno.test("judge() holds a duration against its goal and against half as much again", () => {
  const metric = "failover after kill -9 of the leader";
  equal(verdict(metric, { ankylo: [3], etcd: [10] }), "reached");
  equal(verdict(metric, { ankylo: [5], etcd: [10] }), "required");
  equal(verdict(metric, { ankylo: [6], etcd: [10] }), "missed");
});

Deno.test("judge() holds read-modify-writes of one key against etcd, by the median ratio", () => {
  const metric = "read-modify-write, 1 shared: rate";
  const etcd = [100, 100, 100];
  equal(verdict(metric, { ankylo: [75, 80, 10], etcd }), "reached");
  equal(verdict(metric, { ankylo: [55, 80, 10], etcd }), "required");
  equal(verdict(metric, { ankylo: [54, 80, 10], etcd }), "missed");
});

Deno.test("judge() takes a figure without a peer as it is", () => {
  equal(verdict("40 ms apart, put, 24 clients: latency", { ankylo: [1.8] }), "reached");
});

Deno.test("markdownReport() compares with the version before, where it was measured", () => {
  const samples = new Samples();
  const add = (metric: string, ankylo: number, before: number) => {
    samples.add({ metric: `gets: ${metric}`, system: "ankylo", value: ankylo, unit: "" });
    samples.add({ metric: `gets: ${metric}`, system: "before", value: before, unit: "" });
  };
  equal(markdownReport(samples, info).includes("CPU a request"), false);
  add("rate", 3, 2);
  add("per CPU-second of the server", 4, 2);
  add("p99", 3, 4);
  match(markdownReport(samples, info), /\| gets \| 1.50x \| 0.500x \| 0.750x \|/);
});

Deno.test("markdownReport() has a row a goal and a row a metric", () => {
  const samples = new Samples();
  samples.add({ metric: "conditional decrements: rate", system: "ankylo", value: 3, unit: "1/s" });
  samples.add({
    metric: "conditional decrements: rate",
    system: "PostgreSQL",
    value: 1,
    unit: "1/s",
  });
  const text = markdownReport(samples, info);
  match(
    text,
    /\| conditional decrements\/s \| PostgreSQL \| ≥ 1x \| ≥ 0.75x \| 3.00x \| reached \| - \|/,
  );
  match(
    text,
    /\| conditional decrements\/s \| plain puts \| ≥ 0.5x \| ≥ 0.5x \| - \| not measured \| - \|/,
  );
  equal(text.includes("failover"), false);
  match(text, /\| conditional decrements: rate \| 1\/s \| 3.00 \| 1.00 \|/);
});
