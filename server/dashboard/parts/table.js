/**
 * A table from its columns: `{ title, kind, show }`, where `show(row)` is the cell and `kind` holds
 * words of the style sheet, such as `number`, `soft` or `wide` (not on a phone).
 *
 * A sortable column has a function `sort`, and `sorted` is its current direction. `total` is its cell in the footer.
 *
 * @module
 */
import { html } from "../core/view.js";

const arrows = { ascending: " ↑", descending: " ↓" };

/** `nameOf` tells rows apart; `titles` false leaves the head to screen readers. */
export function Table({ columns, rows, nameOf, titles = true }) {
  const head = columns.map(({ title, kind = "", sort, sorted }) =>
    html`<th class=${kind} aria-sort=${sorted}>
      ${sort ? html`<button onClick=${sort}>${title}${arrows[sorted]}</button>` : title}
    </th>`
  );
  const cells = (row) =>
    columns.map(({ kind = "", show }) => html`<td class=${kind}>${show(row)}</td>`);
  return html`<div class="scroll" tabindex="0">
    <table>
      <thead class=${titles ? "" : "hidden"}><tr>${head}</tr></thead>
      <tbody>${rows.map((row) => html`<tr key=${nameOf(row)}>${cells(row)}</tr>`)}</tbody>
      ${columns.some(({ total }) => total) && html`
        <tfoot><tr>${columns.map(({ kind = "", total }) => html`<td class=${kind}>${total}</td>`)}</tr></tfoot>`}
    </table>
  </div>`;
}
