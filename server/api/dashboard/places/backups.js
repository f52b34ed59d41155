/**
 * The reach of an archive as a line of time. A moment that is chosen there becomes the command that
 * restores to it.
 *
 * @module
 */
import { ask, queryOf } from "../core/ask.js";
import { useAnswer } from "../core/live.js";
import { htm, useState } from "../core/view.js";
import { ago, bytes, date, duration, shellWord, titleOf } from "../core/words.js";
import { Command } from "../parts/command.js";
import { Headline, Section } from "../parts/heading.js";
import { figures, Table } from "../parts/table.js";
import { TimeSlider } from "../parts/time_slider.js";
import { attempt } from "../core/actions.js";

const showCheck = ({ verified, flaw }) =>
  flaw !== null ? htm`<span class="critical">${flaw}</span>` : verified ? "yes" : "not yet";

const columns = [
  { title: "Backup", show: ({ type }) => (type === "full" ? htm`<b>full</b>` : type) },
  { title: "Up to", kind: "line", show: ({ time }) => date(time) },
  figures("Size", ({ sizeBytes }) => bytes(sizeBytes)),
  figures("Duration", ({ tookMs }) => duration(tookMs), "wide"),
  { title: "Verified", kind: "soft wide", show: showCheck },
];

const unknownWindow = { state: "unknown", spans: [], threats: [] };

const NoBackup = ({ say }) => htm`
    <${Headline} title="Backups are not configured">
      If the disks are lost, so is the data. For point-in-time recovery, start the nodes with an
      archive in a directory or an S3-compatible store:
    <//>
    <${Command} say=${say} text="ankylo serve --archive s3://bucket/prefix" />`;

/** Returns the headline for the server's verdict on the recovery window. */
export function windowTitle({ state, spans }, now = Date.now()) {
  if (state === "threatened") return "Point-in-time recovery is at risk";
  if (state === "none") return "The first full backup is in progress";
  if (state !== "restorable") return "The recovery window is not known";
  const gaps = spans.length > 1 ? ", with gaps" : "";
  const reach = duration(Math.max(0, now - Date.parse(spans[0].from)));
  return `Point-in-time recovery covers the last ${reach}${gaps}`;
}

/** Shows the verdict, how much would be lost now, and the last test restore. */
function Summary({ archive, window, job }) {
  const { rpoMs, waiting, lastDrill, protected: isProtected } = archive;
  const title = archive.phase === "silent"
    ? "The archiver is unreachable"
    : waiting
    ? "Archiving is stalled"
    : windowTitle(window);
  const drill = lastDrill === null
    ? "No test restore has run yet."
    : `The last test restore ${lastDrill.passed ? "passed" : "failed"} ${ago(lastDrill.time)}.`;
  return htm`<${Headline} title=${title}>
    ${
      waiting && htm`<span
      class=${archive.phase === "waiting" ? "warning" : ""}>${titleOf(waiting)}. </span>`
    }
    ${window.threats.map((threat) => htm`<span class="warning">${titleOf(threat)}. </span>`)}
    ${job?.waiting && htm`<span class="warning">A backup waits: ${job.waiting}. </span>`}
    ${
      rpoMs !== null && window.state !== "threatened" && (rpoMs === 0
        ? "All writes are archived. "
        : `Losing all nodes now would lose the last ${duration(rpoMs)} of writes. `)
    }
    ${isProtected && drill}
  <//>`;
}

const jobs = { full: "Take a full backup", drill: "Run a test restore" };

function Deeds({ target, say }) {
  const start = (type) =>
    attempt(say, async () => {
      const query = queryOf({ type, target });
      await ask(`/v1/admin/backups?${query}`, { method: "POST" });
      return "Job started. The result will appear here";
    });
  return Object.entries(jobs).map(([type, title]) =>
    htm`<button onClick=${() => start(type)}>${title}</button> `
  );
}

/** The line of time, and the command for a moment on it. */
function Reach({ answer, say }) {
  const [time, setTime] = useState(null);
  const from = Date.parse(answer.from), to = Date.parse(answer.to);
  const marks = answer.backups.map(({ time, type }) => ({ time: Date.parse(time), kind: type }))
    .filter((mark) => mark.time >= from);
  const toSpan = (gap) => ({ from: Date.parse(gap.from), to: Date.parse(gap.to), kind: "gap" });
  // A Date cuts the microseconds, so the start of the window would lie just before it.
  const moment = time === null
    ? "latest"
    : time <= from
    ? answer.from
    : new Date(time).toISOString();
  const isInGap = answer.gaps.map(toSpan).some((gap) => gap.from < time && time <= gap.to);
  return htm`
    <${TimeSlider} from=${from} to=${to} time=${time} change=${setTime} marks=${marks} end="latest"
      spans=${[{ from, to, kind: "live" }, ...answer.gaps.map(toSpan)]}
      label="Recovery target time" />
    <p class=${isInGap ? "warning" : "soft"}>
      ${
        isInGap
          ? "This time lies in a gap of the archive, and cannot be restored."
          : time === null
          ? "Drag to select a point in time. The command restores into a new directory and does not change the cluster."
          : htm`Restores to <b
          class="then">${date(time)}</b> into a new directory. The cluster is not changed.`
      }
    </p>
    ${
      !isInGap && htm`<${Command} say=${say}
      text=${`ankylo restore --from ${
        shellWord(answer.url ?? answer.target)
      } --to ${moment} --data-dir ./restored`} />`
    }`;
}

function Archive({ archive, say }) {
  const { target } = archive;
  // The answer is read from the store, so it is asked for less often.
  const { value: answer, problem } = useAnswer(
    `/v1/admin/backups?${queryOf({ target })}`,
    15_000,
  );
  const { value: status } = useAnswer("/v1/admin/archive", 3_000);
  const { window = unknownWindow, job } = status?.archives.find((one) => one.target === target) ??
    {};
  const hasReach = answer !== undefined && answer.from !== null;
  return htm`
    <${Summary} archive=${archive} window=${window} job=${job} />
    ${problem && htm`<p class="notice">${problem.message}</p>`}
    ${hasReach && htm`<${Reach} answer=${answer} say=${say} />`}
    <div class="deed"><${Deeds} target=${target} say=${say} /></div>
    ${
      answer && htm`<${Section} title="Backups" end=${target}>
      <${Table} columns=${columns} rows=${answer.backups.toReversed()}
        nameOf=${({ name }) => name} />
    <//>`
    }`;
}

export function Backups({ overview, say }) {
  if (overview.archives.length === 0) return htm`<${NoBackup} say=${say} />`;
  return overview.archives.map((archive) =>
    htm`<${Archive} key=${archive.target} archive=${archive} say=${say} />`
  );
}
