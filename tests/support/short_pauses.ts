/**
 * Short pauses, for tests in which a verb asks a stand-in again and again.
 *
 * @module
 */

/** Longer timers are deadlines, and keep their time. */
const pauseMsMax = 500;

/** Has each pause end after 10 ms, until the result is disposed of. Not for a test with a node. */
export function shortPauses(): Disposable {
  const real = setTimeout;
  const short = (fire: () => void, delayMs = 0) =>
    real(fire, delayMs > pauseMsMax ? delayMs : Math.min(delayMs, 10));
  Object.assign(globalThis, { setTimeout: short });
  return { [Symbol.dispose]: () => void Object.assign(globalThis, { setTimeout: real }) };
}
