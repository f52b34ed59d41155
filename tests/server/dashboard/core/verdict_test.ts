import { deepEqual, equal, match } from "node:assert/strict";
import { answerQuestions, judge } from "../../../../server/dashboard/core/verdict.js";

const gibibyte = 2 ** 30;

function node(name: string, given: object = {}) {
  const disk = {
    totalBytes: 100 * gibibyte,
    freeBytes: 60 * gibibyte,
    liveBytes: 30 * gibibyte,
    historyBytes: 4 * gibibyte,
    logBytes: gibibyte,
    reclaimableBytes: 0,
  };
  return { name, role: "data", alive: true, disk, ...given };
}

const archive = {
  target: "s3://backups/shop",
  phase: "shipping",
  protected: true,
  rpoMs: 800,
  waiting: null,
  lastDrill: null,
};

function overview(given: object = {}) {
  return {
    node: "node1",
    metaLeader: "node1",
    metaLeaderSince: null,
    canWrite: true,
    canLoseCount: 1,
    standby: null,
    nodes: ["node1", "node2", "node3"].map((name) => node(name)),
    shards: { count: 8, copies: 3, latest: { shard: 1, node: "node2", lagMs: 6 } },
    archives: [archive],
    problems: [],
    ...given,
  };
}

const silent = [node("node1"), node("node2"), node("node3", { alive: false, disk: null })];
const standby = (given: object) => ({
  standby: { from: "s3://backups/shop", isRestore: false, lagMs: 3_000, delayMs: 0, ...given },
});
const verdicts: [string, object, string, string][] = [
  ["three nodes", {}, "good", "Healthy"],
  ["one node", { nodes: [node("node1")], canLoseCount: 0 }, "good", "Healthy, single node"],
  [
    "one of three silent",
    { nodes: silent, canLoseCount: 0 },
    "warning",
    "Degraded, no fault tolerance",
  ],
  ["one of five silent", { nodes: silent, canLoseCount: 1 }, "warning", "Degraded"],
  ["a standby", standby({}), "good", "Standby"],
  ["a delayed standby", standby({ lagMs: 3_603_000, delayMs: 3_600_000 }), "good", "Standby"],
  ["a late standby", standby({ lagMs: 3_603_000 }), "warning", "Standby, lagging"],
  ["an empty standby", standby({ lagMs: null }), "warning", "Standby, lagging"],
  ["a restore", standby({ isRestore: true }), "warning", "Restore in progress"],
  ["no leader", { nodes: silent, canWrite: false }, "critical", "Writes are unavailable"],
  [
    "a full disk",
    { problems: [{ code: "disk_full", severity: "critical", detail: "The disk is full" }] },
    "critical",
    "Action required",
  ],
  [
    "a late archive",
    { problems: [{ code: "archive_late", severity: "warning", detail: "It is late" }] },
    "warning",
    "Available, with warnings",
  ],
];
for (const [state, given, tone, headline] of verdicts) {
  Deno.test(`judge() says of ${state}: ${headline}`, () => {
    const verdict = judge(overview(given));
    deepEqual([verdict.tone, verdict.headline], [tone, headline]);
  });
}

const answersTo = (given: object) =>
  answerQuestions(overview(given)).map(({ answer }) => answer.replaceAll("\u00a0", " "));

Deno.test("answerQuestions() tells how much data there is, what lags, what fills the disk, and of the backup", () => {
  deepEqual(answersTo({ counted: { count: 3 } }), ["3 keys", "In sync", "40 % full", "Up to date"]);
  const late = { shard: 5, node: "node3", lagMs: 9_000 };
  const full = { totalBytes: 100, freeBytes: 4, liveBytes: 5, historyBytes: 90, logBytes: 1 };
  deepEqual(
    answersTo({
      shards: { count: 8, copies: 3, latest: late },
      nodes: [node("node1"), node("node2", { disk: full })],
      archives: [archive, { ...archive, rpoMs: 90_000 }],
    }),
    ["Unknown", "Shard 5", "96 % full", "90 s behind"],
  );
});

Deno.test("answerQuestions() calls a key count exact only if it is complete", () => {
  const statistics = { entries: 2_000, bytes: 2_048_000 };
  const partial = { count: 500, cursor: "more" };
  equal(answersTo({ statistics })[0], "About 2,000 keys");
  equal(answersTo({ statistics, counted: partial })[0], "About 2,000 keys");
  equal(answersTo({ counted: partial })[0], "At least 500 keys");
  const [data] = answerQuestions(overview({ statistics, counted: { count: 100, cursor: null } }));
  deepEqual([data.answer, data.detail], ["100 keys", "about 100\u00a0KiB of keys and values"]);
});

Deno.test("answerQuestions() says that it does not know, and never that all is well then", () => {
  const unknown = { ...archive, phase: "silent", protected: null, rpoMs: null };
  const nodes = [node("node1", { disk: null })];
  deepEqual(answersTo({ canWrite: false, nodes, archives: [unknown] }).slice(1), [
    "Unknown",
    "Unknown",
    "Unknown",
  ]);
  equal(answersTo({ canWrite: false, metaLeader: null })[0], "Unknown");
  equal(answersTo({ archives: [] })[3], "Not configured");
  const waiting = "the store is away";
  equal(answersTo({ archives: [{ ...archive, phase: "waiting", waiting }] })[3], "Stalled");
  equal(
    answersTo({ archives: [{ ...archive, phase: "watching", waiting }] })[3],
    "Starting",
  );
  equal(answersTo({ archives: [{ ...archive, protected: false, rpoMs: null }] })[3], "Pending");
  equal(answersTo({ archives: [{ ...archive, lastDrill: { passed: false } }] })[3], "Test failed");
  match(answerQuestions(overview({ nodes }))[2].detail, /no node has reported/);
});

Deno.test("answerQuestions() does not call the copy of a silent node up to date", () => {
  const shards = { count: 1, copies: 3, latest: { shard: 1, node: "node2", lagMs: 0 } };
  equal(answerQuestions(overview({ shards }))[1].detail, "all replicas are up to date");
  match(answerQuestions(overview({ shards, nodes: silent }))[1].detail, /reachable replicas/);
});
