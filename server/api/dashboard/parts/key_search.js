/**
 * Finds keys by any part of their name. The API selects keys by prefix only, so the browser filters pages of keys.
 *
 * @module
 */
import { ask, queryOf } from "../core/ask.js";
import { nameOf, showKey } from "../core/key_names.js";
import { stampAt } from "../core/past.js";
import { go, linkTo } from "../core/place.js";
import { htm, useEffect, useLayoutEffect, useRef, useState } from "../core/view.js";
import { count, many } from "../core/words.js";
import { Section } from "./heading.js";
import { submitting } from "../core/actions.js";

const pageSize = 10_000;
/** A search pauses after this many further keys or matches, until the user continues it. */
const scanCountMax = 100_000, matchCountMax = 100;

export function SearchBox({ search = "", at }) {
  const [text, setText] = useState(search);
  useLayoutEffect(() => setText(search), [search]);
  const submit = submitting(() => go("keys", "", { search: text.trim(), at }));
  return htm`<form class="field" role="search" onSubmit=${submit}>
    <input type="search" aria-label="Search keys" placeholder="Search keys …" autocapitalize="off"
      spellcheck=${false}
      value=${text} onInput=${(event) => setText(event.target.value)} />
  </form>`;
}

/** Lists the keys that contain `search`, ignoring case. `at` is a time in ISO form, or undefined for now. */
export function SearchResults({ search, at, isAlone }) {
  const [state, setState] = useState({ names: [], scanned: 0, start: "", isBusy: true });
  const isOver = useRef(false);
  const scan = async () => {
    let { names, scanned, start } = state;
    const consistency = isAlone && !at ? "eventual" : undefined;
    const wanted = search.toLowerCase(),
      scanEnd = scanned + scanCountMax,
      matchEnd = names.length + matchCountMax;
    try {
      while (start !== null && scanned < scanEnd && names.length < matchEnd && !isOver.current) {
        setState({ names, scanned, start, isBusy: true });
        // A cursor would expire while the user reads the results.
        const query = queryOf({
          start: start || undefined,
          keys_only: true,
          limit: pageSize,
          at: stampAt(Date.parse(at)),
          consistency,
        });
        const { entries, cursor } = await ask(`/v1/kv?${query}`, { timeoutMs: 60_000 });
        names = [...names];
        let read = 0;
        while (read < entries.length && names.length < matchEnd) {
          const name = nameOf(entries[read++]);
          if (showKey(name).toLowerCase().includes(wanted)) names.push(name);
        }
        scanned += read;
        start = read > 0 && (cursor || read < entries.length)
          ? `${nameOf(entries[read - 1])}\0`
          : null;
      }
      setState({ names, scanned, start });
    } catch (problem) {
      setState({ names, scanned, start, problem });
    }
  };
  useEffect(() => void scan(), []);
  useEffect(() => () => isOver.current = true, []);
  const { names, scanned, start, isBusy, problem } = state;
  return htm`<${Section} title=${`${many(names.length, "key")} with “${search}”`}
    end=${`${start === null ? "all" : "first"} ${count(scanned)} searched`}>
    <ul class="matches">
      ${
        names.map((name) => htm`<li><a class="mono link"
        href=${linkTo("keys", name, { at })}>${showKey(name)}</a></li>`)
      }
    </ul>
    ${problem && htm`<p class="critical" role="alert">${problem.message}</p>`}
    ${
      start !== null && htm`<button disabled=${isBusy}
      onClick=${scan}>${isBusy ? "Searching …" : "Search further"}</button>`
    }
  <//>`;
}
