/**
 * A value with the changes of its write.
 *
 * @module
 */
import { compareLines, isBinary, sizeOfBase64, toLines } from "../core/changes.js";
import { download } from "../core/download.js";
import { toArray } from "../../../formats/tuples.js";
import { htm, useState } from "../core/view.js";
import { bytes, clock, visible } from "../core/words.js";

/** More lines take a browser long to draw. */
const lineCountMax = 1_000;
const lineLengthMax = 2_000;

/** The name of a field apart from its value, so that the eye finds it. */
function colourLine(text) {
  const [, indent, name, rest] = text.match(/^(\s*)("(?:[^"\\]|\\.)*":)(.*)$/) ?? [];
  return name ? htm`${indent}<span class="name">${name}</span>${rest}` : text;
}

function Line({ text, change, isWhole }) {
  const sign = { added: "+", removed: "−" }[change] ?? " ";
  const shown = !isWhole && text.length > lineLengthMax ? `${text.slice(0, lineLengthMax)}…` : text;
  return htm`<span class=${change}><i
    aria-hidden="true">${sign}</i>${colourLine(shown.replace(/[^\t]+/g, visible))}${"\n"}</span>`;
}

function Absence({ version }) {
  const ends = { expire: "It expired", drop: "Its partition was dropped" };
  const why = ends[version?.op] ?? `It was deleted${version?.token ? ` by ${version.token}` : ""}`;
  const when = version ? ` at ${clock(version.time)}` : "";
  return htm`<p class="gone-note">
    <b>The key has no value.</b> ${why}${when}. Its last value was:
  </p>`;
}

const saveValue = ({ valueBase64, versionstamp }) =>
  download(`${versionstamp}.bin`, toArray(atob(valueBase64)));

/** Without `before` nothing is marked. If the key had no value, its last one is shown faintly. */
export function ValueView({ version, before, lastValue, hidesRemoved, label = "Value" }) {
  const [isWhole, showWhole] = useState(false);
  const isGone = version?.op !== "set";
  const shown = isGone ? lastValue : version;
  if (!shown) return htm`<p class="nothing">The key had no value at that time.</p>`;
  const lines = toLines(shown);
  const marked = before?.op === "set" && !isGone
    ? compareLines(toLines(before), lines).filter(({ change }) =>
      !hidesRemoved || change !== "removed"
    )
    : lines.map((text) => ({ text, change: "same" }));
  const some = isWhole ? marked : marked.slice(0, lineCountMax);
  const isCut = !isWhole &&
    (some.length < marked.length || some.some(({ text }) => text.length > lineLengthMax));
  return htm`<div>
    ${isGone && htm`<${Absence} version=${version} />`}
    ${
      shown.valueBase64 !== undefined && htm`<p class="soft small">
      ${bytes(sizeOfBase64(shown.valueBase64))} ${
        isBinary(shown) ? "of binary data. The first bytes are shown." : "shown as text."
      }
      <button class="bare" onClick=${() => saveValue(shown)}>Download all</button>
    </p>`
    }
    <pre class=${`value ${isGone ? "faint" : ""}`} tabindex="0" role="region" aria-label=${label}>
      ${some.map((line) => htm`<${Line} ...${line} isWhole=${isWhole} />`)}
    </pre>
    ${isCut && htm`<button class="bare" onClick=${() => showWhole(true)}>Show all</button>`}
  </div>`;
}
