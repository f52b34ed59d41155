import { deepEqual, equal } from "node:assert/strict";
import {
  type ComparedNode,
  compareNodes,
  comparisonSummary,
} from "../../../../../server/api/routes/monitoring/node_findings.ts";

interface Figures extends Partial<ComparedNode> {
  readonly busy?: number;
  readonly wait?: number;
  readonly delayMs?: number;
  readonly syncMs?: number;
  readonly syncMeanMs?: number;
  readonly syncCount?: number;
  readonly readMs?: number;
  readonly readCount?: number;
  readonly writeCount?: number;
}

function node(figures: Figures): ComparedNode {
  const { busy = 0.05, wait = 0, delayMs = 1, syncMs = 1, syncMeanMs = syncMs } = figures;
  const { syncCount = 100, readMs = 1, readCount = 100, writeCount = 50 } = figures;
  const latency = (count: number, p50Ms: number) => ({
    perSecond: count / 10,
    count,
    p50Ms,
    p99Ms: 9 * p50Ms,
  });
  return {
    ...{ name: "n", role: "data", state: "up", leadsCount: 0, version: "1", uptimeMs: 1, lagMs: 0 },
    ...{ memory: null, admission: null, locks: null },
    cpu: {
      coreCount: 4,
      busyCores: busy,
      threads: [{
        name: "main",
        kind: "data",
        busyRatio: busy,
        waitRatio: wait,
        delayMs,
        stopped: false,
      }],
    },
    disk: {
      readBytesPerSecond: 0,
      writtenBytesPerSecond: 0,
      syncs: { ...latency(syncCount, syncMs), meanMs: syncMeanMs },
    },
    reads: latency(readCount, readMs),
    writes: latency(writeCount, 3),
    ...figures,
  };
}

/** Returns the findings as `PLACE:CODE`. */
const found = (nodes: readonly Figures[]): string =>
  compareNodes(nodes.map(node)).flatMap((all, at) => all.map(({ code }) => `${at}:${code}`)).join(
    " ",
  );

const thrice = (figures: Figures): Figures[] => [figures, figures, figures];
const silent: Figures = { cpu: null, disk: null, reads: null, writes: null, lagMs: null };

Deno.test("compareNodes() raises no false alarm", () => {
  const writer: Figures = { leadsCount: 1, writeCount: 90_000 };
  const cases: Record<string, Figures[]> = {
    "idle": thrice({ busy: 0, syncCount: 0, readCount: 0, writeCount: 0 }),
    "evenly saturated": [{ busy: 0.98 }, { busy: 0.85 }, { busy: 0.7 }],
    "equally slow disks": [{ syncMs: 45 }, { syncMs: 30 }, { syncMs: 25 }],
    "equally slow reads": thrice({ readMs: 80 }),
    "a crowded machine": [
      { busy: 0.3, wait: 0.65 },
      { busy: 0.2, wait: 0.5 },
      { busy: 0.2, wait: 0.4 },
    ],
    "a leader with all clients": [{ ...writer, busy: 0.7 }, {}, {}],
    "a leader at the limit of its writes": [{ ...writer, busy: 1 }, { busy: 0.25 }, { busy: 0.2 }],
    "a leader with forwarded writes": [
      { leadsCount: 1, busy: 0.9 },
      { writeCount: 90_000, busy: 0.6 },
      { busy: 0.25 },
    ],
    "small differences of fast disks": [{ syncMs: 4 }, { syncMs: 0.2 }, { syncMs: 0.2 }],
    "one long sync": [{ syncMeanMs: 90, syncCount: 10 }, {}, {}],
    "too few syncs": [{ syncMs: 90, syncCount: 2 }, {}, {}],
    "too few reads": [{ readMs: 900, readCount: 3 }, {}, {}],
    "only one node serves reads": [{ readMs: 90 }, { readCount: 0 }, { readCount: 0 }],
    "a witness does less": [
      { syncMs: 30, busy: 0.9 },
      { syncMs: 30, busy: 0.8 },
      { role: "witness" },
    ],
    "members without figures": [{ syncMs: 30 }, silent, silent],
    "no leader to follow": thrice({ lagMs: 5_000 }),
  };
  for (const [name, nodes] of Object.entries(cases)) equal(found(nodes), "", name);
});

Deno.test("compareNodes() finds the cause, and blames no victim", () => {
  const memory = { residentBytes: 90, limitBytes: 100, pressure: true, pools: [] };
  const cases: [Figures[], string][] = [
    [[{}, { syncMs: 40 }, {}], "1:slow_disk"],
    [[{ syncMs: 40 }, { syncMs: 50 }, {}], "0:slow_disk 1:slow_disk"],
    [[{}, {}, { role: "witness", syncMs: 40 }], "2:slow_disk"],
    [[{ ...silent, slowSyncMs: 3_000 }, {}, {}], "0:slow_disk"],
    // A saturated thread is late to notice its syncs.
    [
      [{ busy: 0.97, syncMs: 30, delayMs: 40, readMs: 90 }, { syncMs: 60 }, {}],
      "0:saturated 1:slow_disk",
    ],
    [[{ busy: 0.97, leadsCount: 1 }, { readMs: 90 }, {}], "0:saturated"],
    [
      [{ busy: 0.97, leadsCount: 1, writeCount: 2_000 }, { busy: 0.3 }, { busy: 0.3 }],
      "0:saturated",
    ],
    [
      [{ busy: 0.97, leadsCount: 1, writeCount: 20_000, readMs: 200 }, { busy: 0.3 }],
      "0:saturated",
    ],
    [[{ busy: 0.2, wait: 0.75 }, { busy: 0.2 }, { busy: 0.2 }], "0:saturated"],
    [[{ busy: 0.97 }], "0:saturated"],
    [[{ busy: 0.37, wait: 0.39, readMs: 180, leadsCount: 1 }, { busy: 0.1 }], "0:saturated"],
    [[{}, { memory }, {}], "1:memory_pressure"],
    [[{}, {}, { readMs: 60 }], "2:slow_reads"],
    [[{}, { lagMs: 4_000 }, {}], "1:lagging"],
    [
      [{ ...silent, state: "down" }, { ...silent, state: "unresponsive" }, {}],
      "0:down 1:unresponsive",
    ],
    [[{ silentThreads: ["n.2"] }, {}], "0:unresponsive"],
    [[...Array<Figures>(49).fill({}), { syncMs: 40 }], "49:slow_disk"],
  ];
  for (const [nodes, wanted] of cases) equal(found(nodes), wanted);
});

Deno.test("comparisonSummary() counts the nodes that it does not name", () => {
  deepEqual([[], ["a"], ["a", "b"], [..."abcde"]].map(comparisonSummary), [
    "No node stands out",
    "a stands out",
    "a and b stand out",
    "a, b, c and 2 more stand out",
  ]);
});
