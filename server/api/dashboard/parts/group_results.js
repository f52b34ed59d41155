/**
 * The groups of a query with their counts and totals, or the totals of all matches.
 *
 * @module
 */
import { download } from "../core/download.js";
import {
  groupColumns,
  groupsCsv,
  meanText,
  nullText,
  sortGroups,
  totalColumns,
  totalTitles,
} from "../core/groups.js";
import { cellText } from "../core/result_columns.js";
import { htm, useState } from "../core/view.js";
import { count, many, percent, unknown } from "../core/words.js";
import { Action } from "./action.js";
import { Section } from "./heading.js";
import { Bar } from "./node_table.js";
import { showCell } from "./query_results.js";
import { Table } from "./table.js";

const pageSize = 100;

function showTotal(kind, value) {
  if (value === null) return unknown;
  return kind === "avg"
    ? htm`<span title=${cellText(value)}>${meanText(value)}</span>`
    : showCell(value);
}

const shareColumn = (whole, kind) => ({
  title: "Share",
  kind,
  show: (group) => htm`<span class="with-bar">
      <${Bar} parts=${[{ name: "live", size: group.count }]} whole=${whole}
        label=${count(group.count)} />
      ${percent(group.count / whole)}
    </span>`,
});

/** `overall` has the count and totals of all matches, once known. Without `fields`, there is one group. */
export function GroupResults({ groups, fields, overall, isCut }) {
  // Columns are identified by their position, because their titles may repeat.
  const [order, setOrder] = useState({ index: fields.length, isDescending: true });
  const [shownCount, setShownCount] = useState(pageSize);
  const isGrouped = fields.length > 0, totals = totalColumns(groups[0]);
  const columns = [
    ...groupColumns(fields).map(({ field, valueOf }, index) => ({
      title: field,
      kind: "cell",
      valueOf,
      show: (group) =>
        valueOf(group) === null
          ? htm`<span class="soft">${nullText(group, index)}</span>`
          : showCell(valueOf(group)),
      total: overall && index === 0 && "All matches",
    })),
    {
      title: "Count",
      kind: "number",
      valueOf: (group) => group.count,
      show: (group) => count(group.count),
      total: overall && count(overall.count),
    },
    ...totals.map(({ kind, field, valueOf }) => ({
      title: `${totalTitles[kind]} of ${field}`,
      kind: "number",
      valueOf,
      show: (group) => showTotal(kind, valueOf(group)),
      total: overall && showTotal(kind, valueOf(overall)),
    })),
  ];
  const sortable = (column, index) => {
    const isCurrent = index === order.index;
    const isDescending = isCurrent ? !order.isDescending : index >= fields.length;
    return {
      ...column,
      sorted: isCurrent ? order.isDescending ? "descending" : "ascending" : undefined,
      sort: () => setOrder({ index, isDescending }),
    };
  };
  const rows = sortGroups(groups, { ...order, valueOf: columns[order.index].valueOf });
  const whole = overall?.count ?? groups.reduce((sum, group) => sum + group.count, 0);
  const share = shareColumn(whole, totals.length > 0 ? "share wide" : "preview");
  const save = () => download(isGrouped ? "groups.csv" : "totals.csv", groupsCsv(rows, fields));
  return htm`<${Section} title=${isGrouped ? many(groups.length, "group") : "Totals"}
    end=${rows.length > 0 && htm`<${Action} class="bare" run=${save}>Download CSV<//>`}>
    ${isCut && htm`<p class="soft small">Filtered by token permissions</p>`}
    ${
      rows.length > 0 && htm`<div class=${isGrouped ? "" : "totals"}>
      <${Table} columns=${isGrouped ? [...columns.map(sortable), share] : columns}
        rows=${rows.slice(0, shownCount)} nameOf=${JSON.stringify} />
    </div>`
    }
    ${
      rows.length > shownCount && htm`<button
      onClick=${() => setShownCount(shownCount + pageSize)}>Show more</button>`
    }
  <//>`;
}
