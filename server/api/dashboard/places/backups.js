/**
 * The server's verdict on each archive, and its recovery window as a timeline. A time that is chosen there becomes the
 * command that restores to it.
 *
 * @module
 */
import { queryOf, serverNow } from "../core/ask.js";
import { useAnswer } from "../core/live.js";
import { recoveryTarget } from "../core/recovery.js";
import { htm, useEffect, useRef, useState } from "../core/view.js";
import { ago, bytes, clock, date, duration, shellWord, titleOf } from "../core/words.js";
import { Action } from "../parts/action.js";
import { Command, withCode } from "../parts/command.js";
import { JobStatus, useJob } from "../parts/followed_job.js";
import { Headline, Section } from "../parts/heading.js";
import { figures, Table } from "../parts/table.js";
import { TimeSlider } from "../parts/time_slider.js";

/** The listing is read from the store, so it takes longer and is requested less often than the status. */
const listingEveryMs = 15_000, listingTimeoutMs = 60_000;

const dateWithSeconds = (time) => `${date(time)}${clock(time).slice(-3)}`;

const showCheck = ({ verified, flaw }) =>
  flaw !== null ? htm`<span class="critical">${flaw}</span>` : verified ? "yes" : "not yet";

const columns = [
  { title: "Backup", show: ({ type }) => (type === "full" ? htm`<b>full</b>` : type) },
  { title: "Up to", kind: "line", show: ({ time }) => dateWithSeconds(time) },
  figures("Size", ({ sizeBytes }) => bytes(sizeBytes)),
  figures("Duration", ({ tookMs }) => duration(tookMs), "wide"),
  { title: "Verified", kind: "soft flaw", show: showCheck },
];

/** A node of the previous release sends no verdict. */
const unknownWindow = { state: "unknown", spans: [], threats: [] };

function NoArchive({ overview: { standby, backupVerdict }, say }) {
  if (standby) {
    return htm`<${Headline} title="This cluster does not archive yet">
      It replays ${standby.from}. Backups begin once it accepts writes.
    <//>`;
  }
  if (backupVerdict) {
    return htm`<${Headline} title=${backupVerdict.headline}>${backupVerdict.detail}.<//>`;
  }
  return htm`
    <${Headline} title="Backups are not configured">
      If the disks are lost, so is the data. For point-in-time recovery, start the nodes with an
      archive in a directory or an S3-compatible store:
    <//>
    <${Command} say=${say} text="ankylo serve --archive s3://bucket/prefix" />`;
}

/** Returns the words for the state of a recovery window. Without one, the archiver's phase explains why. */
function titleOfWindow({ phase, window: { state, spans } }) {
  if (state === "threatened") return "Point-in-time recovery is at risk";
  if (state === "none") return "There is no full backup yet";
  if (state !== "restorable") {
    return { silent: "The archiver is unreachable", waiting: "Archiving is stalled" }[phase] ??
      "The recovery window is not known";
  }
  const gaps = spans.length > 1 ? ", with gaps" : "";
  const reach = duration(Math.max(0, serverNow() - Date.parse(spans[0].from)));
  return `Point-in-time recovery covers the last ${reach}${gaps}`;
}

/** Shows the verdict and its reasons. `doubt` replaces a good verdict that no listing has confirmed. */
function Summary({ archive, backupVerdict, doubt }) {
  const { rpoMs, waiting, lastDrill, window: { state, threats } } = archive;
  const isRestorable = state === "restorable";
  const loss = rpoMs === 0
    ? "All writes are archived. "
    : `Losing all nodes now would lose the last ${duration(rpoMs)} of writes. `;
  const drill = lastDrill === null
    ? state !== "unknown" && "No test restore has run yet."
    : `The last test restore ${lastDrill.passed ? "passed" : "failed"} ${
      ago(lastDrill.time, serverNow())
    }.`;
  const findings = [waiting ?? [], threats].flat();
  // Such as backups that keep failing, while the window is still intact.
  if (findings.length === 0 && ["warning", "critical"].includes(backupVerdict?.state)) {
    findings.push(backupVerdict.detail);
  }
  return htm`
    <${Headline} title=${(isRestorable && doubt) || titleOfWindow(archive)}>
      ${isRestorable && !doubt && rpoMs !== null && loss}${drill}
    <//>
    ${
      findings.length > 0 && htm`<ul class="findings warning">
      ${findings.map((text) => htm`<li>${withCode(titleOf(text))}.</li>`)}
    </ul>`
    }`;
}

const jobs = { full: "Take a full backup", drill: "Run a test restore" };

/** The buttons that start jobs, the job that this page has started, and the archiver's current one. */
function Jobs({ archive: { target, job: current }, refresh }) {
  const [job, follow] = useJob();
  useEffect(() => void (job && refresh()), [job?.id, job?.state]);
  const followedType = job?.state === "running" ? job.parameters.type : undefined;
  const start = (type) => async (send) => {
    follow(await send(`/v1/admin/backups?${queryOf({ type, target })}`));
  };
  const isFollowed = job !== null && current?.type === job.parameters.type &&
    (job.state === "running" || Date.parse(current.startedAt) <= Date.parse(job.finishedAt));
  const other = current && !isFollowed &&
    { ...current, kind: "backup", parameters: current, state: "running", progress: current };
  return htm`<div class="deed">
    ${
      Object.entries(jobs).map(([type, title]) => htm`<${Action} key=${type} run=${start(type)}
        disabled=${[followedType, current?.type].includes(type)}>${title}<//> `)
    }
    <div role="status">
      <${JobStatus} job=${job} />
      <${JobStatus} job=${other} />
    </div>
  </div>`;
}

/** The timeline, its gaps, and the command for a time on it. */
function Reach({ archive, backups, say }) {
  const [time, setTime] = useState(null);
  const { state, spans } = archive.window;
  const last = spans.at(-1).to, end = last < archive.archivedTo ? archive.archivedTo : last;
  const from = Date.parse(spans[0].from), to = Date.parse(end);
  const gaps = spans.map((span, index) => ({ from: span.to, to: spans[index + 1]?.from ?? end }))
    .filter((gap) => gap.from < gap.to);
  const marks = [
    ...gaps.flatMap((gap) => [gap.from, gap.to]).map((time) => ({ time, type: "gone" })),
    ...backups.filter(({ restorable }) => restorable),
  ].map(({ time, type }) => ({ time: Date.parse(time), kind: type }))
    .filter((mark) => from <= mark.time && mark.time <= to)
    .sort((left, right) => left.time - right.time);
  const target = time === null
    ? { to: state === "restorable" ? "latest" : last }
    : recoveryTarget(time, spans, backups.map(({ time }) => time));
  const stripe = (kind) => (span) => ({
    from: Date.parse(span.from),
    to: Date.parse(span.to),
    kind,
  });
  const reasonOf = (gap) => archive.gaps.find(({ from, to }) => from < gap.to && gap.from < to);
  return htm`
    <${TimeSlider} from=${from} to=${to} time=${time} change=${setTime} marks=${marks} end="latest"
      spans=${[...spans.map(stripe("live")), ...gaps.map(stripe("gap"))]}
      label="Recovery target time" />
    ${
      gaps.length > 0 && htm`<ul class="findings" aria-label="Gaps">
      ${
        gaps.map((gap) => htm`<li key=${gap.from}>
        <b class="critical">Gap:</b> the ${
          duration(Date.parse(gap.to) - Date.parse(gap.from))
        } after ${dateWithSeconds(gap.from)} cannot be restored${
          reasonOf(gap) && `: ${reasonOf(gap).reason}`
        }.
      </li>`)
      }
    </ul>`
    }
    <p class="soft">
      ${target.gap && htm`<span class="warning">This time lies in a gap. </span>`}
      ${
        target.to === "latest"
          ? "Drag to select a point in time. The command restores into a new directory and does not change the cluster."
          : htm`Restores to <b class="then">${dateWithSeconds(target.to)}</b>${
            target.gap && ", the last time before the gap,"
          } into a new directory. The cluster is not changed.`
      }
    </p>
    <${Command} say=${say} text=${`ankylo restore --from ${
      shellWord(archive.url ?? archive.target)
    } --to ${target.to} --data-dir ./restored`} />`;
}

function Archive({ archive: given, backupVerdict, status, say }) {
  const archive = { window: unknownWindow, ...given }, { target } = archive;
  const listing = useAnswer(`/v1/admin/backups?${queryOf({ target })}`, listingEveryMs, {
    timeoutMs: listingTimeoutMs,
  });
  // A listing brings the server's verdict up to date, so the status is read again after it.
  useEffect(() => void (listing.time && status.refresh()), [listing.time]);
  const firstListedAt = useRef();
  firstListedAt.current ??= listing.time;
  const doubt = status.problem
    ? "The recovery window is not known"
    : listing.problem
    ? "The archive cannot be listed"
    : !(status.time > firstListedAt.current) && "Checking the archive";
  const problem = listing.problem ?? status.problem;
  const backups = listing.value?.backups ?? [];
  const refresh = () => [listing, status].forEach((answer) => answer.refresh());
  return htm`
    <${Summary} archive=${archive} backupVerdict=${backupVerdict} doubt=${doubt} />
    ${problem && htm`<p class="notice">${problem.message}</p>`}
    ${
      !doubt && archive.window.spans.length > 0 &&
      htm`<${Reach} archive=${archive} backups=${backups} say=${say} />`
    }
    <${Jobs} archive=${archive} refresh=${refresh} />
    ${
      listing.value && htm`<${Section} title="Backups" end=${target}>
      ${
        backups.length === 0
          ? htm`<p class="soft">This timeline of the archive has no backup.</p>`
          : htm`<${Table} columns=${columns} rows=${backups.toReversed()}
          nameOf=${({ name }) => name} />`
      }
    <//>`
    }`;
}

export function Backups({ overview, say }) {
  const hasArchive = overview.archives.length > 0 && !overview.standby;
  const status = useAnswer(hasArchive ? "/v1/admin/archive" : null, 1_000);
  if (!hasArchive) return htm`<${NoArchive} overview=${overview} say=${say} />`;
  if (status.value === undefined) return htm`<${Headline} title="Backups" />`;
  return status.value.archives.map((
    archive,
  ) => htm`<${Archive} key=${archive.target} archive=${archive} status=${status}
      backupVerdict=${overview.backupVerdict} say=${say} />`);
}
