/**
 * The jobs of one queue: the next ones, the dead ones, and a lookup by job ID.
 *
 * @module
 */
import { queryOf } from "../core/ask.js";
import { isBinary, preview, splitLines } from "../core/changes.js";
import { encodeName } from "../core/key_names.js";
import { useAnswer } from "../core/live.js";
import { go, linkTo } from "../core/place.js";
import { htm, useState } from "../core/view.js";
import { clock, count, date, many, unknown, visible } from "../core/words.js";
import { Action } from "./action.js";
import { Dialog } from "./dialog.js";
import { Section } from "./heading.js";
import { Listing, Pages, remark, Search } from "./listing.js";
import { figures } from "./table.js";
import { ValueView } from "./value_view.js";

const pageSize = 20;
const shownLengthMax = 200;
const shownLineCountMax = 4;
/** A redrive or a purge changes up to 1,000 jobs in one request. */
const pageTimeoutMs = 30_000;

/** Escapes control characters, except line breaks and tabs. */
const multiline = (text) => splitLines(text).join("\n").replace(/[^\n\t]+/g, visible);

/** The start of a text. If some of it is left out, a button calls `open`. */
function Excerpt({ text, isPartial = false, open }) {
  const start = text.slice(0, shownLengthMax).split("\n", shownLineCountMax).join("\n");
  const isCut = start.length < text.trimEnd().length;
  return htm`<span class="lines">${multiline(start.toWellFormed())}${isCut && "…"}</span>
    ${(isCut || isPartial) && htm` <button class="link" onClick=${open}>Show all</button>`}`;
}

const JobDetails = (
  { job, close },
) => htm`<${Dialog} class="job-details" label="Job" close=${close}>
    <div class="form">
      <h2 class="mono">${visible(job.jobId ?? job.id)}</h2>
      <${ValueView} version=${{ ...job, op: "set", versionstamp: job.id }} />
      ${job.reason && htm`<p class="lines"><b>Last failure: </b>${multiline(job.reason)}</p>`}
      <p><button onClick=${close}>Close</button></p>
    </div>
  <//>`;

const state = {
  title: "State",
  show: (job) =>
    (job.state ?? unknown) + (job.rerun ? ", runs again" : "") +
    (job.refusals ? `, refused ${many(job.refusals, "time")}` : ""),
};
const isToday = (time) => new Date(time).toDateString() === new Date().toDateString();
const due = { title: "Due", show: (job) => (isToday(job.due) ? clock : date)(job.due) };
/** A dead job has no count if an older release has moved it. */
const tries = (isDead) =>
  figures("Tries", (job) => job.tries || (isDead || job.state === "dead" ? unknown : 0));

/** Repeats a redrive or a purge until it is complete. `tell` words the sum of the responses' `field`. */
async function inPages(send, path, { parameters, field, tell }) {
  let total = 0, page;
  do {
    // `before` leaves out the jobs that arrive meanwhile.
    const query = queryOf({ ...parameters, before: page?.before });
    page = await send(`${path}?${query}`, { timeoutMs: pageTimeoutMs }).catch((problem) => {
      throw total > 0 ? new Error(`${tell(total)}. ${problem.message}`) : problem;
    });
    total += page[field];
  } while (page.more && !parameters.id);
  // Each request passes the skipped jobs again, so the last one has their total.
  if (page.reason) throw new Error(total > 0 ? `${tell(total)}. ${page.reason}` : page.reason);
  return tell(total);
}

/** Looks up a job. An ID that was pasted with spaces around it is found without them, unless a job has exactly it. */
function useJob(pathOf, text) {
  const trimmed = text.trim();
  const exact = useAnswer(text ? pathOf(text) : null, 5000);
  const isMissed = trimmed && trimmed !== text && [400, 404].includes(exact.problem?.status);
  const loose = useAnswer(isMissed ? pathOf(trimmed) : null, 5000);
  return isMissed ? loose : exact;
}

export function Jobs({ query, isReadOnly, onChange }) {
  const { queue, job = "" } = query;
  const shown = visible(queue), path = `/v1/queues/${encodeName(queue)}`;
  const jobPath = (jobId) => `${path}/jobs/${encodeName(jobId)}`;
  const usePage = (name, cursor) =>
    useAnswer(`/v1/queue/${encodeName(name)}?${queryOf({ peek: pageSize, cursor })}`, 5000);
  const next = usePage(queue, query.jobs), dead = usePage(`${queue}/dead`, query.dead);
  const found = useJob(jobPath, job);
  const [opened, setOpened] = useState(null);

  const refresh = () => {
    for (const answer of [next, dead, found]) answer.refresh();
    onChange();
  };
  const button = (
    text,
    question,
    work,
  ) => htm`<${Action} key=${text} disabled=${isReadOnly} question=${question}
      run=${(send) => work(send).finally(refresh)}>${text}<//>`;
  const amount = (number) => Number.isInteger(number) ? ` (now ${count(number)})` : "";
  const { ready, delayed, dead: deadCount } = next.value ?? {};
  const redrive = (id) =>
    button(
      id ? "Redrive" : "Redrive all",
      !id && `Move all dead jobs${amount(deadCount)} back to ${shown}?`,
      (send) =>
        inPages(send, `${path}/redrive`, {
          parameters: { id },
          field: "redriven",
          tell: (total) => `${many(total, "job")} moved back to ${shown}`,
        }),
    );
  const purge = (state, number) =>
    button(
      `Purge ${state}`,
      `Delete all ${state} jobs of ${shown}${amount(number)}?`,
      (send) =>
        inPages(send, `${path}/purge`, {
          parameters: { state },
          field: "purged",
          tell: (total) => `${many(total, "job")} deleted`,
        }),
    );
  const cancel = ({ jobId, state }) => {
    // A worker may take a waiting job before the click arrives.
    const condition = state === "ready" || state === "delayed" ? "?state=waiting" : "";
    const warning = state === "running" ? " It is running, and its worker's commit will fail." : "";
    return jobId &&
      button("Cancel", `Delete the job ${visible(jobId)}?${warning}`, async (send) => {
        const cancelled = await send(jobPath(jobId) + condition, { method: "DELETE" });
        return `A ${cancelled.state} job was cancelled`;
      });
  };

  const excerpt = (job, text, isPartial) =>
    htm`<${Excerpt} text=${text} isPartial=${isPartial} open=${() => setOpened(job)} />`;
  const columnsWith = (...rest) => [
    { title: "Job", kind: "mono text wide", show: ({ jobId }) => visible(jobId ?? unknown) },
    {
      title: "Value",
      kind: "mono text prose",
      show: (job) => excerpt(job, preview(job, 2 * shownLengthMax), isBinary(job)),
    },
    { title: "Reason", kind: "text prose", show: (job) => excerpt(job, job.reason ?? unknown) },
    ...rest,
  ];
  const list = ({ value, problem }, { title, parameter, end, columns }) => {
    const things = title.toLowerCase(), cursor = query[parameter];
    const to = (cursor) => linkTo("workers", "", { ...query, [parameter]: cursor });
    return htm`<${Section} title=${`${title} of ${shown}`} end=${
      (value?.items[0] || cursor) && end
    }>
      <${Listing} problem=${problem} rows=${value?.items} columns=${columns}
        empty=${remark(`No ${cursor ? "more " : ""}${things}.`)} />
      <${Pages} things=${things} cursor=${cursor} next=${value?.cursor} to=${to} />
    <//>`;
  };
  const search = htm`<${Search} label="Job ID" text=${job}
    find=${(text) => go("workers", "", { ...query, job: text })} />`;
  // A job that has ended must not stay on the screen as out of date.
  const isGone = found.problem?.status === 404;
  const actionsOfFound = (job) => [job.state === "dead" && redrive(job.id), " ", cancel(job)];
  return htm`<${Section} title="Find a job" end=${search}>
      <${Listing} problem=${found.problem} rows=${!isGone && found.value && [found.value]}
        columns=${columnsWith(state, due, tries(false), figures("Action", actionsOfFound))} />
    <//>
    ${
      list(next, {
        title: "Jobs",
        parameter: "jobs",
        end: purge("waiting", ready + delayed),
        columns: columnsWith(state, due, tries(false), figures("Action", cancel)),
      })
    }
    ${
      list(dead, {
        title: "Dead jobs",
        parameter: "dead",
        end: [redrive(), " ", purge("dead", deadCount)],
        columns: columnsWith(
          { ...due, title: "Died" },
          tries(true),
          figures("Action", ({ id }) => redrive(id)),
        ),
      })
    }
    ${opened && htm`<${JobDetails} job=${opened} close=${() => setOpened(null)} />`}`;
}
