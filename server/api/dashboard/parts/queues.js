/**
 * Queues with their depth, and the jobs of one of them.
 *
 * @module
 */
import { queryOf } from "../core/ask.js";
import { useAnswer } from "../core/live.js";
import { linkTo } from "../core/place.js";
import { may } from "../core/rights.js";
import { htm } from "../core/view.js";
import { count, duration, many, visible } from "../core/words.js";
import { Section } from "./heading.js";
import { Jobs } from "./jobs.js";
import { link, Listing, remark } from "./listing.js";
import { figures } from "./table.js";

const pageSize = 20;

export function Queues({ query, who, isStandby, say }) {
  const { after, queue } = query;
  // Finding the queues can take many reads.
  const { value, problem, refresh } = useAnswer(
    `/v1/queues?${queryOf({ after, limit: pageSize })}`,
    10_000,
  );
  const to = (change) => linkTo("workers", "", { ...query, ...change });
  const open = (text, queue) => link(text, to({ queue, job: "" }));
  const depth = (title, field, kind) => figures(title, (row) => count(row[field] ?? 0), kind);
  const columns = [
    { title: "Queue", kind: "mono text", show: ({ name }) => open(visible(name), name) },
    depth("Ready", "ready"),
    depth("Leased", "leased", "wide"),
    depth("Delayed", "delayed", "wide"),
    depth("Remote", "remote", "wide"),
    depth("Refused", "refused"),
    figures("Oldest", ({ oldestAgeMs }) => duration(oldestAgeMs)),
    figures("Dead", ({ name, dead }) => dead ? open(many(dead, "job"), name) : 0),
  ];
  return htm`<${Section} title="Queues" end=${after && link("First page", to({ after: "" }))}>
      <${Listing} problem=${problem} rows=${value?.queues} columns=${columns}
        nameOf=${({ name }) => name} empty=${remark("No queues.")} />
      ${value?.complete === false && remark("Queues among many other keys may be missing.")}
      ${value?.more && link("More queues", to({ after: value.queues.at(-1).name }))}
    <//>
    ${
      queue && htm`<${Jobs} key=${queue} query=${query} say=${say} onChange=${refresh}
      isReadOnly=${isStandby || !may(who, "write", `${queue}/`)} />`
    }`;
}
