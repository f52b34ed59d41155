/**
 * The clocks, timers and randomness that the client takes from its runtime.
 *
 * This is not public. The simulator replaces these functions to run the client reproducibly in virtual time.
 *
 * @module
 */

/** A running timer. */
export type Timer = ReturnType<typeof setTimeout>;

/** The services of a process. */
export interface Host {
  monotonicMs(): number;
  /** Milliseconds since the Unix epoch. */
  wallMs(): number;
  /** Returns a number from 0 up to 1, for jitter. */
  random(): number;
  /** Returns unpredictable numbers, for names that must be unique. */
  randomWords(count: number): Uint32Array;
  /** Returns a number that increases with each call in this process. */
  nextSequence(): number;
  setTimeout(fire: () => void, delayMs: number): Timer;
  clearTimeout(timer: Timer | undefined): void;
  setInterval(fire: () => void, periodMs: number): Timer;
  clearInterval(timer: Timer): void;
}

/** True in workerd, the runtime of Cloudflare Workers. It has a `navigator` only with later compatibility dates. */
export const isWorkerd: boolean = "WebSocketPair" in globalThis;

let sequence = 0;

/** Looks up the globals at each call, so that a program's fake timers apply. */
export const host: Host = {
  monotonicMs: () => performance.now(),
  wallMs: () => Date.now(),
  random: () => Math.random(),
  randomWords: (count) => crypto.getRandomValues(new Uint32Array(count)),
  nextSequence: () => sequence++,
  setTimeout: (fire, delayMs) => setTimeout(fire, delayMs),
  clearTimeout: (timer) => clearTimeout(timer),
  setInterval: (fire, periodMs) => setInterval(fire, periodMs),
  clearInterval: (timer) => clearInterval(timer),
};
