/**
 * A line of time with a handle: drag to any moment, or go from mark to mark by arrow keys.
 *
 * Over it lies a plain range input, which brings touch, keyboard and screen readers with it.
 *
 * @module
 */
import { nextMark } from "../core/past.js";
import { htm } from "../core/view.js";
import { ago, clock, date } from "../core/words.js";

const steps = 100_000;

/** A part of the line. So close to a mark, the handle goes to the mark. */
const snapPart = 0.006;

/**
 * `spans` are `{ from, to, kind }` and `marks` are `{ time, kind }`, by the names of the style sheet.
 * `time` is null for now, and `change` gets a time or null.
 */
export function TimeSlider({ from, to, time, change, spans, marks, label, end = "now" }) {
  const length = Math.max(1, to - from), shown = time ?? to;
  const percent = (part) => `${Math.min(100, Math.max(0, (part / length) * 100))}%`;
  const say = length > 864e5 ? date : clock;
  const slide = (event) => {
    const part = event.target.value / steps;
    const wanted = from + length * part;
    const near = marks.find((mark) => Math.abs(mark.time - wanted) < length * snapPart);
    change(part > 1 - snapPart ? null : near?.time ?? wanted);
  };
  const press = (event) => {
    const direction = { ArrowLeft: -1, ArrowRight: 1 }[event.key];
    if (event.key === "End") change(null);
    else if (direction && !event.shiftKey) {
      change(nextMark(marks, shown, direction) ?? (direction > 0 ? null : from));
    } else return;
    event.preventDefault();
  };
  return htm`<div class=${`slider ${time === null ? "" : "away"}`}>
    <div class="track">
      ${
        spans.map((span) => {
          const place = { left: percent(span.from - from), width: percent(span.to - span.from) };
          return htm`<i class=${`span ${span.kind}`} style=${place} />`;
        })
      }
      ${
        marks.map((mark) =>
          htm`<i class=${`tick ${mark.kind}`} style=${{ left: percent(mark.time - from) }} />`
        )
      }
      <i class="handle" style=${{ left: percent(shown - from) }}>
        <b style=${{ translate: `-${percent(shown - from)}` }}>${
          time === null ? end : say(time)
        }</b>
      </i>
    </div>
    <input type="range" min="0" max=${steps} step="1" aria-label=${label}
      aria-valuetext=${time === null ? end : `${say(time)}, ${ago(time)}`}
      value=${Math.round(((shown - from) / length) * steps)} onKeyDown=${press} onInput=${slide} />
    <div class="scale soft small">
      <span>${say(from)}, oldest retained</span>${time !== null && htm`<span>${end}</span>`}
    </div>
  </div>`;
}
