/**
 * Hooks that read the past: the versions of one key, and how far back all keys can be listed.
 *
 * @module
 */
import { ask, keyPath, serverNow } from "./ask.js";
import { useAnswer } from "./live.js";
import { joinPages, stampAt } from "./past.js";
import { useEffect, useRef, useState } from "./view.js";

const pageVersionCount = 50;
/** A shorter retention period moves past any chosen time before the user can look. */
const browsableMsMin = 5_000;

/**
 * Returns the history of a key with its values, which are read again only when the list has changed. `readOlder` adds
 * a page, and `olderProblem` is its failure.
 */
export function useHistory(name, isAlone) {
  const path = `/v1/history/${keyPath(name)}?${isAlone ? "consistency=eventual&" : ""}`;
  const { value: newest, problem, refresh } = useAnswer(`${path}limit=1&values=false`, 2000);
  const { value: page, refresh: read } = useAnswer(`${path}limit=${pageVersionCount}`);
  const [older, setOlder] = useState({});
  const history = page && joinPages(page, older.history);
  const version = newest?.versions[0]?.versionstamp;
  useEffect(() => {
    if (version && version !== page?.versions[0]?.versionstamp) read();
  }, [version]);
  // The oldest version leaves the list when the horizon passes the write that replaced it.
  const end = history?.cursor ? undefined : history?.versions.at(-2)?.versionstamp;
  const hasExpired = end > page?.oldest && end <= newest?.oldest;
  useEffect(() => {
    if (!hasExpired) return;
    setOlder({});
    read();
  }, [hasExpired, page]);
  const readOlder = async () => {
    try {
      const next = await ask(`${path}limit=${pageVersionCount}&cursor=${history.cursor}`);
      const versions = [...history.versions, ...next.versions];
      setOlder({ history: { versions, cursor: next.cursor } });
    } catch (problem) {
      setOlder({ ...older, problem });
    }
  };
  return {
    history,
    problem,
    retentionMs: newest?.retentionMs,
    refresh: () => void (refresh(), read()),
    readOlder,
    olderProblem: older.problem,
  };
}

/**
 * Returns the `time` at which keys can be listed for a wanted time: that time, a later one if it `isTooOld`, or null
 * for now. `time` is undefined until the node has answered.
 */
export function useListableTime(at) {
  // A listing of folders has no cursor, which would pin the version and hold back VACUUM.
  const path = at === null ? null : `/v1/kv?delimiter=/&limit=1&at=${stampAt(at)}`;
  const { value, problem } = useAnswer(path, 1000);
  const last = useRef({ time: undefined, isTooOld: false });
  if (problem?.code === "version_vacuumed") {
    const oldest = Date.parse(problem.details.oldestTime), retainedMs = serverNow() - oldest;
    // The horizon moves on, so the time has a margin, and moves when half of that is used up.
    const marginMs = Math.max(retainedMs / 10, browsableMsMin / 2);
    if (!last.current.isTooOld || !(last.current.time > oldest + marginMs / 2)) {
      const time = retainedMs < browsableMsMin ? null : Math.round(oldest + marginMs);
      last.current = { time, isTooOld: true };
    }
  } else if (at === null || value || problem) last.current = { time: at, isTooOld: false };
  return last.current;
}
