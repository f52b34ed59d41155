/**
 * Replication conflicts: both writes side by side, and a notice for other pages.
 *
 * @module
 */
import { queryOf } from "../core/ask.js";
import { nameOf, showKey } from "../core/key_names.js";
import { useAnswer } from "../core/live.js";
import { linkTo } from "../core/place.js";
import { htm } from "../core/view.js";
import { ago, date } from "../core/words.js";
import { Action } from "./action.js";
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

/** A value, with the lines marked in which it differs from `other`, and with its expiration and type where they matter. */
function Content({ side, other, label }) {
  if (side.op === "delete") return htm`<p class="value faint absent">Deleted</p>`;
  const facts = [
    side.expiresAt ? `Expires ${date(side.expiresAt)}` : other.expiresAt && "Does not expire",
    other.contentType && other.contentType !== side.contentType && side.contentType,
  ].filter(Boolean).join(" · ");
  return htm`<${ValueView} version=${{ versionstamp: "value", ...side, op: "set" }} before=${other}
      hidesRemoved label=${label} />
    ${facts && htm`<p class="soft small facts">${facts}</p>`}`;
}

const origin = ({ cluster, token, time, op }) =>
  `from ${cluster}${token && ` by ${token}`}, ${ago(time)}${op === "add" ? " (increment)" : ""}`;

/** Says why applying a losing write stores something else. */
function explain({ lost, taken }) {
  if (taken.op === "delete") return "its expiration time has passed";
  return lost.op === "add"
    ? "the increment replaces the current value"
    : "the current value with the fields that lost";
}

/** Each button stands below the value that it leaves in the key. */
export function Conflict({ conflict, number, isReadOnly, refresh }) {
  const { id, shown, lost, taken } = conflict, name = nameOf(conflict), key = showKey(name);
  const resolve = (take) => async (send) => {
    const onlyIf = shown.op === "delete" ? null : shown.versionstamp;
    try {
      await send(`/v1/conflicts/${id}`, { json: { take }, onlyIf });
    } catch (problem) {
      if (problem.code !== "precondition_failed") throw problem;
      throw new Error(`Nothing was written, because ${key} has changed. Review its new value`);
    } finally {
      refresh();
    }
    return take === "lost"
      ? `The losing write was applied to ${key}`
      : `The current value of ${key} was kept`;
  };
  const button = (take, text) =>
    htm`<${Action} disabled=${isReadOnly} run=${resolve(take)}>${text}<//>`;
  const part = (
    title,
    note,
    side,
    other,
  ) => htm`<p><b>${title}</b> <span class="soft small">${note}</span></p>
      <${Content} side=${side} other=${other} label=${`${title}, conflict ${number}`} />`;
  return htm`<article class="conflict">
    <h3><a class="mono link" href=${linkTo("keys", name)}>${key}</a></h3>
    <div>
      ${part("Current value", origin(shown), shown, lost)}
      ${button("shown", "Keep current value")}
    </div>
    <div>
      ${part("Losing write", origin(lost), lost, shown)}
      ${taken && part("Result if applied", explain(conflict), taken, shown)}
      ${button("lost", "Apply losing write")}
    </div>
  </article>`;
}
