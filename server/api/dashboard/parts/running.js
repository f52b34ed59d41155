/**
 * What is running or open on all nodes, with the actions that cancel it. The filter is in the page's address.
 *
 * @module
 */
import { submitting } from "../core/actions.js";
import { queryOf } from "../core/ask.js";
import { useAnswer } from "../core/live.js";
import { go, linkTo } from "../core/place.js";
import { htm, useEffect, useRef, useState } from "../core/view.js";
import { bytes, count, duration, list, many, titleOf, unknown, visible } from "../core/words.js";
import { Action } from "./action.js";
import { Section } from "./heading.js";
import { link, remark } from "./listing.js";
import { missingNotice, ShortListing } from "./requests.js";
import { figures } from "./table.js";

const filterNames = ["token", "address", "node", "kind"];
const kinds = ["request", "stream", "watch", "poll", "lock", "cursor"];
const limitDefault = 100, limitMax = 1_000;
const waitTexts = {
  admission: "Waits for admission",
  memory: "Waits for memory",
  client: "Waits for its client",
  change: "Waits for a change",
  job: "Waits for a job",
  lock: "Waits for a lock",
  commit: "Waits for its commit",
  node: "Waits for another node",
};

const tokenOf = ({ token, tokenName }) => visible(tokenName ?? token ?? "no token");

const describe = (one) =>
  `the ${one.kind} ${visible(`${one.operation} ${one.shape}`.trim())} of ${tokenOf(one)}` +
  `${one.address ? ` from ${one.address}` : ""} on ${one.node}`;

/** Returns the work of an action that cancels what a selector matches. */
const cancelling = (selector, refresh) => async (send) => {
  const answer = await send("/v1/admin/running/cancel", { json: selector, timeoutMs: 10_000 });
  refresh();
  const { cancelled, missingNodes } = answer;
  const text = [
    answer.count === 0
      ? "Nothing was running any more."
      : `Cancelled ${many(answer.count, "request")}.`,
    cancelled.some(({ isWrite }) => isWrite) &&
    "A write that has begun to commit may still be applied.",
    missingNodes.length > 0 && `Requests on ${list(missingNodes)} may still be running.`,
  ].filter(Boolean).join(" ");
  return { text, isFailure: missingNodes.length > 0 };
};

function columnsOf(filter, cancelButton) {
  const narrowing = (text, more) => link(text, linkTo("activity", "", { ...filter, ...more }));
  return [
    {
      title: "Request",
      kind: "request",
      show: ({ kind, operation, shape }) =>
        htm`${kind} <code><span class="soft">${operation}</span> ${visible(shape)}</code>`,
    },
    {
      title: "Token",
      kind: "line",
      show: (one) =>
        one.token ? narrowing(tokenOf(one), { token: one.tokenName ?? one.token }) : unknown,
    },
    {
      title: "Address",
      kind: "line wide",
      show: ({ address }) => address ? narrowing(address, { address }) : unknown,
    },
    {
      title: "Node",
      kind: "line wide",
      show: ({ node, thread, port }) =>
        htm`<span title=${`Thread ${thread}, port ${port}`}>${narrowing(node, { node })}</span>`,
    },
    {
      title: "State",
      kind: "line",
      show: (
        { waitsFor, holdsBack },
      ) => htm`<div>${waitsFor === null ? "Working" : waitTexts[waitsFor] ?? waitsFor}</div>
        ${holdsBack && htm`<div class="small"><i class="dot warning" /> Holds back VACUUM</div>`}`,
    },
    figures("Age", ({ ageMs }) => duration(ageMs)),
    figures("Memory", ({ memoryBytes }) => bytes(memoryBytes), "wide"),
    ...cancelButton ? [figures("Action", cancelButton)] : [],
  ];
}

/** The fields are uncontrolled, so that polling does not disturb typing. A `key` resets them. */
function Filter({ filter }) {
  const apply = (form) => {
    const entries = filterNames.map((name) => [name, form.elements[name].value.trim()]);
    go("activity", "", Object.fromEntries(entries));
  };
  const field = (name) => htm`<label class="field">
    <span class="soft small">${titleOf(name)}</span>
    <input type="text" name=${name} defaultValue=${filter[name] ?? ""} autocomplete="off"
      autocapitalize="off" spellcheck=${false} />
  </label>`;
  return htm`<form class="fields running-filter" aria-label="Filter of running requests"
    onSubmit=${submitting(({ currentTarget }) => apply(currentTarget))}>
    ${["token", "address", "node"].map(field)}
    <label class="field">
      <span class="soft small">Kind</span>
      <select name="kind" value=${filter.kind ?? ""} onChange=${({ target }) => apply(target.form)}>
        <option value="">all</option>
        ${kinds.map((kind) => htm`<option value=${kind}>${kind}</option>`)}
      </select>
    </label>
    <button>Filter</button>
    ${Object.keys(filter).length > 0 && link("Clear", linkTo("activity"))}
  </form>`;
}

/** `query` is that of the page's address. A limited token gets only its own requests, and cannot cancel. */
export function Running({ query, isAdmin }) {
  const filter = Object.fromEntries(
    filterNames.filter((name) => query[name]).map((name) => [name, query[name]]),
  );
  const filterText = queryOf(filter);
  const [limit, setLimit] = useState(limitDefault);
  const { value, problem, refresh } = useAnswer(
    `/v1/running?${queryOf({ ...filter, limit })}`,
    2000,
  );
  const top = useRef();
  // The links that set a filter may be far below.
  useEffect(() => {
    if (filterText) top.current.scrollIntoView({ block: "nearest" });
  }, [filterText]);
  const cancelButton = (one) => htm`<${Action} run=${cancelling({ id: one.id }, refresh)}
    question=${`Cancel ${describe(one)}?`}>Cancel<//>`;
  const cancelAllButton = (name) => {
    const client = `${name} ${visible(filter[name])}`;
    return htm`<${Action} key=${name} run=${cancelling({ [name]: filter[name] }, refresh)}
      question=${`Cancel every request, stream and watch of ${client}, on all nodes? It can still send new ones.`}>
      Cancel all of ${client}
    <//>`;
  };
  const clients = isAdmin && value ? ["token", "address"].filter((name) => filter[name]) : [];
  const rows = value?.requests;
  const scope = `${isAdmin ? "" : "this token, "}${value ? `${count(value.count)} now` : "now"}`;
  return htm`<div class="running" ref=${top}><${Section} title="Running requests" end=${scope}>
    <${Filter} key=${filterText} filter=${filter} />
    ${clients.length > 0 && htm`<div class="fields">${clients.map(cancelAllButton)}</div>`}
    ${missingNotice(value)}
    ${
      value?.count > rows?.length && htm`<p class="notice plain">
      Only the first ${count(rows.length)} of ${
        count(value.count)
      } are listed. Filter to find the others.
      ${
        limit < limitMax &&
        htm`<button onClick=${() => setLimit(limitMax)}>List up to ${count(limitMax)}</button>`
      }
    </p>`
    }
    <${ShortListing} problem=${problem} rows=${rows} columns=${
      columnsOf(filter, isAdmin && cancelButton)
    }
      empty=${remark(filterText ? "No running request matches." : "Nothing is running.")} />
  <//></div>`;
}
