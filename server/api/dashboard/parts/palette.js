/**
 * The way to anything by typing: places, nodes, keys and a few settings.
 *
 * @module
 */
import { queryOf } from "../core/ask.js";
import { htm, useState } from "../core/view.js";
import { nameOf, readTuple, showKey } from "../core/key_names.js";
import { useAnswer } from "../core/live.js";
import { go } from "../core/place.js";
import { maySome } from "../core/rights.js";
import { settings, titleOf } from "../core/words.js";
import { Dialog } from "./dialog.js";
import { Icon } from "./icons.js";

const shownMax = 14, keyCountMax = 8;

function changeZone() {
  settings.isUtc = !settings.isUtc;
  localStorage.setItem("ankylo-utc", String(settings.isUtc));
  dispatchEvent(new HashChangeEvent("hashchange"));
}

/** Returns all that the text may mean: `{ icon, title, kind, run }`. */
function findActions({ text, names, nodes, keys, changeTheme }) {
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
  ].filter(({ title }) => title.toLowerCase().includes(text.toLowerCase()));
  const found = keys.map(nameOf).map(to("keys", "key"));
  const search = {
    icon: "keys",
    title: `Keys that contain “${text}”`,
    kind: "search",
    run: () => go("keys", "", { search: text }),
  };
  return [...fixed.slice(0, shownMax - found.length), ...found, ...text.trim() ? [search] : []];
}

export function Palette({ who, names, nodes, close, changeTheme }) {
  const [text, setText] = useState("");
  const [index, setIndex] = useState(0);
  const prefix = readTuple(text) ?? readTuple(`${text}]`) ?? text;
  const query = queryOf({ prefix, keys_only: "true", limit: keyCountMax });
  const { value } = useAnswer(
    text.length > 1 && who && maySome(who, "read", prefix) ? `/v1/kv?${query}` : null,
  );
  const actions = findActions({ text, names, nodes, keys: value?.entries ?? [], changeTheme });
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
    <input type="search" placeholder="Key prefix, node or page …" role="combobox"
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
        actions.every(({ kind }) => kind === "search") && htm`<li
        class="soft">No matches by prefix</li>`
      }
    </ul>
  <//>`;
}
