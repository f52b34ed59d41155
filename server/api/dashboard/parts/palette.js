/**
 * The way to anything by typing: places, nodes, keys and a few settings.
 *
 * @module
 */
import { queryOf } from "../core/ask.js";
import { htm, useEffect, useState } from "../core/view.js";
import { nameOf, showKey } from "../core/key_names.js";
import { isPattern, likelyPrefixes, matcherOf } from "../core/key_patterns.js";
import { useAnswer } from "../core/live.js";
import { go } from "../core/place.js";
import { maySome } from "../core/rights.js";
import { settings, titleOf } from "../core/words.js";
import { Dialog } from "./dialog.js";
import { Icon } from "./icons.js";

const keyCountMax = 8;
/** A pattern is tested against this many keys under its prefix. */
const candidateCountMax = 500;

function changeZone() {
  settings.isUtc = !settings.isUtc;
  localStorage.setItem("ankylo-utc", String(settings.isUtc));
  dispatchEvent(new HashChangeEvent("hashchange"));
}

/** Returns the first keys that start with the text, or match it as a pattern. `hasMore` is set if there may be others. */
function useKeys(text, who) {
  const limit = isPattern(text) ? candidateCountMax : keyCountMax;
  const [typed = null, trimmed = null] = likelyPrefixes(text)
    .filter((prefix) => who && maySome(who, "read", prefix))
    .map((prefix) => `/v1/kv?${queryOf({ prefix, keys_only: true, limit })}`);
  const answers = [useAnswer(typed), useAnswer(trimmed)];
  const names = [...new Set(answers.flatMap(({ value }) => value?.entries.map(nameOf) ?? []))];
  const keys = isPattern(text) ? names.filter(matcherOf(text)) : names;
  return {
    keys: keys.slice(0, keyCountMax),
    hasMore: keys.length > keyCountMax || answers.some(({ value }) => value?.cursor),
    isComplete: [typed, trimmed].every((path, at) => path === null || answers[at].value),
    problem: answers.find(({ problem }) => problem)?.problem,
  };
}

/** Returns all that the text may mean: `{ icon, title, kind, run }`. */
function findActions({ text, names, nodes, keys, hasMore, changeTheme }) {
  const zone = `Show times in ${settings.isUtc ? "local time" : "UTC"}`;
  const toPlace = (name) => ({
    icon: name,
    title: titleOf(name),
    kind: "page",
    run: () => go(name),
  });
  const to = (place, kind) => (name) => ({
    icon: place,
    title: showKey(name),
    kind,
    run: () => go(place, name),
  });
  const fixed = [
    ...names.map(toPlace),
    ...nodes.map(({ name }) => name).map(to("cluster", "node")),
    { icon: "overview", title: "Toggle theme", kind: "setting", run: changeTheme },
    { icon: "activity", title: zone, kind: "setting", run: changeZone },
  ].filter(({ title }) => title.toLowerCase().includes(text.trim().toLowerCase()));
  const found = keys.map(to("keys", "key"));
  const search = {
    icon: "keys",
    title: `${hasMore ? "More keys" : "Keys"} that ${isPattern(text) ? "match" : "contain"} “${
      text.trim() || text
    }”`,
    kind: "search",
    run: () => go("keys", "", { search: text }),
  };
  return [...fixed, ...found, ...text ? [search] : []];
}

export function Palette({ who, names, nodes, close, changeTheme }) {
  const [text, setText] = useState("");
  const [index, setIndex] = useState(0);
  const { keys, hasMore, isComplete, problem } = useKeys(text, who);
  const actions = findActions({ text, names, nodes, keys, hasMore, changeTheme });
  useEffect(() => {
    document.getElementById(`found-${index}`)?.scrollIntoView({ block: "nearest" });
  }, [index]);
  const run = (action) => {
    close();
    action?.run();
  };
  const press = (event) => {
    const move = { ArrowDown: 1, ArrowUp: -1 }[event.key];
    if (event.key === "Enter") run(actions[index]);
    else if (move) setIndex((index + move + actions.length) % actions.length);
    else return;
    event.preventDefault();
  };
  const type = (event) => {
    setText(event.target.value);
    setIndex(0);
  };
  return htm`<${Dialog} class="palette" close=${close} label="Go to">
    <input type="search" placeholder="Key, pattern, node or page …" role="combobox"
      aria-expanded="true" aria-controls="found" aria-activedescendant=${`found-${index}`}
      value=${text} onInput=${type} onKeyDown=${press} />
    <ul id="found" role="listbox" aria-label="Results">
      ${
        actions.map((
          action,
          place,
        ) => htm`<li id=${`found-${place}`} role="option" aria-selected=${place === index}
          onMouseMove=${() => setIndex(place)} onClick=${() => run(action)}>
          <${Icon} name=${action.icon} />
          <span class=${action.kind === "key" ? "mono" : ""}>${action.title}</span>
          <span class="soft small">${action.kind}</span>
        </li>`)
      }
      ${
        isComplete && !hasMore && actions.every(({ kind }) => kind === "search") && htm`<li
        class="soft">No matches by prefix</li>`
      }
    </ul>
    ${problem && htm`<p class="critical" role="alert">${problem.message}</p>`}
  <//>`;
}
