/**
 * Presents the server's verdicts and figures from `GET /v1/overview`. It has no thresholds of its own.
 *
 * @module
 */
import { bytes, duration, many, percent } from "./words.js";

/** A node of the previous release sends no verdict. */
export const missingVerdict = {
  state: "unknown",
  headline: "Health unknown",
  detail: "The responding node runs an older release. Reload the page",
};

/** Replaces the last verdict of a node that has stopped responding. */
export const outdatedVerdict = ({ node }) => ({
  state: "unknown",
  headline: "Health unknown",
  detail: `${node} does not respond, so the figures below are out of date`,
});

/** Returns `good`, `warning` or `critical`. */
export const toneOf = ({ state }) => ({ healthy: "good", unknown: "warning" })[state] ?? state;

/** Returns a verdict's detail without the problem with which it begins, for a page that lists the problems too. */
export function withoutProblems(detail, problems) {
  const told = problems.find((one) => `${detail}. `.startsWith(`${one.detail}. `));
  return told === undefined ? detail : detail.slice(told.detail.length + 2);
}

/** Groups the problems of each archive, because a store that fails makes all of its jobs fail. */
export function groupProblems(problems, archives) {
  const targets = archives.map(({ target }) => target)
    .sort((left, right) => right.length - left.length);
  const archiveOf = (problem) => targets.find((target) => problem.detail.includes(target));
  return [...Map.groupBy(problems, (problem) => archiveOf(problem) ?? problem).values()];
}

/** Returns the severity of the worst problem with one of the codes, or `plain`. */
const severityOf = (problems, ...codes) =>
  problems.find(({ code }) => codes.includes(code))?.severity ?? "plain";

/** `counted` is a count or a lower bound, and `statistics` the planner's estimate. Either may be missing. */
function dataSize({ counted, statistics }) {
  const say = (answer, detail) => ({
    question: "Data",
    place: "keys",
    answer,
    tone: "plain",
    detail,
  });
  if (!counted && !statistics) return say("Unknown", "not counted");
  const isExact = counted && !counted.isLowerBound;
  const keyCount = isExact
    ? counted.count
    : Math.max(counted?.count ?? 0, statistics?.entries ?? 0);
  const keys = `${isExact ? "" : statistics ? "About " : "At least "}${many(keyCount, "key")}`;
  if (!statistics) return say(keys, "readable with this token");
  // The sample may be older than the count.
  const size = statistics.bytes * keyCount / (statistics.entries || 1);
  return say(keys, `about ${bytes(size)} of keys and values`);
}

function whatLags({ canWrite, nodes, problems, shards: { latest } }) {
  const question = "Replication lag";
  const place = "cluster";
  if (!canWrite) {
    const detail = "no leader to compare with";
    return { question, place, answer: "Unknown", tone: "plain", detail };
  }
  if (latest === null) {
    const detail = nodes.length === 1 ? "single node" : "no follower has reported";
    return { question, place, answer: "No followers", tone: "plain", detail };
  }
  const tone = severityOf(problems, "shard_lagging");
  return {
    question,
    place,
    answer: tone === "plain" ? "In sync" : `Shard ${latest.shard}`,
    tone,
    detail: latest.lagMs === 0
      ? `all ${nodes.every(({ alive }) => alive) ? "" : "reachable "}replicas are up to date`
      : `furthest behind: ${latest.node}, ${duration(latest.lagMs)}`,
  };
}

/** Returns the used part of the disk of a node, from 0 to 1; null where it is not known. */
export function fullness({ disk }) {
  if (disk === null || disk.totalBytes === null || disk.freeBytes === null) return null;
  return 1 - disk.freeBytes / disk.totalBytes;
}

function diskFill({ nodes, problems }) {
  const question = "Fullest disk";
  const place = "storage";
  const fullest = nodes.filter(({ disk }) => disk !== null)
    .toSorted((left, right) => (fullness(right) ?? 0) - (fullness(left) ?? 0))[0];
  if (fullest === undefined) {
    return { question, place, answer: "Unknown", tone: "plain", detail: "no node has reported" };
  }
  const { totalBytes, freeBytes, liveBytes, historyBytes, logBytes } = fullest.disk;
  const ownBytes = liveBytes + historyBytes + logBytes;
  const full = fullness(fullest);
  const [[part, size]] = [
    ["Live data", liveBytes],
    ["Old versions", historyBytes],
    ["Raft log", logBytes],
    ["Other files", full === null ? 0 : totalBytes - freeBytes - ownBytes],
  ].sort(([, left], [, right]) => right - left);
  return {
    question,
    place,
    answer: full === null ? bytes(ownBytes) : `${percent(full)} full`,
    tone: severityOf(problems, "disk_full", "disk_filling"),
    detail: `${fullest.name}: mostly ${part.toLowerCase()}, ${bytes(size)}`,
  };
}

function isBackupGood({ backupVerdict: verdict = missingVerdict, problems, standby }) {
  const say = (answer, tone, detail) => ({
    question: "Backup",
    place: "backups",
    answer,
    tone,
    detail,
  });
  if (verdict === null && standby) {
    return say("After promotion", "plain", "a standby takes no backups");
  }
  if (verdict === null) return say("Not configured", "warning", "start with --archive URL");
  const tone = verdict.state === "healthy" ? "plain" : toneOf(verdict);
  return say(
    verdict.headline,
    tone,
    withoutProblems(verdict.detail, problems) || "see the problem above",
  );
}

/**
 * Answers the questions of somebody who was woken up.
 *
 * Returns a list of `{ question, answer, tone, detail, place }`.
 */
export const answerQuestions = (overview) =>
  [dataSize, whatLags, diskFill, isBackupGood].map((answer) => answer(overview));
