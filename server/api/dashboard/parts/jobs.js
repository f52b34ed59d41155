/**
 * The jobs of one queue: the next ones, the dead ones, and a lookup by job ID.
 *
 * @module
 */
import { attempt, submitting } from "../core/actions.js";
import { ask, queryOf } from "../core/ask.js";
import { preview } from "../core/changes.js";
import { encodeName } from "../core/key_names.js";
import { useAnswer } from "../core/live.js";
import { go } from "../core/place.js";
import { htm, useState } from "../core/view.js";
import { clock, date, many, unknown, visible } from "../core/words.js";
import { Section } from "./heading.js";
import { Listing, remark } from "./listing.js";
import { figures } from "./table.js";

const pageSize = 20;
const shownLengthMax = 200;

const columns = [
  { title: "Job", kind: "mono wide", show: ({ jobId }) => visible(jobId ?? unknown) },
  { title: "Value", kind: "mono text", show: (job) => visible(preview(job, shownLengthMax)) },
  { title: "Reason", kind: "text broad", show: ({ reason }) => visible(reason ?? unknown) },
];
const state = {
  title: "State",
  show: (job) =>
    (job.state ?? unknown) + (job.rerun ? ", runs again" : "") +
    (job.refusals ? `, refused ${many(job.refusals, "time")}` : ""),
};
const isToday = (time) => new Date(time).toDateString() === new Date().toDateString();
const due = { title: "Due", show: (job) => (isToday(job.due) ? clock : date)(job.due) };
const tries = figures("Tries", (job) => job.tries, "wide");

/** Repeats a redrive or a purge until it is complete, and returns the sum of a field of the responses. */
async function inPages(path, parameters, field) {
  let total = 0;
  // `before` leaves out the jobs that arrive meanwhile.
  for (let more = true, before; more;) {
    const page = await ask(`${path}?${queryOf({ ...parameters, before })}`, { method: "POST" });
    total += page[field];
    more = page.more && !parameters.id;
    before = page.before;
  }
  return total;
}

export function Jobs({ query, isReadOnly, say, onChange }) {
  const { queue, job } = query;
  const shown = visible(queue), path = `/v1/queues/${encodeName(queue)}`;
  const jobPath = (jobId) => `${path}/jobs/${encodeName(jobId)}`;
  const peek = (name) => `/v1/queue/${encodeName(name)}?peek=${pageSize}`;
  const next = useAnswer(peek(queue), 5000), dead = useAnswer(peek(`${queue}/dead`), 5000);
  const found = useAnswer(job ? jobPath(job) : null, 5000);
  const [isBusy, setBusy] = useState(false);
  const button = (text, question, action) => {
    const click = async () => {
      if (question && !confirm(question)) return;
      setBusy(true);
      await attempt(say, action);
      setBusy(false);
      for (const { refresh } of [next, dead, found]) refresh();
      onChange();
    };
    return htm`<button disabled=${isReadOnly || isBusy} onClick=${click}>${text}</button>`;
  };
  const redrive = (text, id) =>
    button(text, !id && `Move all dead jobs back to ${shown}?`, async () => {
      const total = await inPages(`${path}/redrive`, { id }, "redriven");
      return `${many(total, "job")} moved back to ${shown}`;
    });
  const purge = (state) =>
    button(`Purge ${state}`, `Delete all ${state} jobs of ${shown}?`, async () => {
      return `${many(await inPages(`${path}/purge`, { state }, "purged"), "job")} deleted`;
    });
  const cancel = figures("Action", ({ jobId, state }) => {
    // A worker may take a waiting job before the click arrives.
    const condition = state === "ready" || state === "delayed" ? "?state=waiting" : "";
    const warning = state === "running" ? " It is running, and its worker's commit will fail." : "";
    return jobId && button("Cancel", `Delete the job ${visible(jobId)}?${warning}`, async () => {
      const cancelled = await ask(jobPath(jobId) + condition, { method: "DELETE" });
      return `A ${cancelled.state} job was cancelled`;
    });
  });
  const list = (
    title,
    { value, problem },
    end,
    ...rest
  ) => htm`<${Section} title=${`${title} of ${shown}`} end=${value?.items[0] && end}>
      <${Listing} problem=${problem} rows=${value?.items} columns=${[...columns, ...rest]}
        empty=${remark(`No ${title.toLowerCase()}.`)} />
      ${value?.items.length === pageSize && remark(`The first ${pageSize} are shown.`)}
    <//>`;
  const find = submitting(({ target }) =>
    go("workers", "", { ...query, job: target.elements.job.value })
  );
  const form = htm`<form onSubmit=${find}>
    <input type="search" name="job" class="mono" aria-label="Job ID" placeholder="Job ID"
      defaultValue=${job} />
  </form>`;
  // A job that has ended must not stay on the screen as out of date.
  const isGone = found.problem?.status === 404;
  return htm`<${Section} title="Find a job" end=${form}>
      <${Listing} problem=${found.problem} rows=${!isGone && found.value && [found.value]}
        columns=${[...columns, state, due, tries, cancel]} />
    <//>
    ${list("Jobs", next, purge("waiting"), state, due, tries, cancel)}
    ${
      list(
        "Dead jobs",
        dead,
        [redrive("Redrive all"), " ", purge("dead")],
        { ...due, title: "Died" },
        figures("Action", ({ id }) => redrive("Redrive", id)),
      )
    }`;
}
