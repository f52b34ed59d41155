/**
 * A table from its columns: `{ title, kind, show }`, where `show(row)` is the cell and `kind` holds
 * words of the style sheet, such as `number`, `soft` or `wide`. On a phone, a table with a `wide`
 * column shows its rows as cards, unless it can be sorted.
 *
 * A sortable column has a function `sort`, and `sorted` is its current direction. `total` is its cell in the footer.
 *
 * @module
 */
import { htm } from "../core/view.js";

const arrows = { ascending: " ↑", descending: " ↓" };

/** Returns a column of figures. `kind` has further words of the style sheet. */
export const figures = (title, show, kind = "") => ({ title, show, kind: `number ${kind}` });

/** `nameOf` tells rows apart; `titles` false leaves the head to screen readers. */
export function Table({ columns, rows, nameOf = (row) => row.id, titles = true }) {
  const head = columns.map((
    { title, kind = "", sort, sorted },
  ) => htm`<th class=${kind} aria-sort=${sorted}>
      ${sort ? htm`<button onClick=${sort}>${title}${arrows[sorted]}</button>` : title}
    </th>`);
  const cells = (row) =>
    columns.map(({ title, kind = "", show }) =>
      htm`<td class=${kind} data-title=${title}>${show(row)}</td>`
    );
  const hasCards = columns.some(({ kind }) => /\bwide\b/.test(kind)) &&
    !columns.some(({ sort }) => sort);
  return htm`<div class="scroll" tabindex="0">
    <table class=${hasCards ? "cards" : ""}>
      <thead class=${titles ? "" : "hidden"}><tr>${head}</tr></thead>
      <tbody>${rows.map((row) => htm`<tr key=${nameOf(row)}>${cells(row)}</tr>`)}</tbody>
      ${
        columns.some(({ total }) => total) && htm`
        <tfoot><tr>${
          columns.map(({ title, kind = "", total }) => htm`<td
          class=${kind} data-title=${title}>${total}</td>`)
        }</tr></tfoot>`
      }
    </table>
  </div>`;
}
