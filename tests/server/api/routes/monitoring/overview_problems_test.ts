import { deepEqual } from "node:assert/strict";
import { authority } from "../../../../support/certificate_authority.ts";
import { hasOpenssl } from "../../../../support/certificates.ts";
import type {
  ArchiveFigures,
  NodeFigures,
} from "../../../../../server/api/routes/monitoring/overview_figures.ts";
import {
  type ClusterFacts,
  findProblems,
} from "../../../../../server/api/routes/monitoring/overview_problems.ts";
import type { LinkView, ShardView } from "../../../../../server/node/mod.ts";

const shard: ShardView = {
  id: 1,
  hashes: { start: 0, end: 2 ** 32 },
  leader: "node1",
  state: "ok",
  sizeBytes: 1,
  writesPerSecond: 1,
  replicas: [
    { node: "node1", zone: "", isAlive: true, lagMs: 0 },
    { node: "node2", zone: "", isAlive: true, lagMs: 3_000 },
  ],
};
const figures: NodeFigures = {
  version: "1",
  protocol: 20,
  isMetaLeader: true,
  lagMs: 0,
  load: null,
  disk: null,
  archives: [],
  damage: null,
  shortage: null,
  clockProblem: null,
};
const archive: ArchiveFigures = {
  target: "s3://a",
  phase: "shipping",
  protected: true,
  rpoMs: 0,
  waiting: null,
  lastDrill: null,
};
const disk = { liveBytes: 1, logicalBytes: 1, historyBytes: 1, logBytes: 1, reclaimableBytes: 0 };

function codesOf(given: Partial<ClusterFacts>, told: Partial<NodeFigures> = {}) {
  const facts = { nodes: [{ name: "node1", alive: true }], shards: [shard], archives: [archive] };
  return findProblems({ ...facts, told: new Map([["node1", { ...figures, ...told }]]), ...given })
    .map(({ code, nodes }) => `${code} ${nodes}`);
}

Deno.test("findProblems() finds nothing in a sound cluster, nor in what is not known", () => {
  deepEqual(codesOf({}), []);
  deepEqual(codesOf({}, { disk: { ...disk, totalBytes: null, freeBytes: null } }), []);
});

Deno.test("findProblems() names each problem with its nodes, worst first", () => {
  deepEqual(
    codesOf(
      {
        nodes: [{ name: "node1", alive: true }, { name: "node2", alive: false }],
        shards: [{ ...shard, state: "lagging" }, { ...shard, leader: undefined }],
        archives: [{
          ...archive,
          phase: "waiting",
          waiting: "away",
          lastDrill: { time: "", passed: false },
        }],
      },
      { damage: "a table", clockProblem: "2 s off" },
    ),
    [
      "no_quorum node2",
      "data_damaged node1",
      "node_silent node2",
      "shard_lagging node2",
      "archive_late ",
      "drill_failed ",
      "clock_wrong node1",
    ],
  );
});

Deno.test("findProblems() names a node with slow disk syncs", () => {
  deepEqual(codesOf({}, { slowSyncMs: 700 }), ["disk_slow node1"]);
});

Deno.test("findProblems() tells a full disk from one that fills, and an archive that nobody knows", () => {
  const little = { ...disk, totalBytes: 100, freeBytes: 9 };
  deepEqual(codesOf({}, { disk: little }), ["disk_filling node1"]);
  deepEqual(codesOf({}, { disk: little, shortage: "no room" }), ["disk_full node1"]);
  const unknown = { ...archive, phase: "silent", protected: null, rpoMs: null } as const;
  deepEqual(codesOf({ archives: [unknown] }), ["archive_late "]);
  const starting = { ...archive, phase: "watching", rpoMs: 70_000, waiting: "for 70 s" } as const;
  deepEqual(codesOf({ archives: [starting] }), []);
  deepEqual(codesOf({ archives: [{ ...archive, rpoMs: 61_000 }] }), ["archive_late "]);
});

Deno.test("findProblems() reports the certificates of reachable and unreachable nodes", () => {
  const certificateProblems = [{ code: "certificate_expiring", detail: "" }] as const;
  const invalidCertificates = new Map([["node2", "expired at noon"]]);
  deepEqual(codesOf({ invalidCertificates }, { certificateProblems }), [
    "certificate_expired node2",
    "certificate_expiring node1",
  ]);
  const [{ severity }] = findProblems(
    { nodes: [], shards: [], archives: [], told: new Map(), invalidCertificates },
  );
  deepEqual(severity, "critical");
});

Deno.test("findProblems() reports the CA of a link", { ignore: !hasOpenssl }, async () => {
  const { cert: ca } = await authority("west", { to: 30 });
  const links = [{ name: "west", state: "running", lagMicros: 0, ca } as LinkView];
  const codesAfter = (days: number): string[] =>
    codesOf({ links, expiry: { nowMs: Date.now() + days * 864e5, warningMs: 14 * 864e5 } });
  deepEqual([0, 20, 40].map(codesAfter), [[], ["certificate_expiring "], ["certificate_expired "]]);
});
