/**
 * A table from its columns: `{ title, kind, show }`, where `show(row)` is the cell and `kind` holds
 * words of the style sheet, such as `number`, `soft` or `wide` (not on a phone).
 *
 * @module
 */
import { html } from "../core/view.js";

/** `nameOf` tells rows apart; `titles` false leaves the head to screen readers. */
export function Table({ columns, rows, nameOf, titles = true }) {
  const head = columns.map(({ title, kind = "" }) => html`<th class=${kind}>${title}</th>`);
  const cells = (row) =>
    columns.map(({ kind = "", show }) => html`<td class=${kind}>${show(row)}</td>`);
  return html`<div class="scroll" tabindex="0">
    <table>
      <thead class=${titles ? "" : "hidden"}><tr>${head}</tr></thead>
      <tbody>${rows.map((row) => html`<tr key=${nameOf(row)}>${cells(row)}</tr>`)}</tbody>
    </table>
  </div>`;
}
