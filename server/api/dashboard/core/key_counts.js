/**
 * Counts the keys of folders. A count scans its range, so each has a budget, and a tab runs one at a time.
 *
 * @module
 */
import { ask, queryOf } from "./ask.js";
import { useEffect, useState } from "./view.js";

/** The first page has a few keys, and the node ends each further one after half a second. */
const pageCountMax = 4;
/** No further page is requested once this many keys are counted. */
const keyCountEnough = 100_000;
/** Recounts of all open folders together take at most this share of the time. */
const busyRatioMax = 0.02;
const recountMsMin = 5_000, lowerBoundRecountMsMin = 300_000;

let queue = Promise.resolve();
let openCount = 0;

/** Returns `{ count, isLowerBound }` for the range in the query string `range`. */
export async function countKeys(range) {
  let count = 0, query = range;
  for (let pageCount = 1;; pageCount++) {
    const { count: found, cursor } = await ask(`/v1/kv?count_only&paged&${query}`);
    count += found;
    if (!cursor || pageCount === pageCountMax || count >= keyCountEnough) {
      return { count, isLowerBound: Boolean(cursor) };
    }
    query = `${range}&${queryOf({ cursor })}`;
  }
}

/** Returns the pause before a folder is counted again. */
export const recountPauseMs = ({ tookMs, isLowerBound = false, openCount }) =>
  Math.max(isLowerBound ? lowerBoundRecountMsMin : recountMsMin, tookMs * openCount / busyRatioMax);

/** Returns `{ count, isLowerBound }`, `{ problem }`, or `{}` until the first result. With `isLive` it recounts. A null range is not counted. */
export function useKeyCount(range, isLive) {
  const [state, setState] = useState({ range: null });
  useEffect(() => {
    if (range === null) return;
    let timer, last, isOver = false;
    const turn = async () => {
      if (isOver) return;
      if (document.hidden && last) return plan(recountMsMin);
      const startMs = performance.now();
      // A folder that fitted the budget needs no pages, whose cursor would pin a version.
      const counting = last?.isLowerBound === false
        ? ask(`/v1/kv?count_only&${range}`).then(({ count }) => ({ count, isLowerBound: false }))
        : countKeys(range);
      last = await counting.catch((problem) => ({ problem }));
      if (isOver) return;
      setState({ range, ...last });
      const problem = "problem" in last ? last.problem : undefined;
      const isDenied = [401, 403].includes(problem?.status);
      if (!isDenied && (isLive || problem)) {
        plan(recountPauseMs({ ...last, tookMs: performance.now() - startMs, openCount }));
      }
    };
    const plan = (pauseMs) => {
      timer = setTimeout(() => queue = queue.then(turn), pauseMs);
    };
    openCount++;
    plan(0);
    return () => {
      openCount--;
      isOver = true;
      clearTimeout(timer);
    };
  }, [range, isLive]);
  return state.range === range ? state : {};
}
