/**
 * The body of a section that lists what a request returns.
 *
 * @module
 */
import { htm } from "../core/view.js";
import { Table } from "./table.js";

/** `rows` is undefined until the first response. `empty` replaces a table without rows. */
export function Listing({ problem, rows, empty, ...table }) {
  if (problem && !rows) return htm`<p class="notice">${problem.message}</p>`;
  return htm`${problem && htm`<p class="notice">Out of date: ${problem.message}</p>`}
    ${rows && (rows.length > 0 ? htm`<${Table} rows=${rows} ...${table} />` : empty)}`;
}

/** A remark below a table, or in its place. */
export const remark = (text) => htm`<p class="soft">${text}</p>`;

export const link = (text, href) => htm`<a class="link" href=${href}>${text}</a>`;
