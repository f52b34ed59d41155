/**
 * The cluster's time series, and the chart of its failed requests.
 *
 * @module
 */
import { useAnswer } from "../core/live.js";
import { htm, useState } from "../core/view.js";
import { count, leaderChanges, list, tick } from "../core/words.js";
import { Chart } from "./chart.js";

const windows = { "5m": "5 min", "1h": "1 hour" };

/** Returns `{ columns, times, missing, choice }`. `choice` has the buttons that select the window. */
export function useSeries() {
  const [window, setWindow] = useState("5m");
  const { value } = useAnswer(
    `/v1/series?window=${window}`,
    window === "5m" ? 2000 : 15_000,
  );
  const choice = htm`<span class="choice" role="group" aria-label="Window">
    ${
      Object.entries(windows).map(([name, title]) =>
        htm`<button aria-pressed=${name === window} onClick=${() =>
          setWindow(name)}>${title}</button>`
      )
    }
  </span>`;
  const times = value?.columns.getsPerSecond.map((_, index) =>
    (Date.parse(value.start) + index * value.stepMs) / 1000
  );
  return { columns: value?.columns, times, missing: value?.missing ?? [], choice };
}

/** Returns the marks of a chart for leader elections. */
export const leaderMarks = (events, label) =>
  leaderChanges(events).map((time) => ({ time: time / 1000, label }));

const failureKinds = [
  ["serverErrors", "server errors", "--red"],
  ["rejections", "rejected", "--amber-fill"],
  ["clientErrors", "client errors", "--edge"],
];

export function FailureChart({ series: { columns, times, missing }, marks, children }) {
  const series = failureKinds.map(([column, name, token]) => ({
    name,
    token,
    values: columns[column],
  }));
  return htm`<${Chart} title="Failed requests" format=${count}
    axisFormat=${(value) => Number.isInteger(value) ? tick(value) : ""} times=${times}
    series=${series} marks=${marks} isCount>
    ${missing.length > 0 && htm`<span class="soft small">without ${list(missing)}</span>`}
    ${children}
  <//>`;
}
