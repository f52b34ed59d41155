/**
 * Keys by their segments, a floor at a time. The node knows the folders, so none is missing, however many
 * keys lie before it.
 *
 * @module
 */
import { queryOf } from "../core/ask.js";
import { htm, useEffect, useLayoutEffect, useRef, useState } from "../core/view.js";
import { tupleOf } from "../../../formats/tuples.js";
import { useKeyCount } from "../core/key_counts.js";
import { bytesOf, decodeName, foldersOf, nameOf, nameOfBytes, showKey } from "../core/key_names.js";
import { useAnswer } from "../core/live.js";
import { stampAt } from "../core/past.js";
import { linkTo } from "../core/place.js";
import { count, many, unknown } from "../core/words.js";
import { Icon } from "./icons.js";

const floorMax = 100;
const tupleLengthMax = 20;
/** With more open folders than this, each is listed less often. */
const fastFolderCountMax = 10;

/** Returns the part of a name that follows its folder. A short tuple is shown whole. */
function labelOf(name, prefix) {
  const bytes = bytesOf(name), tuple = tupleOf(bytes);
  const label = showKey(nameOfBytes(bytes.slice((tuple?.database ?? bytesOf(prefix)).length)));
  return tuple?.parts.length > 1 && label.length > tupleLengthMax
    ? `[…, ${tuple.parts.at(-1).text}]`
    : label;
}

/** Up and down go through what is visible, right opens, left closes or goes up. */
function press(event, toggle) {
  const items = [...event.currentTarget.querySelectorAll("[role=treeitem]")];
  const here = items.indexOf(document.activeElement);
  const item = items[here], folder = item?.dataset.folder;
  const isOpen = item?.getAttribute("aria-expanded") === "true";
  const isAbove = (one) => one.getAttribute("aria-level") < item.getAttribute("aria-level");
  if (event.key === "ArrowDown") items[Math.min(here + 1, items.length - 1)]?.focus();
  else if (event.key === "ArrowUp") items[Math.max(here - 1, 0)]?.focus();
  else if (event.key === "ArrowRight" && folder && !isOpen) toggle(folder);
  else if (event.key === "ArrowLeft" && folder && isOpen) toggle(folder);
  else if (event.key === "ArrowLeft") items.slice(0, Math.max(here, 0)).findLast(isAbove)?.focus();
  else return;
  event.preventDefault();
}

/** Returns the parameters that read a folder at the selected time. `start` is where its listing continues. */
function rangeOf(prefix, { at, isAlone, start = undefined }) {
  // A tuple's own key is listed beside its folder. A following byte 255 would continue its last part.
  const isTuple = tupleOf(bytesOf(prefix)) !== undefined;
  const version = stampAt(at);
  return {
    prefix,
    ...isTuple && { start: start ? undefined : `${prefix}\0`, end: `${prefix}\udcff` },
    at: version,
    consistency: version === undefined && isAlone ? "eventual" : undefined,
  };
}

/** The number of keys in an open folder. */
function KeyCount({ folder, at, isAlone }) {
  const range = queryOf(rangeOf(folder, { at, isAlone }));
  const { count: keyCount, isLowerBound, problem } = useKeyCount(range, at === null);
  const [text, title] = problem
    ? [unknown, `Not counted: ${problem.message}`]
    : keyCount === undefined
    ? ["…", "Counting"]
    : isLowerBound
    ? [`≥ ${count(keyCount)}`, `At least ${many(keyCount, "key")}`]
    : [count(keyCount), many(keyCount, "key")];
  // The count changes, so it is no part of the item's accessible name.
  return htm`<span class="soft small count" aria-hidden="true" title=${title}>${text}</span>`;
}

function Folder({ folder, prefix, level, ...rest }) {
  const isOpen = rest.opened.has(folder);
  return htm`<li role="none">
    <button role="treeitem" aria-level=${level + 1} aria-expanded=${isOpen}
      data-folder=${folder} style=${{ paddingLeft: `${8 + level * 16}px` }}
      onClick=${() => rest.toggle(folder)}>
      <${Icon} name="folder" size=${12} />
      <span class="name">${labelOf(folder, prefix).replace(/\]$/, ", …]")}</span>
      ${isOpen && htm`<${KeyCount} folder=${folder} at=${rest.at} isAlone=${rest.isAlone} />`}
    </button>
    ${
      isOpen && htm`<ul role="group">
      <${Floor} prefix=${folder} level=${level + 1} ...${rest} />
    </ul>`
    }
  </li>`;
}

function Key({ name, prefix, level, chosen, at }) {
  const query = { at: at && new Date(at).toISOString() };
  const style = { paddingLeft: `${26 + level * 16}px` };
  const label = labelOf(name, prefix) || "(the folder itself)";
  const link = useRef();
  useEffect(() => void (name === chosen && link.current.scrollIntoView({ block: "nearest" })), [
    name === chosen,
  ]);
  return htm`<li role="none">
    <a ref=${link} role="treeitem" aria-level=${level + 1} aria-selected=${name === chosen}
      title=${label}
      style=${style} href=${linkTo("keys", name, query)}>
      <span class="name">${label}</span>
    </a>
  </li>`;
}

/** A tree may contain only items, so a message is a disabled item. */
const remark = (text, level) => htm`<li role="none">
    <a role="treeitem" aria-level=${
      level + 1
    } aria-disabled="true" class="cut soft small">${text}</a>
  </li>`;

/** Reveals the selected key, or the folder that leads to it, if it lies in the part of a folder that is not loaded. */
function Unlisted({ next, ...common }) {
  const { prefix, chosen } = common, folders = ["", ...foldersOf(chosen)];
  const depth = folders.indexOf(prefix), child = folders[depth + 1] ?? chosen;
  if (depth < 0 || bytesOf(child) < bytesOf(decodeName(next))) return null;
  return depth + 1 < folders.length
    ? htm`<${Folder} folder=${child} ...${common} />`
    : htm`<${Key} name=${child} ...${common} />`;
}

/** The folders and keys directly below a prefix, now or at a moment of the past. `start` is where the rest begins. */
function Floor({ prefix, start, level, ...rest }) {
  const [hasMore, showMore] = useState(false);
  const range = rangeOf(prefix, { at: rest.at, isAlone: rest.isAlone, start });
  const query = queryOf({ ...range, delimiter: "/", tuples: true, colons: true, limit: floorMax });
  // The node has escaped the start already.
  const path = `/v1/kv?${query}${start ? `&start=${start}` : ""}`;
  const everyMs = 5000 * Math.max(1, Math.ceil(rest.opened.size / fastFolderCountMax));
  const { value, problem, refresh } = useAnswer(path, rest.at === null ? everyMs : 0);
  // The selected key may have just been created.
  useEffect(() => void (value && refresh()), [rest.chosen]);
  if (!value) return problem ? remark(problem.message, level) : null;
  const common = { prefix, level, ...rest };
  return htm`
    ${value.isCut && level === 0 && !start && remark("Filtered by token permissions", level)}
    ${
      value.folders.map(nameOf).map((folder) =>
        htm`<${Folder} key=${`folder ${folder}`} folder=${folder} ...${common} />`
      )
    }
    ${
      value.entries.map(nameOf).map((name) =>
        htm`<${Key} key=${`key ${name}`} name=${name} ...${common} />`
      )
    }
    ${
      value.next !== null &&
      (hasMore
        ? htm`<${Floor} key="rest" start=${value.next} ...${common} />`
        : htm`<li role="none">
        <button role="treeitem" aria-level=${level + 1} class="soft"
          style=${{ paddingLeft: `${26 + level * 16}px` }}
          onClick=${() => showMore(true)}>
          Show more
        </button>
      </li>
      <${Unlisted} next=${value.next} ...${common} />`)
    }`;
}

/** `chosen` is a key or empty, `at` a time or null for now. With `isAlone` the node asks no other one. */
export function KeyTree({ chosen, at, isAlone, children }) {
  const [opened, open] = useState(new Set(foldersOf(chosen)));
  useLayoutEffect(() => open((before) => new Set([...before, ...foldersOf(chosen)])), [chosen]);
  const toggle = (folder) => {
    const after = new Set(opened);
    if (!after.delete(folder)) after.add(folder);
    open(after);
  };
  return htm`<nav class="tree" aria-label="Keys">
    ${children}
    <ul role="tree" aria-label=${at === null ? "Keys" : "Keys at the selected time"}
      onKeyDown=${(event) => press(event, toggle)}>
      <${Floor} prefix="" level=${0} chosen=${chosen} at=${at} isAlone=${isAlone} opened=${opened}
        toggle=${toggle} />
    </ul>
  </nav>`;
}
