/**
 * Says in a headline and a sentence how the cluster is, from `GET /v1/overview` alone.
 *
 * @module
 */
import { ago, bytes, count, duration, list, many, percent } from "./words.js";

const votes = ({ role }) => role === "data" || role === "witness";

/** Returns `{ tone, headline, detail }`; `tone` is `good`, `warning` or `critical`. */
export function judge({ nodes, shards, canWrite, canLoseCount, standby, problems }) {
  const voters = nodes.filter(votes);
  const living = voters.filter(({ alive }) => alive);
  const silent = nodes.filter(({ alive }) => !alive);
  const [worst] = problems;
  if (!canWrite) {
    const needed = Math.floor(voters.length / 2) + 1;
    return {
      tone: "critical",
      headline: "Writes have stopped",
      detail: living.length < needed
        ? `Only ${living.length} of ${
          many(voters.length, "voting node")
        } answer, and ${needed} must agree.`
        : "The nodes are choosing a leader. This takes a second or two.",
    };
  }
  if (worst?.severity === "critical") {
    return { tone: "critical", headline: "Somebody has to look now", detail: `${worst.detail}.` };
  }
  if (silent.length > 0) {
    const spare = canLoseCount > 0
      ? "One more can fail without a pause."
      : "If one more fails, writes stop.";
    return {
      tone: "warning",
      headline: canLoseCount > 0 ? "Working, one node short" : "Working, with nothing to spare",
      detail: `${
        list(silent.map(({ name }) => name))
      } ${
        silent.length === 1
          ? "does"
          : "do"
      } not answer. ` +
        `The others serve everything. ${spare}`,
    };
  }
  if (worst !== undefined) {
    return { tone: "warning", headline: "Working, but look at this", detail: `${worst.detail}.` };
  }
  if (standby) return judgeStandby(standby);
  if (voters.length === 1) {
    return {
      tone: "good",
      headline: "Running alone",
      detail:
        "One node keeps all data, which is as safe as its disk. With two more nodes, any one can " +
        "fail without a pause.",
    };
  }
  const spare = canLoseCount === 0
    ? "One more node would let any one fail without a pause."
    : `Any ${canLoseCount === 1 ? "one node" : `${canLoseCount} nodes`} can fail without a pause.`;
  const led = shards.count === 1
    ? "the data has a leader"
    : `all ${count(shards.count)} shards have a leader`;
  return {
    tone: "good",
    headline: "All is well",
    detail: `All ${nodes.length} nodes answer, and ${led}. ${spare}`,
  };
}

/** Lag beyond the wanted one from which a standby is late. */
const standbyLagMsMax = 120_000;

function judgeStandby({ from, isRestore, lagMs, delayMs }) {
  if (isRestore) {
    const detail = `The data comes from ${from}. Reads and writes begin when all of it is here.`;
    return { tone: "warning", headline: "A restore is under way", detail };
  }
  const isLate = lagMs === null || lagMs - delayMs > standbyLagMsMax;
  const state = lagMs === null ? "has no data yet" : `is ${duration(lagMs)} behind`;
  return {
    tone: isLate ? "warning" : "good",
    headline: isLate ? "Standing by, but behind" : "Standing by",
    detail: `This cluster follows ${from}, and ${state}. ` +
      (isLate
        ? "If that stays so, /v1/admin/standby tells why."
        : "It takes writes after ankylo promote-standby."),
  };
}

const nextSteps = {
  no_quorum: "Start one of the silent nodes again, and writes go on by themselves",
  data_damaged: "The node repairs itself from the others. If it stays, replace its disk",
  disk_full: "Make room on the disk. Deletes and VACUUM still work",
  node_silent: "Start what is silent again, or remove it by ankylo remove and join another node",
  disk_slow: "Check the disk for other workloads, throttling or hardware errors",
  shard_lagging: "Look at the disk and the network of that node",
  disk_filling: "Make room, or shorten the retention of old versions",
  archive_late: "Look at the place of the archive: ankylo archive status says more",
  drill_failed: "Read the reason in ankylo archive status, and make a new full backup",
  clock_wrong: "Let the machine set its clock by NTP",
  link_stopped: "Both clusters go on alone meanwhile. ankylo link list says more",
  link_late: "Look at the rate of the link, and at the network between the clusters",
};

/** The next step for a problem. */
export const nextStep = ({ code }) => nextSteps[code] ?? "Read the log of the node";

const runbooks = {
  no_quorum: "lost_quorum",
  data_damaged: "replace_a_node",
  disk_full: "disk_full",
  node_silent: "replace_a_node",
  disk_slow: "slow_node",
  shard_lagging: "slow_node",
  disk_filling: "disk_full",
  archive_late: "restore",
  drill_failed: "restore",
  clock_wrong: "wrong_clock",
  link_stopped: "links",
  link_late: "links",
};

/** The runbook of a problem, as the alerts name it: from the root of the repository. */
export const runbookOf = ({ code }) =>
  code in runbooks ? `docs/runbooks/${runbooks[code]}.md` : "docs/operations.md";

const lagMsMax = 1_000;
const rpoMsMax = 60_000;

function whoLeads({ canWrite, metaLeader, metaLeaderSince }) {
  const question = "Who leads?";
  const place = "cluster";
  if (metaLeader === null) {
    return canWrite
      ? { question, place, answer: "Not known", tone: "plain", detail: "no node has told" }
      : { question, place, answer: "Nobody", tone: "critical", detail: "no majority" };
  }
  const detail = metaLeaderSince === null
    ? "since long ago"
    : `for ${duration(Math.max(0, Date.now() - Date.parse(metaLeaderSince)))}`;
  return { question, place, answer: metaLeader, tone: "plain", detail };
}

function whatLags({ canWrite, nodes, shards: { latest } }) {
  const question = "What lags?";
  const place = "cluster";
  if (!canWrite) {
    const detail = "no leader to compare with";
    return { question, place, answer: "Not known", tone: "plain", detail };
  }
  if (latest === null) {
    const detail = nodes.length === 1 ? "one node alone" : "no other copy has told";
    return { question, place, answer: "No copies", tone: "plain", detail };
  }
  const isLate = latest.lagMs > lagMsMax;
  return {
    question,
    place,
    answer: isLate ? `Shard ${latest.shard}` : "Nothing",
    tone: isLate ? "warning" : "plain",
    detail: latest.lagMs === 0
      ? `all copies ${nodes.every(({ alive }) => alive) ? "" : "that answer "}are up to date`
      : `furthest behind: ${latest.node}, ${duration(latest.lagMs)}`,
  };
}

/** Returns the used part of the disk of a node, from 0 to 1; null where it is not known. */
export function fullness({ disk }) {
  if (disk === null || disk.totalBytes === null || disk.freeBytes === null) return null;
  return 1 - disk.freeBytes / disk.totalBytes;
}

function diskFill({ nodes }) {
  const question = "What fills the disk?";
  const place = "storage";
  const fullest = nodes.filter(({ disk }) => disk !== null)
    .toSorted((left, right) => (fullness(right) ?? 0) - (fullness(left) ?? 0))[0];
  if (fullest === undefined) {
    return { question, place, answer: "Not known", tone: "plain", detail: "no node has told" };
  }
  const { totalBytes, freeBytes, liveBytes, historyBytes, logBytes } = fullest.disk;
  const ownBytes = liveBytes + historyBytes + logBytes;
  const full = fullness(fullest);
  const [[part, size]] = [
    ["Newest values", liveBytes],
    ["Old versions", historyBytes],
    ["The log", logBytes],
    ["Other files", full === null ? 0 : totalBytes - freeBytes - ownBytes],
  ].sort(([, left], [, right]) => right - left);
  const isShort = full !== null && full > 0.9;
  const rest = full === null ? "" : `, ${percent(full)} full`;
  return {
    question,
    place,
    answer: isShort ? `${percent(full)} full` : part,
    tone: isShort ? "warning" : "plain",
    detail: isShort
      ? `${fullest.name}: most is ${part.toLowerCase()}, ${bytes(size)}`
      : `${bytes(size)} on ${fullest.name}${rest}`,
  };
}

function isBackupGood({ archives }) {
  const question = "Is the backup good?";
  const place = "backups";
  const say = (answer, tone, detail) => ({ question, place, answer, tone, detail });
  if (archives.length === 0) return say("There is none", "warning", "start with --archive URL");
  const [archive] = archives.toSorted((left, right) => badness(right) - badness(left));
  const { phase, rpoMs, waiting, lastDrill } = archive;
  if (phase === "silent") return say("Not known", "warning", "its node does not answer");
  if (phase === "waiting") return say("It waits", "warning", waiting);
  if (phase !== "shipping") return say("It goes on soon", "plain", waiting ?? "after a start");
  if (!archive.protected) return say("Not yet", "warning", "the first full backup is under way");
  if (lastDrill?.passed === false) return say("No", "critical", "the last test restore has failed");
  if (rpoMs > rpoMsMax) return say(`${duration(rpoMs)} behind`, "warning", archive.target);
  const drill = lastDrill === null ? "not tried out yet" : `test restore ${ago(lastDrill.time)}`;
  const risk = rpoMs === 0 ? "nothing at risk" : `the last ${duration(rpoMs)} at risk`;
  return say("Yes", "plain", `${risk}, ${drill}`);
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
  [whoLeads, whatLags, diskFill, isBackupGood].map((answer) => answer(overview));
