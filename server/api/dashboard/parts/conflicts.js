/**
 * Replication conflicts: both writes side by side, and a notice for other pages.
 *
 * @module
 */
import { post, queryOf } from "../core/ask.js";
import { nameOf, showKey } from "../core/key_names.js";
import { useAnswer } from "../core/live.js";
import { linkTo } from "../core/place.js";
import { htm, useState } from "../core/view.js";
import { ago } from "../core/words.js";
import { failureText } from "../core/writes.js";
import { ValueView } from "./value_view.js";

/** Links to the conflicts of a key, or without `name` to all that the token can read. */
export function ConflictNotice({ name }) {
  const { value } = useAnswer(
    `/v1/conflicts?${queryOf({ key: name, limit: 1, consistency: "eventual" })}`,
    5000,
  );
  if (!value?.conflicts.length) return null;
  const amount = value.cursor === null ? "an unresolved conflict" : "unresolved conflicts";
  return htm`<p class="notice">
    <b>${name ? "This key" : "Replication"} has ${amount}.</b>
    <a href=${linkTo("replication", name)}>Compare and resolve</a>
  </p>`;
}

function Side({ side, other, title, label, children }) {
  const hasValue = side.contentType !== undefined;
  return htm`<div>
    <p><b>${title}</b> <span class="soft small">
      from ${side.cluster}${side.token && ` by ${side.token}`}, ${ago(side.time)}${
        side.op === "add" && " (increment)"
      }
    </span></p>
    ${
      hasValue
        ? htm`<${ValueView} version=${{ ...side, op: "set" }} before=${other} hidesRemoved
        label=${`${title}, ${label}`} />`
        : htm`<p class="value faint absent">${side.op === "delete" ? "Deleted" : "No value"}</p>`
    }
    ${children}
  </div>`;
}

export function Conflict({ conflict, number, isReadOnly, refresh, say }) {
  const { id, shown, lost } = conflict, name = nameOf(conflict);
  const [isBusy, setBusy] = useState(false);
  const resolve = async (take) => {
    setBusy(true);
    try {
      const onlyIf = shown.op === "delete" ? null : shown.versionstamp;
      await post(`/v1/conflicts/${id}`, { take }, { onlyIf });
      say({ text: `The conflict on ${showKey(name)} was resolved` });
    } catch (problem) {
      say({ text: failureText(problem) });
      setBusy(false);
    }
    refresh();
  };
  const button = (take, text) =>
    htm`<button disabled=${isReadOnly || isBusy} onClick=${() => resolve(take)}>${text}</button>`;
  const label = `conflict ${number}`;
  return htm`<article class="conflict">
    <h3><a class="mono link" href=${linkTo("keys", name)}>${showKey(name)}</a></h3>
    <${Side} side=${shown} other=${lost} title="Current value"
      label=${label}>${button("shown", "Keep current value")}<//>
    <${Side} side=${lost} other=${shown} title="Losing write"
      label=${label}>${button("lost", "Apply losing write")}<//>
  </article>`;
}
