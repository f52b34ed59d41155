/**
 * Queues with their depth, and the dead items of one of them.
 *
 * @module
 */
import { attempt } from "../core/actions.js";
import { ask, queryOf } from "../core/ask.js";
import { encodeName } from "../core/key_names.js";
import { useAnswer } from "../core/live.js";
import { linkTo } from "../core/place.js";
import { may } from "../core/rights.js";
import { htm, useState } from "../core/view.js";
import { count, duration, many, unknown, visible } from "../core/words.js";
import { Section } from "./heading.js";
import { link, Listing, remark } from "./listing.js";
import { figures } from "./table.js";

const pageSize = 20;
const shownLengthMax = 200;

function valueText({ value, contentType }) {
  if (value === undefined) return `(${contentType})`;
  const text = typeof value === "string" ? value : JSON.stringify(value);
  return visible(text.slice(0, shownLengthMax)) + (text.length > shownLengthMax ? "…" : "");
}

function DeadItems({ name, isReadOnly, say, onChange }) {
  const path = `/v1/queue/${encodeName(`${name}/dead`)}?peek=${pageSize}`;
  const { value, problem, refresh } = useAnswer(path, 5000);
  const [isBusy, setBusy] = useState(false);
  const redrive = async (id) => {
    if (!id && !confirm(`Move all dead items back to ${visible(name)}?`)) return;
    setBusy(true);
    await attempt(say, async () => {
      let total = 0;
      // `before` leaves out the items that fail again meanwhile.
      for (let more = true, before; more;) {
        const url = `/v1/queues/${encodeName(name)}/redrive?${queryOf({ id, before })}`;
        const moved = await ask(url, { method: "POST" });
        total += moved.redriven;
        more = moved.more && !id;
        before = moved.before;
      }
      return `${many(total, "item")} moved back to ${visible(name)}`;
    });
    setBusy(false);
    refresh();
    onChange();
  };
  const button = (text, id) =>
    htm`<button disabled=${isReadOnly || isBusy} onClick=${() => redrive(id)}>${text}</button>`;
  const columns = [
    { title: "Value", kind: "mono text", show: valueText },
    { title: "Reason", kind: "text broad", show: ({ reason }) => visible(reason ?? unknown) },
    figures("Action", ({ id }) => button("Redrive", id)),
  ];
  const items = value?.items;
  return htm`<${Section} title=${`Dead items of ${visible(name)}`}
    end=${items?.length > 0 && button("Redrive all")}>
    <${Listing} problem=${problem} rows=${items} columns=${columns}
      empty=${remark("No dead items.")} />
    ${items?.length === pageSize && remark(`The oldest ${pageSize} are shown.`)}
  <//>`;
}

export function Queues({ query, who, isStandby, say }) {
  const { after, queue } = query;
  // Finding the queues can take many reads.
  const { value, problem, refresh } = useAnswer(
    `/v1/queues?${queryOf({ after, limit: pageSize })}`,
    10_000,
  );
  const to = (change) => linkTo("workers", "", { ...query, ...change });
  const columns = [
    { title: "Queue", kind: "mono text", show: ({ name }) => visible(name) },
    figures("Ready", ({ ready }) => count(ready)),
    figures("Leased", ({ leased }) => count(leased), "wide"),
    figures("Delayed", ({ delayed }) => count(delayed), "wide"),
    figures("Oldest", ({ oldestAgeMs }) => duration(oldestAgeMs)),
    figures("Dead", ({ name, dead }) => dead ? link(many(dead, "item"), to({ queue: name })) : 0),
  ];
  return htm`<${Section} title="Queues" end=${after && link("First page", to({ after: "" }))}>
      <${Listing} problem=${problem} rows=${value?.queues} columns=${columns}
        nameOf=${({ name }) => name} empty=${remark("No queues.")} />
      ${value?.complete === false && remark("Queues among many other keys may be missing.")}
      ${value?.more && link("More queues", to({ after: value.queues.at(-1).name }))}
    <//>
    ${
    queue && htm`<${DeadItems} key=${queue} name=${queue} say=${say} onChange=${refresh}
      isReadOnly=${isStandby || !may(who, "write", `${queue}/`)} />`
  }`;
}
