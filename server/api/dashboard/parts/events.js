/**
 * Events in sentences, newest first.
 *
 * @module
 */
import { htm } from "../core/view.js";
import { ago, date, gather, sentence, tone } from "../core/words.js";

/** Their reasons are errors of the archive's store, which the overview lists among its problems. */
const archiveFailures = ["archive_late", "backup_failed", "drill_failed"];

const summaryOf = (event) =>
  archiveFailures.includes(event.kind) ? sentence(event).split(": ")[0] : sentence(event);

/** The `most` newest ones; `isLong` gives the day and the minute in place of the age, and every reason. */
export const Events = (
  { events, most = Infinity, isLong = false },
) => htm`<ol class=${`events ${isLong ? "long" : ""}`}>
    ${
      gather(events).toReversed().slice(0, most).map((event) => htm`<li key=${event.sequence}>
        <time datetime=${event.time} title=${event.time}>
          ${isLong ? date(event.time) : ago(event.time)}
        </time>
        <i class=${`dot ${tone(event)}`} />
        <span>${isLong ? sentence(event) : summaryOf(event)}</span>
      </li>`)
    }
  </ol>`;
