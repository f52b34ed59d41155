/**
 * The plan of a query, and the button that creates the index it advises.
 *
 * @module
 */
import { say } from "../core/actions.js";
import { queryOf } from "../core/ask.js";
import { showKey } from "../core/key_names.js";
import { useAnswer } from "../core/live.js";
import { htm, useEffect, useState } from "../core/view.js";
import { count, tellJob } from "../core/words.js";
import { Action } from "./action.js";
import { Section } from "./heading.js";
import { figures, Table } from "./table.js";

/** Calls `rerun` once the index is ready. */
function CreateIndex({ index, rerun }) {
  const [id, setId] = useState(null);
  const { value: job, problem } = useAnswer(id && `/v1/admin/jobs/${id}`, 500);
  const ready = `The index on ${index.fields} is ready`;
  useEffect(() => {
    if (job?.state === "done") say({ text: ready });
    else if (job?.state === "failed") {
      say({ text: `The index build failed: ${job.reason}`, isFailure: true });
    } else if (problem?.status !== 404) return;
    rerun();
  }, [job?.state, problem]);
  const create = async (send) => {
    // The declaration commits on every shard. Repeating it returns the same index.
    const options = { method: "PUT", timeoutMs: 60_000 };
    const created = await send(`/v1/admin/indexes?${queryOf(index)}`, options);
    if (created.id) return setId(created.id);
    rerun();
    return ready;
  };
  return id
    ? htm`<b role="status">Building the index${job && `: ${tellJob(job).detail}`}</b>`
    : htm`<${Action} run=${create}
      title=${`${index.fields} under ${showKey(index.prefix) || "all keys"}`}>Create index<//>`;
}

/** `source` is an explanation or the details of an error. */
export const Advice = ({ source: { advice, advisedIndex }, canIndex, ...rest }) =>
  advice
    ? htm`<div class="notice plain">
      <span>${advice}</span>
      ${advisedIndex && canIndex && htm`<${CreateIndex} index=${advisedIndex} ...${rest} />`}
    </div>`
    : null;

const columns = [
  {
    title: "Plan",
    show: ({ plan, rivals }) => htm`<code>${plan}</code> ${rivals ? htm`<b>(chosen)</b>` : ""}`,
  },
  figures("Cost", ({ cost }) => count(cost)),
  figures("Estimated", ({ estimated }) => count(estimated), "wide"),
  figures("Examined", ({ examined }) => count(examined)),
  figures("Matched", ({ matched }) => count(matched)),
];

export function QueryPlan({ explanation, ...rest }) {
  const { partitions, rivals } = explanation;
  return htm`<${Section} title="Plan"
    end=${partitions && `${partitions.read} of ${partitions.of} partitions read`}>
    <${Advice} source=${explanation} ...${rest} />
    <${Table} columns=${columns} rows=${[explanation, ...rivals]} nameOf=${({ plan }) => plan} />
  <//>`;
}
