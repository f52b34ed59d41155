/**
 * Turns a position on the Backups page's timeline into the target of a restore.
 *
 * The server's times have microseconds, which a `Date` cuts. Cut, the start of a span would lie just before it.
 *
 * @module
 */
/**
 * Returns `{ to, gap }` for a time in milliseconds. `to` is always restorable: within a `gap`, it is the last time
 * before it. `exactTimes` keep their microseconds too.
 */
export function recoveryTarget(time, spans, exactTimes = []) {
  const ms = Math.floor(time);
  const index = Math.max(0, spans.findLastIndex(({ from }) => Date.parse(from) <= ms));
  const { from, to } = spans[index], next = spans[index + 1];
  if (ms <= Date.parse(from)) return { to: from };
  if (ms > Date.parse(to) && next) return { to, gap: { from: to, to: next.from } };
  if (ms >= Date.parse(to)) return { to };
  return { to: exactTimes.find((one) => Date.parse(one) === ms) ?? new Date(ms).toISOString() };
}
