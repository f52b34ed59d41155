import { equal, ok } from "node:assert/strict";
import { SeededRandom } from "../../storage/env/mod.ts";
import { type Entry, workloads, YcsbDriver } from "./ycsb_workloads.ts";

const percentages = {
  A: { get: 50, update: 50, insert: 0, scan: 0 },
  B: { get: 95, update: 5, insert: 0, scan: 0 },
  C: { get: 100, update: 0, insert: 0, scan: 0 },
  D: { get: 95, update: 0, insert: 5, scan: 0 },
  E: { get: 0, update: 0, insert: 5, scan: 95 },
  F: { get: 100, update: 50, insert: 0, scan: 0 },
};

for (const [name, expected] of Object.entries(percentages)) {
  Deno.test(`YCSB ${name} has its mix of operations, and reads only acknowledged records`, async () => {
    const readCounts = new Map<string, number>();
    const counts = { get: 0, update: 0, insert: 0, scan: 0 };
    const read = (kind: "get" | "scan", key: string) => {
      ok(readCounts.has(key), key);
      readCounts.set(key, Number(readCounts.get(key)) + 1);
      counts[kind]++;
      return Promise.resolve();
    };
    const add = ([key]: Entry) => readCounts.set(key, readCounts.get(key) ?? 0);
    const driver = new YcsbDriver(
      {
        get: (key) => read("get", key),
        scan: ({ start }) => read("scan", start),
        putMany: (entries) => Promise.resolve(entries.forEach(add)),
        put: async (entry) => {
          counts[readCounts.has(entry[0]) ? "update" : "insert"]++;
          add(await Promise.resolve(entry));
        },
      },
      { recordCount: 1_050, random: new SeededRandom(1) },
    );
    await Promise.all([driver.load(), driver.load()]);
    equal(readCounts.size, 1_050);
    for (let round = 0; round < 40; round++) {
      await Promise.all(Array.from({ length: 100 }, () => driver.step(workloads[name])));
    }
    for (const kind of ["get", "update", "insert", "scan"] as const) {
      ok(Math.abs(counts[kind] / 40 - expected[kind]) < 2.5, `${counts[kind]} times ${kind}`);
    }
    // The most popular of 1,050 records gets 13 % of the reads. In D it keeps changing.
    const topShare = Math.max(...readCounts.values()) / (counts.get + counts.scan);
    ok(name === "D" ? topShare < 0.03 : topShare > 0.1 && topShare < 0.16, String(topShare));
  });
}
