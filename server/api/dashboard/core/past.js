/**
 * The past of a key, from an answer of `GET /v1/history/{key}`.
 *
 * Versions count microseconds and a browser milliseconds. Rounded up, a version is there at its own moment.
 *
 * @module
 */
const momentOf = (time) => Date.parse(time) + 1;

/** Returns the versionstamp of a commit time in ms. The server would translate a time after a clock step. */
export const stampAt = (ms) =>
  ms ? `${(ms * 1_000).toString(16).padStart(16, "0")}0000` : undefined;

/**
 * Returns all that is to be seen of a key at a time; null for now.
 *
 * `chosen` is a versionstamp: it decides between versions of the same millisecond.
 *
 * `versions` are newest first, `index` is the place of the one that is seen, or -1 before the first.
 */
export function lookAt(answer, at, { chosen = "", now = Date.now() } = {}) {
  const versions = answer.versions.map((one) => ({ ...one, at: momentOf(one.time) }));
  // A rule by count keeps versions that were replaced before `oldestTime`.
  const from = Math.min(Date.parse(answer.oldestTime), versions.at(-2)?.at ?? now, now - 1_000);
  const isSeen = (one) => one.at <= at && !(chosen && one.versionstamp > chosen);
  const index = at === null ? 0 : versions.findIndex(isSeen);
  return {
    versions,
    index,
    from,
    to: now,
    version: versions[index],
    /** The value at that time or, if the key had been deleted, its last one before. */
    lastValue: index < 0 ? undefined : versions.slice(index).find((one) => one.op === "set"),
    marks: versions.filter((one) => one.at >= from)
      .map((one) => ({ time: one.at, kind: one.op === "set" ? "" : "gone" })),
  };
}

/** Continues the newest page of a history with the versions that were read earlier, unless that would leave a gap. */
export function joinPages(page, earlier) {
  const last = earlier?.versions.findIndex((one) => one.versionstamp === page.cursor) ?? -1;
  if (last < 0) return page;
  const versions = [...page.versions, ...earlier.versions.slice(last + 1)];
  return { ...page, versions, cursor: earlier.cursor };
}

/** Returns the times with a value, for the line of time. */
export function findSpans({ versions, from, to }) {
  return versions.flatMap((version, index) => {
    const end = versions[index - 1]?.at ?? to;
    const isSeen = version.op === "set" && end > from;
    return isSeen ? [{ from: Math.max(from, version.at), to: end, kind: "live" }] : [];
  });
}

/** Returns the mark before (`-1`) or after (`1`) a time; undefined if there is none. */
export function nextMark(marks, time, direction) {
  const times = marks.map((mark) => mark.time).sort((left, right) => left - right);
  return direction < 0
    ? times.findLast((mark) => mark < time - 1)
    : times.find((mark) => mark > time + 1);
}
