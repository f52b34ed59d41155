import { deepEqual, equal, match } from "node:assert/strict";
import {
  answerQuestions,
  groupProblems,
  withoutProblems,
} from "../../../../../server/api/dashboard/core/verdict.js";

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
    backupVerdict: { state: "healthy", headline: "Up to date", detail: "Fully archived" },
    problems: [],
    ...given,
  };
}

const silent = [node("node1"), node("node2"), node("node3", { alive: false, disk: null })];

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
      problems: [{ code: "shard_lagging", severity: "warning" }],
      backupVerdict: { state: "warning", headline: "At risk", detail: "It is late" },
    }),
    ["Unknown", "Shard 5", "96 % full", "At risk"],
  );
});

Deno.test("answerQuestions() calls a key count exact only if it is complete", () => {
  const statistics = { entries: 2_000, bytes: 2_048_000 };
  const partial = { count: 500, isLowerBound: true };
  equal(answersTo({ statistics })[0], "About 2,000 keys");
  equal(answersTo({ statistics, counted: partial })[0], "About 2,000 keys");
  equal(answersTo({ counted: partial })[0], "At least 500 keys");
  const [data] = answerQuestions(overview({ statistics, counted: { count: 100 } }));
  deepEqual([data.answer, data.detail], ["100 keys", "about 100\u00a0KiB of keys and values"]);
});

Deno.test("answerQuestions() says that it does not know, and never that all is well then", () => {
  const nodes = [node("node1", { disk: null })];
  deepEqual(answersTo({ canWrite: false, nodes, backupVerdict: undefined }).slice(1), [
    "Unknown",
    "Unknown",
    "Health unknown",
  ]);
  equal(answersTo({ canWrite: false, metaLeader: null })[0], "Unknown");
  equal(answersTo({ backupVerdict: null })[3], "Not configured");
  equal(answersTo({ backupVerdict: null, standby: { from: "file:///a" } })[3], "After promotion");
  match(answerQuestions(overview({ nodes }))[2].detail, /no node has reported/);
});

Deno.test("answerQuestions() does not call the copy of a silent node up to date", () => {
  const shards = { count: 1, copies: 3, latest: { shard: 1, node: "node2", lagMs: 0 } };
  equal(answerQuestions(overview({ shards }))[1].detail, "all replicas are up to date");
  match(answerQuestions(overview({ shards, nodes: silent }))[1].detail, /reachable replicas/);
});

Deno.test("withoutProblems() keeps only what a verdict adds to a listed problem", () => {
  const problems = [{ detail: "node1 is slow" }];
  const details = ["node1 is slow", "node1 is slow. Others serve", "node1 is slower"];
  deepEqual(details.map((one) => withoutProblems(one, problems)), ["", "Others serve", details[2]]);
  const backupVerdict = { state: "warning", headline: "At risk", ...problems[0] };
  equal(answerQuestions(overview({ problems, backupVerdict }))[3].detail, "see the problem above");
});

Deno.test("groupProblems() joins the problems of one archive, and no others", () => {
  const problems = ["s3://a is late", "disk", "backup (s3://ab)", "backup (s3://a)", "disk"]
    .map((detail) => ({ detail }));
  const groups = groupProblems(problems, [{ target: "s3://a" }, { target: "s3://ab" }]);
  deepEqual(groups, [[0, 3], [1], [2], [4]].map((group) => group.map((at) => problems[at])));
});
