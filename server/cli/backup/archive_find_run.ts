/**
 * Searches the archived log for `ankylo archive find`, and prints the writes.
 *
 * @module
 */
import { type ArchivedWrite, findWrites, type FoundWrites } from "../../node/lifecycle.ts";
import {
  originTimeOf,
  type Period,
  periodsOf,
  prefixRange,
  readInventory,
  supersedes,
  type TimelineInventory,
} from "../../node/mod.ts";
import { SystemClock } from "../../../storage/env/mod.ts";
import { timelineUrl } from "../../config/archive_url.ts";
import { keyJson } from "../../formats/entries.ts";
import { timeText, versionstampText } from "../../formats/times.ts";
import { type PlacedTime, placeTime } from "./archive_clock.ts";
import { type ArchiveOptions, keyFileOptions, openForReading } from "./archive_options.ts";
import { usageError } from "../support/cli_error.ts";
import type { CliIo } from "../cli_io.ts";
import { shownKey } from "../support/entry_text.ts";
import { prefixText } from "../support/key_argument.ts";
import { localTimeText, readMoment } from "../support/moment_argument.ts";
import {
  counted,
  grouped,
  printTable,
  shellOptions,
  visible,
  writerText,
} from "../support/output.ts";
import { Progress } from "../support/progress.ts";
import { diskOf } from "../support/local_disk.ts";

export interface FindOptions extends ArchiveOptions {
  readonly key?: string;
  readonly prefix?: string;
  readonly keyBase64?: boolean;
  readonly op?: ArchivedWrite["kind"];
  readonly since?: string;
  readonly limit: number;
}

/** Without `--since`, counting stops here, so that a busy prefix does not take the whole log. */
const countMaxDefault = 100_000;

export async function runFind(io: CliIo, options: FindOptions): Promise<void> {
  const { key, prefix, keyBase64, limit, op: kind } = options;
  if ((key === undefined) === (prefix === undefined)) {
    throw usageError("Specify exactly one of --key and --prefix");
  }
  const named = prefixText(key ?? prefix, keyBase64);
  const range = key === undefined ? prefixRange(named) : { start: named, end: `${named}\0` };
  const since = sinceOf(options.since);
  const archive = await openForReading(io, options);
  const timelines = await readInventory(archive.store, {
    prefix: archive.past && `${archive.past}/`,
  });
  const scratchDirectory = await Deno.makeTempDir({ prefix: "ankylo_find_" });
  const progress = new Progress(io, { unit: "bytes" });
  const reading = {
    store: archive.store,
    disk: diskOf(io, options),
    clock: new SystemClock(),
    scratchDirectory,
    onProgress: (done: { readBytes: number; totalBytes: number }) =>
      progress.update(done.readBytes, done.totalBytes),
  };
  const writes: ArchivedWrite[] = [];
  const gaps: FoundWrites["gaps"][number][] = [];
  let timeline = "";
  const isJson = options.output === "json";
  const wantedCount = options.since === undefined ? countMaxDefault : Infinity;
  const countMax = Math.max(limit + 1, isJson ? 0 : wantedCount);
  let count = 0;
  let undatedCount = 0;
  /** The matches in the history of the newest one. */
  const own = { count: 0, earliest: Infinity, latest: 0 };
  try {
    for (const period of periodsToSearch(timelines, archive.own)) {
      const { folder, through, pendingLog } = period;
      if (count >= countMax) break;
      const { version: after, clockNote }: PlacedTime = options.since === undefined
        ? { version: 0 }
        : await placeTime(archive.store, period, { text: options.since, version: since });
      if (clockNote !== undefined) io.writeError(`${clockNote}\n`);
      const logEnd = timelines.find((one) => one.folder === folder)?.logEnd ?? 0;
      const isFailover = period.timeline.history.some(({ parent }) =>
        parent?.version === through && parent.cause === "failover"
      );
      if (isFailover && logEnd > Math.max(through, after)) {
        const from = shellOptions({ from: timelineUrl(archive.url, folder) });
        io.writeError(
          `a failover abandoned the log after ${
            localTimeText(through)
          }; to search it, use${from}\n`,
        );
      }
      if (count === 0) timeline = period.timeline.folder;
      const onMatch = (write: ArchivedWrite): void => {
        count++;
        if (write.cluster !== undefined && originTimeOf(write) === undefined) undatedCount++;
        if (period.timeline.folder !== timeline) return;
        own.count++;
        own.earliest = Math.min(own.earliest, madeAt(write));
        own.latest = Math.max(own.latest, madeAt(write));
      };
      const search = { range, kind, after, through, pendingLog, limit, countMax: countMax - count };
      const found = await findWrites({ ...reading, folder }, { ...search, onMatch });
      writes.push(...found.writes.slice(0, limit - writes.length));
      gaps.push(...found.gaps);
    }
  } finally {
    progress.stop();
  }
  for (const { from, to } of gaps) {
    io.writeError(
      `the archived log has a gap from ${localTimeText(from)} to ` +
        `${localTimeText(to)}: writes may be missing\n`,
    );
  }
  if (undatedCount > 0) {
    io.writeError(
      `the archive lacks the original time of ${counted(undatedCount, "write")} from linked ` +
        "sites, so their arrival counts instead; undo and restore skip their keys\n",
    );
  }
  if (isJson) {
    if (count > limit) io.writeError("more writes match; raise --limit to list them\n");
    for (const write of writes) {
      const { key, version, kind: op, node, token, label, cluster } = write;
      const originTime = originTimeOf(write);
      const rest = {
        versionstamp: versionstampText(version),
        time: timeText(version),
        op,
        node,
        token,
        label,
        cluster,
        originTime: originTime === undefined ? undefined : timeText(originTime),
      };
      await io.write(`{${keyJson(key)},${JSON.stringify(rest).slice(1)}\n`);
    }
    return;
  }
  await printTable(
    io,
    ["time", "op", "key", "by", "versionstamp"],
    writes.map((write) => [
      localTimeText(madeAt(write)),
      write.kind,
      shownKey({ keyBase64: btoa(write.key) }),
      writerText(write),
      versionstampText(write.version),
    ]),
  );
  const [newest] = writes;
  if (newest === undefined) {
    return io.writeError("no matching writes in the archived log\n");
  }
  const hasOthers = timelines.some(({ folder }) => !folder.startsWith(timeline));
  const source = hasOthers
    ? { from: timelineUrl(archive.url, timeline) }
    : { from: options.from, target: options.target };
  const given = key ?? prefix ?? "";
  // Control characters do not survive a terminal.
  const isBase64 = keyBase64 === true || visible(given) !== given;
  const keys =
    shellOptions({ [key === undefined ? "prefix" : "key"]: isBase64 ? btoa(named) : given }) +
    (isBase64 ? " --key-base64" : "");
  const server = keyFileOptions(options) +
    shellOptions({ url: options.url, "tls-ca": options.tlsCa });
  const restoreBefore = (version: number): string =>
    `ankylo restore${server}${
      shellOptions({ ...source, to: versionstampText(version - 1) })
    }${keys} --diff`;
  const shown = count > writes.length ? `; the newest ${grouped(writes.length)} are shown` : "";
  const lines: string[] = [];
  if (count >= countMax) {
    lines.push(
      `at least ${counted(count, "matching write")}${shown}; add --since to count them all`,
    );
  } else {
    const selection = shellOptions({
      since: versionstampText(own.earliest - 1),
      until: versionstampText(own.latest),
      op: kind,
      from: options.from,
      target: options.target,
    });
    const others = count > own.count
      ? `, and ${grouped(count - own.count)} in other timelines`
      : "";
    lines.push(
      `${counted(own.count, "matching write")} since ${
        localTimeText(own.earliest)
      }${others}${shown}`,
      `to preview undoing exactly these: ankylo undo${server}${keys}${selection} --diff`,
    );
    if (own.earliest < own.latest) {
      lines.push(
        `to preview reverting every write since the first of them: ${restoreBefore(own.earliest)}`,
      );
    }
  }
  const kept = own.earliest < own.latest ? ", which keeps the earlier ones" : "";
  lines.push(`to preview the state before the latest one${kept}: ${restoreBefore(own.latest)}`);
  await io.write(`${lines.join("\n")}\n`);
}

/** Returns when a write was made at its site or, if that is unknown, when it arrived. */
function madeAt(write: ArchivedWrite): number {
  return originTimeOf(write) ?? write.version;
}

/** Returns the periods of the cluster's history, newest first, and then those of the other histories. */
function periodsToSearch(
  timelines: readonly TimelineInventory[],
  own: string | undefined,
): readonly Period[] {
  // A long-term backup has only copies.
  const originals = timelines.filter(({ folder }) => !folder.includes("/kept/"));
  const leaves = originals.filter((one) => !originals.some((other) => supersedes(other, one)))
    .sort((left, right) => left.logEnd - right.logEnd);
  const periods = [...leaves, ...originals.filter(({ folder }) => folder === `${own}/`)].flatMap(
    periodsOf,
  ).reverse();
  return periods.filter((period) =>
    period === periods.find(({ folder }) => folder === period.folder)
  );
}

function sinceOf(text: string | undefined): number {
  if (text === undefined) return 0;
  const asked = readMoment(text, Date.now());
  if (asked.kind === "version") return asked.version;
  throw usageError(`Invalid --since ${text}: expected a time or a versionstamp`);
}
