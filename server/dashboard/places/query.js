/**
 * Runs a query and shows its plan. The query is kept in the address, so it can be shared as a link.
 *
 * @module
 */
import { ask, queryOf } from "../core/ask.js";
import { preview } from "../core/changes.js";
import { nameOf, readTuple, showKey } from "../core/key_names.js";
import { go, linkTo } from "../core/place.js";
import { maySome, rightsInWords } from "../core/rights.js";
import { html, useEffect, useLayoutEffect, useState } from "../core/view.js";
import { many } from "../core/words.js";
import { Field } from "../parts/field.js";
import { Headline, Section } from "../parts/heading.js";
import { Advice, QueryPlan } from "../parts/query_plan.js";
import { Table } from "../parts/table.js";

const pageSize = 100;
const patience = { timeoutMs: 60_000 };
const prefixOf = ({ prefix = "" }) => readTuple(prefix) ?? prefix;

/** Removes the spaces around the operator of a condition such as `age >= 18`. */
const tightenCondition = (line) =>
  line.trim().replace(/^((?:"(?:[^"\\]|\\.)*"|[^\s"=!<>^:])+)\s*([!<>^]?=|[<>:])\s*/, "$1$2");
const tightenList = (text = "") => text.trim().replace(/("(?:[^"\\]|\\.)*")|\s*(,)\s*/g, "$1$2") || undefined;

function pathOf(query) {
  const { where = "", order, select } = query;
  return `/v1/kv?${[
    queryOf({ prefix: prefixOf(query), order: tightenList(order), select: tightenList(select), limit: pageSize }),
    ...where.split("\n").map(tightenCondition).filter(Boolean).map((where) => queryOf({ where })),
  ].join("&")}`;
}

function QueryForm({ query, run }) {
  const [draft, setDraft] = useState(query);
  useLayoutEffect(() => setDraft(query), [query]);
  const bind = (name) => ({
    value: draft[name] ?? "",
    change: (text) => setDraft((before) => ({ ...before, [name]: text })),
  });
  const where = bind("where");
  const submit = (event) => {
    event.preventDefault();
    run(draft);
  };
  const press = (event) => void ((event.ctrlKey || event.metaKey) && event.key === "Enter" && submit(event));
  return html`<form class="form" onSubmit=${submit}>
    <div class="fields">
      <${Field} label="Key prefix" placeholder="all keys" ...${bind("prefix")} />
      <${Field} label="Order by, such as -age, name" placeholder="key" ...${bind("order")} />
      <${Field} label="Select fields" placeholder="whole value" ...${bind("select")} />
    </div>
    <label class="field">
      <span class="soft small">Conditions, one per line</span>
      <textarea class="mono" rows="3" spellcheck=${false} autocapitalize="off" value=${where.value}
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

const columns = [
  { title: "Key", show: (entry) => html`<a class="mono link" href=${linkTo("keys", nameOf(entry))}>${showKey(nameOf(entry))}</a>` },
  { title: "Value", kind: "preview", show: (entry) => html`<code>${preview(entry, 300)}</code>` },
];

/** A query may be expensive, so it runs once and is neither polled nor retried. */
function Results({ path, ...rest }) {
  const [{ entries, cursor, isCut, explanation, problem, isBusy }, setState] = useState({ isBusy: true });
  const update = (changes) => setState((before) => ({ ...before, ...changes }));
  const load = async () => {
    update({ isBusy: true, problem: undefined });
    try {
      const page = await ask(cursor ? `/v1/kv?${queryOf({ cursor })}` : path, patience);
      update({ ...page, entries: [...entries ?? [], ...page.entries] });
      if (!explanation) update({ explanation: await ask(`${path}&explain`, patience) });
    } catch (problem) {
      update({ problem });
    }
    update({ isBusy: false });
  };
  useEffect(() => void load(), []);
  return html`
    ${explanation && html`<${QueryPlan} explanation=${explanation} ...${rest} />`}
    ${entries && html`<${Section} title=${`${cursor ? "First " : ""}${many(entries.length, "result")}`}
      end=${isCut && "Filtered by token permissions"}>
      ${entries.length > 0 && html`<${Table} columns=${columns} rows=${entries} nameOf=${nameOf} />`}
      ${cursor && html`<button disabled=${isBusy} onClick=${load}>Show more</button>`}
    </${Section}>`}
    ${isBusy && html`<p class="soft" role="status">Running …</p>`}
    ${problem && html`<p class="critical" role="alert">${problem.message}</p>
      <${Advice} source=${problem.details} ...${rest} />`}`;
}

export function Query({ place: { query }, who, isAdmin, overview, say }) {
  const [runCount, setRunCount] = useState(0);
  const rerun = () => setRunCount((count) => count + 1);
  const path = pathOf(query);
  const run = (draft) => {
    if (query.run && pathOf(draft) === path) rerun();
    go("query", "", { ...draft, run: "1" });
  };
  return html`
    <${Headline} title="Query">Filter and sort JSON and Deno KV values by their fields.</${Headline}>
    <div class="stack">
      <${QueryForm} query=${query} run=${run} />
      ${query.run && (maySome(who, "read", prefixOf(query))
        ? html`<${Results} key=${`${runCount} ${path}`} path=${path} rerun=${rerun} say=${say}
          canIndex=${isAdmin && !overview.standby} />`
        : html`<p class="critical" role="alert">The token may not read this prefix. It has ${rightsInWords(who)}.</p>`)}
    </div>`;
}
