/**
 * Queues with their depth, and the jobs of one of them.
 *
 * @module
 */
import { queryOf } from "../core/ask.js";
import { useAnswer } from "../core/live.js";
import { go, linkTo } from "../core/place.js";
import { may, maySome } from "../core/rights.js";
import { htm } from "../core/view.js";
import { count, duration, many, visible } from "../core/words.js";
import { Section } from "./heading.js";
import { Jobs } from "./jobs.js";
import { link, Listing, Pages, remark, Search } from "./listing.js";
import { figures } from "./table.js";

const pageSize = 20;

export function Queues({ query, who, isStandby }) {
  const { queues: prefix, after, queue } = query;
  const isReadable = maySome(who, "read", prefix);
  // Finding the queues can take many reads.
  const { value, problem, refresh } = useAnswer(
    isReadable ? `/v1/queues?${queryOf({ prefix, after, limit: pageSize })}` : null,
    10_000,
  );
  const to = (change) => linkTo("workers", "", { ...query, ...change });
  const open = (text, queue) => link(text, to({ queue, job: "", jobs: "", dead: "" }));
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
  const find = (text) => go("workers", "", { ...query, queues: text.trim(), after: "" });
  const search = htm`<${Search} label="Prefix of queues" text=${prefix} find=${find} />`;
  const incomplete = "Queues among many other keys may be missing. Enter a prefix to find them.";
  return htm`<${Section} title="Queues" end=${search}>
      ${!isReadable && remark("The token cannot read this prefix.")}
      <${Listing} problem=${problem} rows=${value?.queues} columns=${columns}
        nameOf=${({ name }) => name} empty=${
          remark(prefix ? "No queues have this prefix." : "No queues.")
        } />
      ${value?.complete === false && remark(incomplete)}
      <${Pages} things="queues" cursor=${after} next=${value?.more && value.queues.at(-1).name}
        to=${(after) => to({ after })} />
    <//>
    ${
      queue && htm`<${Jobs} key=${queue} query=${query} onChange=${refresh}
      isReadOnly=${isStandby || !may(who, "write", `${queue}/`)} />`
    }`;
}
