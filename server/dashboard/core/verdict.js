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

const kindOf = ({ code, detail }) =>
  code === "data_damaged" && /^Data files on/.test(detail) ? "files_lost" : code;

const nextSteps = {
  files_lost: "Do not restart the node yet: its open files may be the last copy",
  no_quorum: "Restart the unreachable nodes; writes resume once there is a quorum",
  oracle_unreachable: "If this persists, restore the network between the nodes",
  data_damaged:
    "The node repairs itself from other replicas. Keep its data, which may be the last copy; without a healthy replica, restore a backup",
  disk_full: "Free up disk space. Deletes and VACUUM still work",
  node_silent: "Restart the node. Replace it only while every shard has a leader without it",
  peer_link_down: "Check the firewall, routes and DNS between the two nodes",
  disk_slow: "Check the disk for other workloads, throttling or hardware errors",
  shard_lagging: "Check the disk and the network of that node",
  disk_filling: "Free up disk space, or shorten the retention of old versions",
  not_archiving: "Restore write access to the archive",
  archive_late: "Check the archive storage; see ankylo archive status",
  drill_failed: "Read the reason in ankylo archive status, and take a new full backup",
  replicas_differ: "Run ankylo check on each replica, and replace the node that differs",
  standby_stalled: "Check that the standby can read the archive; see /v1/admin/standby",
  standby_paused: "Run ankylo standby resume, or promote it",
  split_brain: "Send all clients to one cluster, and stop the other",
  archive_has_other_cluster: "Restore its data, or run ankylo fencing dismiss",
  fenced: "Save the lost writes with ankylo fencing export, and redirect all clients",
  switchover_unfinished: "Repeat ankylo switchover, or run it with --abort",
  switched_over: "Redirect all clients; standby_waits in the log says why it is not a standby yet",
  standby_late: "Check that the primary is archiving, and that the standby can read the archive",
  archive_unprotected: "Run ankylo backup full now",
  job_failing: "Correct the cause; most jobs then retry by themselves",
  job_stalled: "Check the node's disk and network, and the archive storage if the job uses it",
  quota_exceeded: "Raise the quota or delete keys; ankylo quota lists the usage",
  link_differs: "List the keys with ankylo link check, write them again, and repeat the check",
  clock_wrong: "Synchronize the machine's clock with NTP",
  link_stopped: "Both clusters keep running; see ankylo link list",
  link_late: "Check the link's rate limit and the network between the clusters",
  certificate_expired: "Renew it now, because new connections fail. Nodes reload changed files",
  certificate_expiring: "Renew it before that time. Nodes reload changed files",
  certificate_rejected: "Correct the files before the node restarts",
  single_point_of_failure: "Add a node in another zone, or rebalance with three replicas",
  settings_differ: "Set one value, and restart the nodes in turn as for an upgrade",
};

/** The next step for a problem. */
export const nextStep = (problem) => nextSteps[kindOf(problem)] ?? "Read the log of the node";

const runbooks = {
  no_quorum: "lost_quorum",
  oracle_unreachable: "broken_link",
  data_damaged: "replace_a_node",
  files_lost: "deleted_files",
  disk_full: "disk_full",
  node_silent: "replace_a_node",
  peer_link_down: "broken_link",
  disk_slow: "slow_node",
  shard_lagging: "slow_node",
  disk_filling: "disk_full",
  not_archiving: "restore",
  archive_late: "restore",
  drill_failed: "restore",
  replicas_differ: "background_jobs",
  standby_stalled: "background_jobs",
  standby_late: "background_jobs",
  standby_paused: "background_jobs",
  split_brain: "background_jobs",
  archive_has_other_cluster: "background_jobs",
  fenced: "background_jobs",
  switchover_unfinished: "background_jobs",
  switched_over: "background_jobs",
  archive_unprotected: "restore",
  job_failing: "background_jobs",
  job_stalled: "background_jobs",
  quota_exceeded: "background_jobs",
  link_differs: "background_jobs",
  clock_wrong: "wrong_clock",
  link_stopped: "links",
  link_late: "links",
  certificate_expired: "certificates",
  certificate_expiring: "certificates",
  certificate_rejected: "certificates",
  settings_differ: "upgrade",
  single_point_of_failure: "add_a_zone",
};

/** The runbook of a problem, as the alerts name it: from the root of the repository. */
export const runbookOf = (problem) =>
  kindOf(problem) in runbooks
    ? `docs/runbooks/${runbooks[kindOf(problem)]}.md`
    : "docs/operations.md";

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
