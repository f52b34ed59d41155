/**
 * A value with the changes of its write.
 *
 * @module
 */
import { compareValues, isBinary, sizeOfBase64, toLines } from "../core/changes.js";
import { foldUnchanged } from "../core/diff.js";
import { download } from "../core/download.js";
import { toArray } from "../../../formats/tuples.js";
import { htm, useMemo, useState } from "../core/view.js";
import { bytes, clock, many, visible } from "../core/words.js";

/** More lines take a browser long to draw. */
const lineCountMax = 1_000;
const lineLengthMax = 2_000;
/** In a longer value, only the lines around its changes are shown at first. */
const unfoldedLineCountMax = 100;
const contextLineCount = 3;

/** The name of a field apart from its value, so that the eye finds it. */
function colourLine(text) {
  const [, indent, name, rest] = text.match(/^(\s*)("(?:[^"\\]|\\.)*":)(.*)$/) ?? [];
  return name ? htm`${indent}<span class="name">${name}</span>${rest}` : text;
}

function Line({ text, change, count, isWhole }) {
  if (change === "folded") {
    return htm`<span class="folded"><i aria-hidden="true">…</i>${
      many(count, "unchanged line")
    }${"\n"}</span>`;
  }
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
  const base = before?.op === "set" && !isGone ? before : undefined;
  // The page is drawn again at every poll, but keeps the objects of its values.
  const lines = useMemo(
    () =>
      base ? compareValues(base, shown) : toLines(shown).map((text) => ({ text, change: "same" })),
    [base, shown].flatMap((one) => [one?.value, one?.valueBase64, one?.contentType]),
  );
  if (!shown) return htm`<p class="nothing">No value from that time is retained.</p>`;
  const marked = hidesRemoved ? lines.filter(({ change }) => change !== "removed") : lines;
  const isFoldable = marked.length > unfoldedLineCountMax &&
    marked.some(({ change }) => change !== "same");
  const folded = isFoldable && !isWhole ? foldUnchanged(marked, contextLineCount) : marked;
  const some = isWhole ? marked : folded.slice(0, lineCountMax);
  const isCut = !isWhole && (some.length < folded.length ||
    some.some(({ text, change }) => change === "folded" || text.length > lineLengthMax));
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
