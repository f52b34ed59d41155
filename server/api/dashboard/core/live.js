/**
 * Keeps an answer fresh.
 *
 * When the node falls silent, the last answer stays on the screen with its time. Nothing is asked while
 * the tab is hidden, and never twice at once.
 *
 * @module
 */
import { whenRowsMayMove } from "./actions.js";
import { ask } from "./ask.js";
import { reportFailedRead } from "./failed_reads.js";
import { useEffect, useRef, useState } from "./view.js";

const pauseMsMax = 15_000;
/** Pause before a single question is asked again, if its failure may pass. */
const retryMs = 500;

const mayPass = ({ status }) => status === 0 || status === 429 || status >= 500;

/**
 * The newest answer to `path`, asked again every `everyMs`; 0 for one answer. Null asks nothing. `options` go to `ask`.
 *
 * Returns `{ value, problem, time, refresh }`; `time` is when `value` came. If no component reads `problem`, the
 * frame shows a failure of the node.
 */
export function useAnswer(path, everyMs = 0, options = {}) {
  const [state, setState] = useState({ path: null });
  const refresh = useRef(() => {});
  useEffect(() => {
    if (path === null) return;
    let timer, isOver = false, isAsking = false, isOutdated = false, hasValue = false, failures = 0;
    const plan = (pauseMs) => {
      isAsking = false;
      if (isOver) return;
      if (isOutdated) turn();
      else if (pauseMs > 0) timer = setTimeout(turn, Math.min(pauseMs * 2 ** failures, pauseMsMax));
    };
    const turn = () => {
      clearTimeout(timer);
      // The answer that is under way may be from before the reason to ask.
      isOutdated = isAsking;
      if (isAsking || document.hidden) return;
      isAsking = true;
      ask(path, options).then(async (value) => {
        failures = 0;
        // A page that has just been opened has no rows that could move.
        if (hasValue) await whenRowsMayMove();
        hasValue = true;
        if (!isOver) setState({ path, value, time: Date.now() });
        plan(everyMs);
      }, (problem) => {
        failures++;
        if (!isOver) {
          setState((before) => ({ ...(before.path === path ? before : { path }), problem }));
        }
        // A token gets no other rights, and each refusal is a line in the audit.
        const isRefused = problem.status === 401 || problem.status === 403;
        plan(isRefused ? 0 : everyMs || (mayPass(problem) ? retryMs : 0));
      });
    };
    refresh.current = turn;
    document.addEventListener("visibilitychange", turn);
    turn();
    return () => {
      isOver = true;
      clearTimeout(timer);
      document.removeEventListener("visibilitychange", turn);
    };
  }, [path, everyMs]);
  const { value, problem, time } = state.path === path ? state : {};
  let isShown = false;
  useEffect(() => {
    return problem && !isShown && mayPass(problem) ? reportFailedRead(path, problem) : undefined;
  }, [problem?.message, path]);
  return {
    value,
    time,
    get problem() {
      isShown = true;
      return problem;
    },
    refresh: () => refresh.current(),
  };
}
