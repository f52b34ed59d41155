/**
 * The entries that a query has found, as a table of their fields.
 *
 * @module
 */
import { ask, queryOf } from "../core/ask.js";
import { preview } from "../core/changes.js";
import { download } from "../core/download.js";
import { nameOf, showKey } from "../core/key_names.js";
import { linkTo } from "../core/place.js";
import {
  cellText,
  entriesCsv,
  fieldsOf,
  isNumber,
  pathsOf,
  totalOf,
} from "../core/result_columns.js";
import { htm } from "../core/view.js";
import { count, many, visible } from "../core/words.js";
import { Action } from "./action.js";
import { Section } from "./heading.js";
import { Table } from "./table.js";

export const patience = { timeoutMs: 60_000 };
const columnCountMax = 20, cellLengthMax = 120;
/** A download is held in memory. The node sorts ten pages without an index. */
const downloadPageSize = 10_000, downloadCountMax = 10 * downloadPageSize;

const rowOf = (entry) => ({ entry, fields: fieldsOf(entry.value) });
export const showCell = (value) => {
  const text = cellText(value).replace(/\r?\n/g, "↵");
  return visible(text.length > cellLengthMax ? `${text.slice(0, cellLengthMax)}…` : text);
};

const entriesNdjson = (entries) => entries.map((entry) => `${JSON.stringify(entry)}\n`).join("");

/** Returns all results, not only those shown. `path` is the query without its `limit`. */
async function readAll(path, total) {
  const tooMany = new Error(
    `A download is limited to ${
      count(downloadCountMax)
    } results; add a condition, or use ankylo export`,
  );
  if (total > downloadCountMax) throw tooMany;
  const firstPage = `${path}&limit=${downloadPageSize}`;
  let page = await ask(firstPage, patience), { entries } = page;
  while (page.cursor) {
    if (entries.length >= downloadCountMax) throw tooMany;
    page = await ask(`${firstPage}&${queryOf({ cursor: page.cursor })}`, patience);
    entries = entries.concat(page.entries);
  }
  return entries;
}

function Downloads({ path, total }) {
  const saving = (name, format) => async () => {
    const entries = await readAll(path, total);
    download(name, format(entries));
    return `Downloaded ${many(entries.length, "result")} as ${name}`;
  };
  return htm`
    <${Action} class="bare" run=${saving("results.csv", entriesCsv)}>Download CSV<//>
    <${Action} class="bare" run=${saving("results.ndjson", entriesNdjson)}>Download NDJSON<//>`;
}

/** `total` counts all matches, if known. Sorting reruns the query, so that it covers the results not yet loaded. */
export function EntryResults(
  { entries, total, hasMore, isCut, order = "", sortBy, path, children },
) {
  const rows = entries.map(rowOf), paths = pathsOf(rows.map(({ fields }) => fields));
  const [firstOrder] = /^(?:"(?:[^"\\]|\\.)*"|[^,])*/.exec(order);
  const sortingBy = (path) => {
    const sorted = firstOrder === path
      ? "ascending"
      : firstOrder === `-${path}`
      ? "descending"
      : undefined;
    return { sorted, sort: () => sortBy(sorted === "ascending" ? `-${path}` : path) };
  };
  const fieldColumn = (path) => {
    const values = rows.map(({ fields }) => fields.get(path));
    return {
      title: path,
      kind: values.some(isNumber) ? "number" : "cell",
      show: ({ fields }) => showCell(fields.get(path)),
      total: totalOf(values),
      ...sortingBy(path),
    };
  };
  const fieldColumns = paths.slice(0, columnCountMax).map(fieldColumn);
  const valueTotal = totalOf(entries.map(({ value }) => value));
  const columns = [
    {
      title: "Key",
      kind: "cell",
      show: ({ entry }) => htm`<a class="mono link"
        href=${linkTo("keys", nameOf(entry))}>${showKey(nameOf(entry))}</a>`,
      total: valueTotal || fieldColumns.some(({ total }) => total)
        ? hasMore ? `Total of these ${count(rows.length)}` : "Total"
        : undefined,
      sorted: order ? undefined : "ascending",
      sort: () => sortBy(""),
    },
    ...fieldColumns,
    ...rows.some(({ fields }) => fields.size === 0)
      ? [{
        title: "Value",
        kind: "preview",
        show: ({ entry, fields }) => fields.size === 0 && htm`<code>${preview(entry, 300)}</code>`,
        total: valueTotal,
        ...sortingBy("."),
      }]
      : [],
  ];
  const title = !hasMore
    ? many(rows.length, "result")
    : total === undefined
    ? `First ${many(rows.length, "result")}`
    : `First ${count(rows.length)} of ${many(total, "result")}`;
  return htm`<${Section} title=${title} end=${
    rows.length > 0 && htm`<${Downloads} path=${path} total=${total} />`
  }>
    ${isCut && htm`<p class="soft small">Filtered by token permissions</p>`}
    ${
      paths.length > columnCountMax && htm`<p class="soft small">
      Showing ${columnCountMax} of ${count(paths.length)} fields. Select fields to see others.
    </p>`
    }
    ${
      rows.length > 0 && htm`<${Table} columns=${columns} rows=${rows}
      nameOf=${({ entry }) => nameOf(entry)} />`
    }
    ${children}
  <//>`;
}
