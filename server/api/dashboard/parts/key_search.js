/**
 * Finds keys by a part of their name or by a pattern. The API selects keys by prefix only, so the browser filters
 * pages of keys: first those under the likely prefixes, then all others.
 *
 * @module
 */
import { ask, queryOf } from "../core/ask.js";
import { bytesOf, nameOf, showKey } from "../core/key_names.js";
import { isPattern, likelyPrefixes, matcherOf } from "../core/key_patterns.js";
import { stampAt } from "../core/past.js";
import { go, linkTo } from "../core/place.js";
import { maySome } from "../core/rights.js";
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
  const submit = submitting(() => go("keys", "", { search: text, at }));
  return htm`<form class="field" role="search" onSubmit=${submit}>
    <input type="search" aria-label="Search keys" placeholder="Search keys, such as user:*"
      autocapitalize="off" spellcheck=${false}
      value=${text} onInput=${(event) => setText(event.target.value)} />
  </form>`;
}

/** Lists the keys that `search` finds. `at` is a time in ISO form, or undefined for now. */
export function SearchResults({ search, at, isAlone, who }) {
  const prefixes = [...likelyPrefixes(search).filter((one) => maySome(who, "read", one)), ""];
  // `stage` is the index of the prefix that is being read, and `start` is where that continues.
  const [state, setState] = useState({ names: [], scanned: 0, stage: 0, isBusy: true });
  const isOver = useRef(false);
  const scan = async () => {
    let { names, scanned, stage, start, isCut } = state, readCount = 0, query = {}, cursor, problem;
    const matches = matcherOf(search), matchEnd = names.length + matchCountMax;
    const consistency = isAlone && !at ? "eventual" : undefined;
    const shape = { keys_only: true, limit: pageSize, at: stampAt(Date.parse(at)), consistency };
    const isPaused = () => readCount >= scanCountMax || names.length >= matchEnd || isOver.current;
    try {
      while (stage < prefixes.length && !isPaused()) {
        setState({ names, scanned, stage, start, isCut, isBusy: true });
        // The cursor is not kept over a pause, because it would expire.
        query = cursor ? { ...query, cursor } : { prefix: prefixes[stage], start, ...shape };
        const page = await ask(`/v1/kv?${queryOf(query)}`, { timeoutMs: 60_000 });
        const searched = prefixes.slice(0, stage).map(bytesOf);
        isCut ||= page.isCut;
        names = [...names];
        let read = 0;
        while (read < page.entries.length && names.length < matchEnd) {
          const name = nameOf(page.entries[read++]);
          start = `${name}\0`;
          if (searched.some((prefix) => bytesOf(name).startsWith(prefix))) continue;
          scanned++;
          if (matches(name)) names.push(name);
        }
        readCount += read;
        cursor = page.cursor;
        if (!cursor && read === page.entries.length) [stage, start] = [stage + 1, undefined];
      }
    } catch (error) {
      problem = error;
    }
    setState({ names, scanned, stage, start, isCut, problem });
  };
  useEffect(() => void scan(), []);
  useEffect(() => () => isOver.current = true, []);
  const { names, scanned, stage, isCut, isBusy, problem } = state;
  const isComplete = stage >= prefixes.length;
  const found = `${many(names.length, "key")} ${isPattern(search) ? "matching" : "with"}`;
  return htm`<${Section}
    title=${`${found} “${search.trim() || search}”${isComplete ? "" : " so far"}`}
    end=${`${isComplete ? "all " : ""}${count(scanned)} searched`}>
    <a class="link to-tree" href=${linkTo("keys", "", { at })}>Back to all keys</a>
    ${isCut && htm`<p class="soft small">Filtered by token permissions</p>`}
    <ul class="matches">
      ${
        names.map((name) => htm`<li><a class="mono link"
        href=${linkTo("keys", name, { at })}>${showKey(name)}</a></li>`)
      }
    </ul>
    ${problem && htm`<p class="critical" role="alert">${problem.message}</p>`}
    ${
      !isComplete && htm`<button disabled=${isBusy}
      onClick=${scan}>${isBusy ? "Searching …" : "Search further"}</button>`
    }
  <//>`;
}
