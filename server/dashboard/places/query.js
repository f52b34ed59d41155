/**
 * Runs a query, and shows its results and its plan. The query is kept in the address, so it can be shared as a link.
 *
 * @module
 */
import { ask, queryOf } from "../core/ask.js";
import { readTuple } from "../core/key_names.js";
import { go } from "../core/place.js";
import { maySome, rightsInWords } from "../core/rights.js";
import { htm, useEffect, useLayoutEffect, useState } from "../core/view.js";
import { Field } from "../parts/field.js";
import { Headline } from "../parts/heading.js";
import { Advice, QueryPlan } from "../parts/query_plan.js";
import { EntryResults, GroupResults, patience } from "../parts/query_results.js";
import { onCtrlEnter, submitting } from "../core/actions.js";

const pageSize = 100;
const prefixOf = ({ prefix = "" }) => readTuple(prefix) ?? prefix;

/** Removes the spaces around the operator of a condition such as `age >= 18`. */
const tightenCondition = (line) =>
  line.trim().replace(/^((?:"(?:[^"\\]|\\.)*"|[^\s"=!<>^:])+)\s*([!<>^]?=|[<>:])\s*/, "$1$2");
const tightenList = (text = "") =>
  text.trim().replace(/("(?:[^"\\]|\\.)*")|\s*(,)\s*/g, "$1$2") || undefined;

/** Returns the request for the prefix and the conditions of a query, with further parameters. */
function pathOf(query, parameters) {
  const { where = "" } = query;
  return `/v1/kv?${
    [
      queryOf({ prefix: prefixOf(query), ...parameters }),
      ...where.split("\n").map(tightenCondition).filter(Boolean).map((where) => queryOf({ where })),
    ].join("&")
  }`;
}

/** Returns the request for all results. A grouping has neither an order nor a selection. */
function resultPathOf(query) {
  const group = tightenList(query.group);
  return pathOf(
    query,
    group ? { group } : { order: tightenList(query.order), select: tightenList(query.select) },
  );
}

function QueryForm({ query, run }) {
  const [draft, setDraft] = useState(query);
  useLayoutEffect(() => setDraft(query), [query]);
  const bind = (name) => ({
    value: draft[name] ?? "",
    change: (text) => setDraft((before) => ({ ...before, [name]: text })),
  });
  const where = bind("where"), isGrouped = Boolean(tightenList(draft.group));
  const submit = submitting(() => run(draft));
  const press = onCtrlEnter(submit);
  return htm`<form class="form" onSubmit=${submit}>
    <div class="fields">
      <${Field} label="Key prefix" placeholder="all keys" ...${bind("prefix")} />
      <${Field} label="Order by, such as -age, name" placeholder="key" disabled=${isGrouped}
        ...${bind("order")} />
      <${Field} label="Select fields" placeholder="whole value" disabled=${isGrouped}
        ...${bind("select")} />
      <${Field} label="Group by" placeholder="no grouping" ...${bind("group")} />
    </div>
    <label class="field">
      <span class="soft small">Conditions, one per line</span>
      <textarea class="mono" rows=${Math.max(2, where.value.split("\n").length)} spellcheck=${false}
        autocapitalize="off" value=${where.value}
        onInput=${(event) => where.change(event.target.value)} onKeyDown=${press} />
    </label>
    <div class="fields">
      <button class="main">Run query</button>
      <span class="soft small">
        Examples: <code>city=Graz</code>, <code>${"age>=18"}</code>, <code>name^=Ad</code> (starts with),${" "}
        <code>size:S,M</code> (in), <code>!email</code> (absent)
      </span>
    </div>
  </form>`;
}

/** A query may be expensive, so it runs once and is neither polled nor retried. */
function Results({ query, run, ...rest }) {
  const [state, setState] = useState({ isBusy: true });
  const { entries, groups, cursor, total, isCut, explanation, problem, isBusy } = state;
  const update = (changes) => setState((before) => ({ ...before, ...changes }));
  const field = tightenList(query.group), path = resultPathOf(query);
  const firstPage = field ? path : `${path}&limit=${pageSize}`;
  const load = async () => {
    update({ isBusy: true, problem: undefined });
    try {
      const page = await ask(cursor ? `/v1/kv?${queryOf({ cursor })}` : firstPage, patience);
      update(field ? page : { ...page, entries: [...entries ?? [], ...page.entries] });
      if (!explanation) update({ explanation: await ask(`${firstPage}&explain`, patience) });
      if (!cursor && page.cursor) {
        // The results stand without a count, which may exceed the limits of a query.
        ask(pathOf(query, { count_only: true, at: page.versionstamp }), patience)
          .then(({ count }) => update({ total: count }), () => {});
      }
    } catch (problem) {
      update({ problem });
    }
    update({ isBusy: false });
  };
  useEffect(() => void load(), []);
  return htm`
    ${groups && htm`<${GroupResults} groups=${groups} field=${field} isCut=${isCut} />`}
    ${
    entries && htm`<${EntryResults} entries=${entries} total=${total} hasMore=${Boolean(cursor)}
      isCut=${isCut}
      order=${tightenList(query.order)} sortBy=${(order) => run({ ...query, order })} path=${path}
      say=${rest.say}>
      ${cursor && htm`<button disabled=${isBusy} onClick=${load}>Show more</button>`}
    <//>`
  }
    ${explanation && htm`<${QueryPlan} explanation=${explanation} ...${rest} />`}
    ${isBusy && htm`<p class="soft" role="status">Running …</p>`}
    ${
    problem && htm`<p class="critical" role="alert">${problem.message}</p>
      <${Advice} source=${problem.details} ...${rest} />`
  }`;
}

export function Query({ place: { query }, who, isAdmin, overview, say }) {
  const [runCount, setRunCount] = useState(0);
  const rerun = () => setRunCount((count) => count + 1);
  const path = resultPathOf(query);
  const run = (draft) => {
    if (query.run && resultPathOf(draft) === path) rerun();
    go("query", "", { ...draft, run: "1" });
  };
  return htm`
    <${Headline} title="Query">Filter, sort and group JSON and Deno KV values by their fields.<//>
    <div class="stack">
      <${QueryForm} query=${query} run=${run} />
      ${
    query.run && (maySome(who, "read", prefixOf(query))
      ? htm`<${Results} key=${`${runCount} ${path}`} query=${query} run=${run} rerun=${rerun}
          say=${say}
          canIndex=${isAdmin && !overview.standby} />`
      : htm`<p class="critical"
          role="alert">The token may not read this prefix. It has ${rightsInWords(who)}.</p>`)
  }
    </div>`;
}
