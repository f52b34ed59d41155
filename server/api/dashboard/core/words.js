/**
 * Numbers, sizes, times and events as a person would say them.
 *
 * @module
 */
const SECOND = 1_000, MINUTE = 60 * SECOND, HOUR = 60 * MINUTE, DAY = 24 * HOUR;

/** A number and its unit stay on one line. */
const gap = "\u00a0";

/** Stands for what is not known, which is never 0. */
export const unknown = "–";

/** Settings of the reader. */
export const settings = { isUtc: false };

const isKnown = (value) => value !== null && value !== undefined;
const plain = new Intl.NumberFormat("en", { maximumFractionDigits: 0 });

/** `14,210`, `1.2 M`. */
export function count(number) {
  if (!isKnown(number)) return unknown;
  return number < 1e6
    ? plain.format(number)
    : `${(number / 1e6).toPrecision(number < 1e7 ? 2 : 3)}${gap}M`;
}

/** `Overview` for `overview`. */
export const titleOf = (name) => name[0].toUpperCase() + name.slice(1);

/** A round number beside an axis: `200 k`. */
export const tick = (number) => (number >= 1_000 ? `${number / 1_000}${gap}k` : String(number));

/** `38.2 GiB`. */
export function bytes(size) {
  if (!isKnown(size)) return unknown;
  const units = ["B", "KiB", "MiB", "GiB", "TiB"];
  const power = size < 1 ? 0 : Math.min(4, Math.floor(Math.log2(size) / 10));
  const value = size / 1024 ** power;
  const digits = power === 0 || value >= 100 ? 0 : 1;
  return `${value.toFixed(digits)}${gap}${units[power]}`;
}

/** `4 ms`, `0.35 s`, `6 min`, `41 days`. */
export function duration(ms) {
  if (!isKnown(ms)) return unknown;
  if (ms < 100) return `${ms < 10 && ms % 1 ? ms.toFixed(1) : Math.round(ms)}${gap}ms`;
  if (ms < 10 * SECOND) return `${(ms / SECOND).toFixed(ms < SECOND ? 2 : 1)}${gap}s`;
  if (ms < 2 * MINUTE) return `${Math.round(ms / SECOND)}${gap}s`;
  if (ms < 2 * HOUR) return `${Math.round(ms / MINUTE)}${gap}min`;
  return ms < 2 * DAY ? `${Math.round(ms / HOUR)}${gap}h` : `${Math.round(ms / DAY)}${gap}days`;
}

/** Time since a moment: `now`, `6 min ago`. */
export function ago(time, now = Date.now()) {
  if (!isKnown(time)) return unknown;
  const age = now - new Date(time).getTime();
  return age < 2 * SECOND ? "just now" : `${duration(age)} ago`;
}

function format(time, options) {
  return new Intl.DateTimeFormat("en-GB", {
    ...options,
    timeZone: settings.isUtc ? "UTC" : undefined,
  }).format(new Date(time));
}

/** `13:52:07`. */
export const clock = (time) =>
  format(time, { hour: "2-digit", minute: "2-digit", second: "2-digit" });

/** `Thu 17 Dec, 13:52`. */
export const date = (time) =>
  format(time, {
    weekday: "short",
    day: "numeric",
    month: "short",
    hour: "2-digit",
    minute: "2-digit",
  });

/** `34 %`. */
export const percent = (part) => (isKnown(part) ? `${Math.round(part * 100)}${gap}%` : unknown);

const unitWords = { ms: "millisecond", s: "second", m: "minute", h: "hour", d: "day" };

/** A duration as the API writes it, `30d`, in words: `30 days`. */
export function spell(text) {
  const [, number, unit] = text.match(/^(\d+)(ms|s|m|h|d)$/) ?? [];
  return number ? many(Number(number), unitWords[unit]) : text;
}

/** `1 node`, `3 nodes`. */
export const many = (number, noun) => `${count(number)} ${noun}${number === 1 ? "" : "s"}`;

/** `node2`, `node2 and node3`, `node2, node3 and 4 more`. */
export function list(names, most = 3) {
  const shown = names.slice(0, most);
  if (names.length > most) shown.push(`${names.length - most} more`);
  return shown.length < 2 ? shown.join("") : `${shown.slice(0, -1).join(", ")} and ${shown.at(-1)}`;
}

const jobTitles = {
  check: "Integrity check",
  index: "Index build",
  indexCheck: "Index check",
  auditCheck: "Audit log verification",
  linkCheck: "Comparison with a linked cluster",
  vacuum: "VACUUM",
  vacuumReport: "Space usage report",
  analyze: "Statistics sampling",
};
const backupTitles = {
  full: "Full backup",
  incremental: "Incremental backup",
  differential: "Differential backup",
  gather: "Log consolidation",
  drill: "Test restore",
  verify: "Archive verification",
  check: "Archive connectivity check",
  expire: "Backup expiration",
  keep: "Long-term backup",
};

/** A job as `{ title, part, detail }`. `part` is from 0 to 1, or null where it is not known. */
export function tellJob(
  { kind, parameters, state, startedAt, finishedAt, progress, reason, waiting },
  now = Date.now(),
) {
  const title = jobTitles[kind] ?? backupTitles[parameters.type] ?? titleOf(kind);
  if (state === "done" && !reason) {
    return { title, part: 1, detail: `done ${ago(finishedAt, now)}` };
  }
  if (state !== "running") {
    return { title, part: null, detail: `failed ${ago(finishedAt, now)}: ${reason}` };
  }
  const spentMs = Math.max(0, now - Date.parse(startedAt));
  if (waiting) return { title, part: null, detail: `waiting: ${waiting}` };
  if (!(progress?.doneBytes > 0 && progress.totalBytes > 0)) {
    return { title, part: null, detail: `running for ${duration(spentMs)}` };
  }
  const part = Math.min(1, progress.doneBytes / progress.totalBytes);
  return {
    title,
    part,
    detail: part === 1
      ? "finishing"
      : `${percent(part)}, about ${duration(spentMs / part - spentMs)} left`,
  };
}

/** The groups that an event is about: `shards 2, 5 and 7`. */
function groupsOf({ groups }) {
  if (groups.includes("meta")) {
    const rest = groups.filter((name) => name !== "meta");
    return rest.length === 0 ? "the cluster" : `the cluster and ${groupsOf({ groups: rest })}`;
  }
  const shards = groups.filter((name) => name.startsWith("shard ")).map((name) => name.slice(6))
    .sort((left, right) => left - right);
  if (shards.length === 0) return "the shard";
  return `${shards.length === 1 ? "shard" : "shards"} ${list(shards, 8)}`;
}

const sentences = {
  created: ({ reason }) => `The cluster was created ${reason}`,
  election: (event) => `${event.node} was elected leader of ${groupsOf(event)}`,
  transfer: (event) => `${event.node} took over as leader of ${groupsOf(event)}`,
  failover: (event) => `${event.node} became leader of ${groupsOf(event)} by forced election`,
  join: ({ node }) => `${node} joined the cluster`,
  add: ({ node }) => `${node} is expected to join`,
  remove: ({ node }) => `${node} was removed from the cluster`,
  promote: ({ node }) => `${node} was promoted to voter`,
  drain: ({ node }) => `${node} was drained`,
  undrain: ({ node }) => `${node} is no longer drained`,
  replace: ({ node }) => `${node} was replaced because it was unreachable`,
  member_lost: ({ node, reason }) => `${node} became unreachable: ${reason}`,
  member_found: ({ node }) => `${node} is reachable again`,
  archive_back: () => "Archiving resumed",
  drill: () => "A test restore passed",
  drill_failed: ({ reason }) => `A test restore failed: ${reason}`,
  backup_failed: ({ reason }) => `A backup failed: ${reason}`,
};

/** An event in a sentence. One without a sentence here shows what the node said. */
export function sentence(event) {
  const known = sentences[event.kind];
  if (known !== undefined) return known(event);
  const subject = titleOf(event.kind.replaceAll("_", " "));
  return `${subject}${event.node ? ` on ${event.node}` : ""}: ${event.reason}`;
}

const gatherMs = 10 * SECOND;
const leadKinds = ["election", "transfer", "failover"];

/**
 * Gathers events that belong together: a node that takes over five shards is one event with five `groups`.
 *
 * `events` are oldest first, as the API has them.
 */
export function gather(events) {
  const gathered = [];
  for (const event of events) {
    const same = leadKinds.includes(event.kind) &&
      gathered.findLast(({ kind, node, time }) =>
        kind === event.kind && node === event.node &&
        Date.parse(event.time) - Date.parse(time) < gatherMs
      );
    if (!same) gathered.push({ ...event, groups: [event.groupName] });
    else if (!same.groups.includes(event.groupName)) same.groups.push(event.groupName);
  }
  return gathered;
}

/** Moments when shards got another leader by an election, for marks in a chart. Neighbours are one. */
export function leaderChanges(events) {
  // The first leader of all follows nobody.
  const times = events.filter(({ kind, term }) =>
    kind === "failover" || (kind === "election" && term > 1)
  )
    .map(({ time }) => Date.parse(time));
  return times.filter((time, place) => place === 0 || time - times[place - 1] > gatherMs);
}

const tones = {
  drill: "good",
  archive_back: "good",
  member_found: "good",
  member_lost: "warning",
  election: "warning",
  failover: "warning",
  replace: "warning",
  clock: "warning",
  archive_late: "warning",
  archive_gap: "warning",
  backups_deleted: "warning",
  clock_skew: "warning",
  conflicts_dropped: "warning",
  damage: "critical",
  drill_failed: "critical",
  backup_failed: "critical",
  commits_lost: "critical",
};

/** The tone of an event: `good`, `warning`, `critical` or `plain`. */
export const tone = ({ kind, term }) =>
  kind === "election" && term === 1 ? "plain" : tones[kind] ?? "plain";

/** A text as one word of a command, in which a shell runs nothing. */
export const shellWord = (text) =>
  /^[\w/.:=+-]+$/.test(text) ? text : `'${text.replaceAll("'", "'\\''")}'`;

/** Control characters, which Deno KV's keys have, and characters that are invisible or reverse the text after them. */
const hiddenCharacters = /[\p{Cc}\u00ad\u200b\u2060\ufeff\u202a-\u202e\u2066-\u2069]/gu;

/** Returns text with its hidden characters as escapes. */
export const visible = (text) =>
  text.replace(hiddenCharacters, (one) => `\\u{${one.charCodeAt(0).toString(16)}}`);
