/**
 * Says in a headline and a sentence how the cluster is, from `GET /v1/overview` alone.
 *
 * @module
 */
import { ago, bytes, count, duration, list, many, percent } from "./words.js";

const votes = ({ role }) => role === "data" || role === "witness";

/** Returns `{ tone, headline, detail }`; `tone` is `good`, `warning` or `critical`. */
export function judge(
  { nodes, shards, canWrite, canLoseCount, standby, problems, nonVoters = [] },
) {
  const voters = nodes.filter((node) => votes(node) && !nonVoters.includes(node.name));
  const living = voters.filter(({ alive }) => alive);
  const silent = nodes.filter(({ alive }) => !alive);
  const [worst] = problems;
  if (worst?.code.startsWith("switch")) {
    return { tone: worst.severity, headline: "Read-only", detail: `${worst.detail}.` };
  }
  if (!canWrite) {
    const needed = Math.floor(voters.length / 2) + 1;
    return {
      tone: "critical",
      headline: "Writes are unavailable",
      detail: living.length < needed
        ? `Only ${living.length} of ${
          many(voters.length, "voting node")
        } can be reached, and a quorum needs ${needed}.`
        : worst?.code === "oracle_unreachable"
        ? `${worst.detail}.`
        : "A leader election is in progress. This usually takes a second or two.",
    };
  }
  if (worst?.severity === "critical") {
    return { tone: "critical", headline: "Action required", detail: `${worst.detail}.` };
  }
  if (silent.length > 0) {
    const spare = canLoseCount > 0
      ? "The cluster can tolerate another failure."
      : "If one more fails, writes stop.";
    return {
      tone: "warning",
      headline: canLoseCount > 0 ? "Degraded" : "Degraded, no fault tolerance",
      detail: `${
        list(silent.map(({ name }) => name))
      } ${
        silent.length === 1
          ? "is"
          : "are"
      } unreachable. ` +
        `The other nodes serve all requests. ${spare}`,
    };
  }
  if (worst !== undefined) {
    const headline = standby ? "Standby, with warnings" : "Available, with warnings";
    return { tone: "warning", headline, detail: `${worst.detail}.` };
  }
  if (standby) return judgeStandby(standby);
  if (voters.length === 1) {
    return {
      tone: "good",
      headline: "Healthy, single node",
      detail: "The data is not replicated. Add two nodes to tolerate the failure of any one.",
    };
  }
  const spare = canLoseCount === 0
    ? "Add a node to tolerate the failure of any one."
    : `The cluster tolerates ${many(canLoseCount, "node failure")}.`;
  const led = shards.count === 1
    ? "the shard has a leader"
    : `all ${count(shards.count)} shards have a leader`;
  return {
    tone: "good",
    headline: "Healthy",
    detail: `All ${nodes.length} nodes are up, and ${led}. ${spare}`,
  };
}

/** Lag beyond the wanted one from which a standby is late. */
const standbyLagMsMax = 120_000;

function judgeStandby({ from, isRestore, lagMs, delayMs }) {
  if (isRestore) {
    const detail = `Restoring from ${from}. Reads and writes are available once it completes.`;
    return { tone: "warning", headline: "Restore in progress", detail };
  }
  const isLate = lagMs === null || lagMs - delayMs > standbyLagMsMax;
  const state = lagMs === null ? "has no data yet" : `is ${duration(lagMs)} behind`;
  return {
    tone: isLate ? "warning" : "good",
    headline: isLate ? "Standby, lagging" : "Standby",
    detail: `This cluster follows ${from}, and ${state}. ` +
      (isLate
        ? "If this persists, see /v1/admin/standby for the cause."
        : "It accepts writes after ankylo promote-standby."),
  };
}

const lagMsMax = 1_000;
const rpoMsMax = 60_000;

/** `counted` is a count or its first page, and `statistics` the planner's estimate. Either may be missing. */
function dataSize({ counted, statistics }) {
  const say = (answer, detail) => ({
    question: "Data",
    place: "keys",
    answer,
    tone: "plain",
    detail,
  });
  if (!counted && !statistics) return say("Unknown", "not counted");
  const isExact = counted && !counted.cursor;
  const keyCount = isExact
    ? counted.count
    : Math.max(counted?.count ?? 0, statistics?.entries ?? 0);
  const keys = `${isExact ? "" : statistics ? "About " : "At least "}${many(keyCount, "key")}`;
  if (!statistics) return say(keys, "readable with this token");
  // The sample may be older than the count.
  const size = statistics.bytes * keyCount / (statistics.entries || 1);
  return say(keys, `about ${bytes(size)} of keys and values`);
}

function whatLags({ canWrite, nodes, shards: { latest } }) {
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
  const isLate = latest.lagMs > lagMsMax;
  return {
    question,
    place,
    answer: isLate ? `Shard ${latest.shard}` : "In sync",
    tone: isLate ? "warning" : "plain",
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

function diskFill({ nodes }) {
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
    tone: full !== null && full > 0.9 ? "warning" : "plain",
    detail: `${fullest.name}: mostly ${part.toLowerCase()}, ${bytes(size)}`,
  };
}

/** Names of the jobs that make, check and delete backups. */
const backupJobs = /backup|archive|segment|drill/;

function isBackupGood({ archives, problems = [] }) {
  const question = "Backup";
  const place = "backups";
  const say = (answer, tone, detail) => ({ question, place, answer, tone, detail });
  if (archives.length === 0) return say("Not configured", "warning", "start with --archive URL");
  const [archive] = archives.toSorted((left, right) => badness(right) - badness(left));
  const { phase, rpoMs, waiting, lastDrill } = archive;
  if (phase === "silent") return say("Unknown", "warning", "the archiver is unreachable");
  if (phase === "waiting") return say("Stalled", "warning", waiting);
  if (phase !== "shipping") return say("Starting", "plain", waiting ?? "after a restart");
  if (problems.some(({ code }) => code === "archive_unprotected")) {
    return say("Incomplete", "warning", "a new full backup is needed");
  }
  const failing = problems.find(({ job = "" }) => backupJobs.test(job));
  if (failing !== undefined) {
    const answer = failing.code === "job_stalled" ? "Stalled" : "Failing";
    return say(answer, "warning", failing.job.replaceAll("_", " "));
  }
  if (!archive.protected) return say("Pending", "warning", "the first full backup is in progress");
  if (lastDrill?.passed === false) {
    return say("Test failed", "critical", "the last test restore failed");
  }
  if (rpoMs > rpoMsMax) return say(`${duration(rpoMs)} behind`, "warning", archive.target);
  const drill = lastDrill === null ? "no test restore yet" : `test restore ${ago(lastDrill.time)}`;
  const risk = rpoMs === 0 ? "fully archived" : `RPO ${duration(rpoMs)}`;
  return say("Up to date", "plain", `${risk}, ${drill}`);
}

function badness({ phase, protected: isProtected, rpoMs, lastDrill }) {
  if (phase !== "shipping") return 4;
  if (!isProtected) return 3;
  return lastDrill?.passed === false ? 2 : rpoMs > rpoMsMax ? 1 : 0;
}

/**
 * Answers the questions of somebody who was woken up.
 *
 * Returns a list of `{ question, answer, tone, detail, place }`.
 */
export const answerQuestions = (overview) =>
  [dataSize, whatLags, diskFill, isBackupGood].map((answer) => answer(overview));
