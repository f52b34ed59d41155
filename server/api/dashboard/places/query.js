/**
 * Runs a query, and shows its results and its plan. The query is kept in the address, so it can be shared as a link.
 *
 * @module
 */
import { ask, queryOf } from "../core/ask.js";
import { splitFields, totalTitles, withObjectCounts } from "../core/groups.js";
import { nameOf, readTuple } from "../core/key_names.js";
import { go } from "../core/place.js";
import { maySome, rightsInWords } from "../core/rights.js";
import { htm, useEffect, useLayoutEffect, useState } from "../core/view.js";
import { warnings } from "../core/warnings.js";
import { clock } from "../core/words.js";
import { Field } from "../parts/field.js";
import { GroupResults } from "../parts/group_results.js";
import { Headline } from "../parts/heading.js";
import { Advice, QueryPlan } from "../parts/query_plan.js";
import { EntryResults, patience } from "../parts/query_results.js";
import { onCtrlEnter, submitting } from "../core/actions.js";

const pageSize = 100;
const prefixOf = ({ prefix = "" }) => readTuple(prefix) ?? prefix;

/** Removes the spaces around the operator of a test such as `age >= 18`. */
const tightenTest = (test) =>
  test.replace(/^([(\s]*(?:"(?:[^"\\]|\\.)*"|[^\s"=!<>^*:])+)\s*([!<>^*]?=|[<>:])\s*/, "$1$2");
/** Within parentheses, a test ends before the next `and` or `or` outside quotes. */
const tightenCondition = (line) =>
  line.trim().startsWith("(")
    ? line.trim().replace(
      /((?:"(?:[^"\\]|\\.)*"|[^"])+?)( (?:and|or) |$)/gi,
      (_, test, word) => tightenTest(test) + word,
    )
    : tightenTest(line.trim());
const tightenList = (text = "") =>
  text.trim().replace(/("(?:[^"\\]|\\.)*")|\s*(,)\s*/g, "$1$2") || undefined;

/** Returns the request for the prefix and the conditions of a query, with further parameters. */
function pathOf(query, parameters) {
  const { where = "" } = query;
  const consistency = parameters.at ? undefined : query.consistency;
  return `/v1/kv?${
    [
      queryOf({ prefix: prefixOf(query), consistency, ...parameters }),
      ...where.split("\n").map(tightenCondition).filter(Boolean).map((where) => queryOf({ where })),
    ].join("&")
  }`;
}

/** Returns the parameters of the requested totals, or undefined if there are none. */
function totalsOf(query) {
  const totals = Object.keys(totalTitles).map((kind) => [kind, tightenList(query[kind])]);
  return totals.some(([, fields]) => fields) ? Object.fromEntries(totals) : undefined;
}

const isSummary = (query) => Boolean(tightenList(query.group) ?? totalsOf(query));

/** Returns the request for all results. Groups and totals have neither an order nor a selection. */
const resultPathOf = (query) =>
  pathOf(
    query,
    isSummary(query)
      ? { group: tightenList(query.group), ...totalsOf(query) }
      : { order: tightenList(query.order), select: tightenList(query.select) },
  );

/** Returns a prefix without surrounding spaces and a final `*`, unless a key really starts with it. */
async function intendedPrefix({ prefix = "" }, who) {
  const plain = prefix.trim().replace(/\*$/, "");
  if (plain === prefix || !maySome(who, "read", prefix)) return plain;
  const path = `/v1/kv?${queryOf({ prefix, keys_only: true, limit: 1 })}`;
  return await ask(path).then(({ entries }) => entries.length > 0 ? prefix : plain, () => prefix);
}

function QueryForm({ query, run }) {
  const [draft, setDraft] = useState(query);
  useLayoutEffect(() => setDraft(query), [query]);
  const bind = (name) => ({
    value: draft[name] ?? "",
    change: (text) => setDraft((before) => ({ ...before, [name]: text })),
  });
  const where = bind("where"), isGrouped = isSummary(draft);
  const submit = submitting(() => run(draft));
  const press = onCtrlEnter(submit);
  return htm`<form class="form" onSubmit=${submit}>
    <div class="fields">
      <${Field} label="Key prefix" placeholder="all keys" ...${bind("prefix")} />
      <${Field} label="Order by, such as -age, name" placeholder="key" disabled=${isGrouped}
        ...${bind("order")} />
      <${Field} label="Select fields" placeholder="whole value" disabled=${isGrouped}
        ...${bind("select")} />
    </div>
    <label class="field">
      <span class="soft small">Conditions, one per line</span>
      <textarea class="mono" rows=${Math.max(2, where.value.split("\n").length)} spellcheck=${false}
        autocapitalize="off" value=${where.value}
        onInput=${(event) => where.change(event.target.value)} onKeyDown=${press} />
    </label>
    <div class="fields summary">
      <${Field} label="Group by" placeholder="no grouping" ...${bind("group")} />
      ${
        Object.entries(totalTitles).map(([kind, title]) =>
          htm`<${Field} label=${`${title} of`} placeholder="no fields" ...${bind(kind)} />`
        )
      }
    </div>
    <div class="fields">
      <button class="main">Run query</button>
      <span class="soft small">
        Examples: <code>city=Graz</code>, <code>${"age>=18"}</code>, <code>name^=Ad</code> (starts with),${" "}
        <code>name*=da</code> (contains), <code>nocase(name)=ada</code> (any case),${" "}
        <code>(city=Graz or age=18)</code>,${" "}
        <code>size:S,M</code> (in), <code>!email</code> (absent), <code>${".>5"}</code> (whole value)
      </span>
    </div>
  </form>`;
}

/** A local read of several shards shows the newest version that all of them have reached. */
const LocalNotice = ({ node, time }) => htm`<p class="notice">
    The cluster could not accept writes, so these results were read locally from ${node}.${" "}
    They show the data as of ${clock(time)}, and may lack later writes.
  </p>`;

/** A query may be expensive, so it runs once and is neither polled nor retried. */
function Results({ query: given, run, overview, ...rest }) {
  // Without a leader, a consistent read would wait until it times out.
  const [isLocal] = useState(!overview.canWrite);
  const query = { ...given, consistency: isLocal ? "eventual" : undefined };
  const [state, setState] = useState({ isBusy: true });
  const { entries, groups, cursor, overall, isCut, explanation, problem, isBusy } = state;
  const update = (changes) => setState((before) => ({ ...before, ...changes }));
  const fields = splitFields(tightenList(query.group)), path = resultPathOf(query);
  const firstPage = isSummary(query) ? path : `${path}&limit=${pageSize}`;
  const readPage = async () => {
    if (!cursor) return await ask(firstPage, patience);
    try {
      return await ask(`${firstPage}&${queryOf({ cursor })}`, patience);
    } catch (problem) {
      if (problem.code !== "cursor_expired" || !state.after) throw problem;
      return await ask(`${firstPage}&${queryOf({ after: state.after })}`, patience);
    }
  };
  // After an expired cursor, an entry whose sort value has changed can come again.
  const withPage = (added) => {
    const names = new Set(added.map(nameOf));
    return [...entries?.filter((entry) => !names.has(nameOf(entry))) ?? [], ...added];
  };
  const load = async () => {
    update({ isBusy: true, problem: undefined });
    try {
      const page = await readPage();
      if (isLocal) update({ readAt: Number.parseInt(page.versionstamp.slice(0, 16), 16) / 1_000 });
      const groupsWith = async (where) => {
        const parameters = { group: tightenList(query.group), where, at: page.versionstamp };
        return (await ask(pathOf(query, parameters), patience)).groups;
      };
      update(
        isSummary(query)
          ? {
            groups: await withObjectCounts(page.groups ?? [page], fields, groupsWith),
            isCut: page.isCut,
          }
          : { ...page, entries: withPage(page.entries) },
      );
      if (!explanation) update({ explanation: await ask(`${firstPage}&explain`, patience) });
      if ((!cursor && page.cursor) || page.groups?.length > 0) {
        // The results stand without these totals, which may exceed the limits of a query.
        const totals = totalsOf(query) ?? { count_only: true };
        ask(pathOf(query, { ...totals, at: page.versionstamp }), patience)
          .then((overall) => update({ overall }), () => {});
      }
    } catch (problem) {
      update({ problem });
    }
    update({ isBusy: false });
  };
  useEffect(() => void load(), []);
  return htm`
    ${state.readAt && htm`<${LocalNotice} node=${overview.node} time=${state.readAt} />`}
    ${
      groups && htm`<${GroupResults} groups=${groups} fields=${fields} overall=${overall}
      isCut=${isCut} />`
    }
    ${
      entries && htm`<${EntryResults} entries=${entries} total=${overall?.count}
      hasMore=${Boolean(cursor)} isCut=${isCut}
      order=${tightenList(query.order)} sortBy=${(order) => run({ ...given, order })} path=${path}>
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

export function Query({ place: { query }, who, isAdmin, overview }) {
  const [runCount, setRunCount] = useState(0);
  const rerun = () => {
    warnings.forgetReads();
    setRunCount((count) => count + 1);
  };
  const path = resultPathOf(query);
  const run = async (typed) => {
    const draft = { ...typed, prefix: await intendedPrefix(typed, who) };
    if (query.run && resultPathOf(draft) === path) rerun();
    go("query", "", { ...draft, run: "1" });
  };
  return htm`
    <${Headline} title="Query">Filter, sort, group and total JSON and Deno KV values by their fields.<//>
    <div class="stack">
      <${QueryForm} query=${query} run=${run} />
      ${
        query.run && (maySome(who, "read", prefixOf(query))
          ? htm`<${Results} key=${`${runCount} ${path}`} query=${query} run=${run} rerun=${rerun}
          overview=${overview}          canIndex=${isAdmin && !overview.standby} />`
          : htm`<p class="critical"
          role="alert">The token may not read this prefix. It has ${rightsInWords(who)}.</p>`)
      }
    </div>`;
}
