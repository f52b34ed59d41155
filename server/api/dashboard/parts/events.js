/**
 * Events in sentences, newest first.
 *
 * @module
 */
import { htm } from "../core/view.js";
import { ago, date, gather, sentence, tone } from "../core/words.js";

/** The `most` newest ones; `isLong` gives the day and the minute in place of the age. */
export const Events = (
  { events, most = Infinity, isLong = false },
) => htm`<ol class=${`events ${isLong ? "long" : ""}`}>
    ${
      gather(events).toReversed().slice(0, most).map((event) => htm`<li key=${event.sequence}>
        <time datetime=${event.time} title=${event.time}>
          ${isLong ? date(event.time) : ago(event.time)}
        </time>
        <i class=${`dot ${tone(event)}`} />
        <span>${sentence(event)}</span>
      </li>`)
    }
  </ol>`;
