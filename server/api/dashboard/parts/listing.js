/**
 * The body of a section that lists what a request returns, with its search field and its pages.
 *
 * @module
 */
import { submitting } from "../core/actions.js";
import { htm, useState } from "../core/view.js";
import { many } from "../core/words.js";
import { Table } from "./table.js";

const itemCountShown = 3;
const itemCountAdded = 100;

/** `rows` is undefined until the first response. `empty` replaces a table without rows. */
export function Listing({ problem, rows, empty, ...table }) {
  if (problem && !rows) return htm`<p class="notice">${problem.message}</p>`;
  return htm`${problem && htm`<p class="notice">Out of date: ${problem.message}</p>`}
    ${rows && (rows.length > 0 ? htm`<${Table} rows=${rows} ...${table} />` : empty)}`;
}

/** A remark below a table, or in its place. */
export const remark = (text) => htm`<p class="soft">${text}</p>`;

export const link = (text, href) => htm`<a class="link" href=${href}>${text}</a>`;

/** The links below a page of `things`. `to(cursor)` returns the address of a page; the first has no cursor. */
export const Pages = ({ things, cursor, next, to }) =>
  Boolean(cursor || next) && htm`<p class="pages">
    ${cursor && link(`First ${things}`, to(""))}
    ${next && link(`More ${things}`, to(next))}
  </p>`;

/** The first items of a list within a cell, and a button for further ones. */
export function FirstItems({ items, noun, show }) {
  const [limit, setLimit] = useState(itemCountShown);
  const restCount = items.length - limit;
  return htm`${items.slice(0, limit).map((item) => htm`<div>${show(item)}</div>`)}
    ${
      restCount > 0 && htm`<button onClick=${() => setLimit(limit + itemCountAdded)}>
      ${many(restCount, `more ${noun}`)}</button>`
    }`;
}

/** A field in the heading of a section, which passes its text to `find` on Enter. */
export const Search = (
  { label, text, find },
) => htm`<form onSubmit=${submitting(({ target }) => find(target.elements.text.value))}>
    <input type="search" name="text" class="mono" aria-label=${label} placeholder=${label}
      key=${text} defaultValue=${text} />
  </form>`;
