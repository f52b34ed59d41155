/**
 * Durations, deadlines, pauses between tries, and signals that abort after a time.
 *
 * @module
 */
import { addAbortListener, removeAbortListener } from "./abort_listeners.ts";
import { AnkyloError } from "./errors.ts";
import { host } from "./host.ts";
import type { Duration } from "../types.ts";

/** Milliseconds that only grow. */
export const now = () => host.monotonicMs();

/** A moment on both clocks: the monotonic one may stand still while the machine is suspended. */
export interface Instant {
  readonly monotonicMs: number;
  readonly wallMs: number;
}

export function instant(): Instant {
  return { monotonicMs: now(), wallMs: host.wallMs() };
}

export function elapsedMs({ monotonicMs, wallMs }: Instant): number {
  return Math.max(now() - monotonicMs, host.wallMs() - wallMs);
}

const unitsMs = [6048e5, 864e5, 36e5, 6e4, 1e3, 1];
const durationPattern =
  /^(?=.)(?!.*\.\D)([\d.]+w)?([\d.]+d)?([\d.]+h)?([\d.]+m)?([\d.]+s)?([\d.]+ms)?$/;

/**
 * Returns the milliseconds of a {@linkcode Duration} as the server computes them, or NaN. The two cannot share a parser:
 * the client is packaged alone, and a node's worker threads may lack the permission to read it.
 */
export function parseDuration(text: string): number {
  if (`${text}` === "0") return 0;
  const sumMs = durationPattern.exec(text)?.slice(1)
    .reduce((sum, term = "0", at) => sum + Number(term.replace(/[a-z]+/, "")) * unitsMs[at], 0) ??
    NaN;
  if (sumMs > Number.MAX_SAFE_INTEGER) return NaN;
  return sumMs > 0 ? Math.max(1, Math.round(sumMs)) : sumMs;
}

export function millisecondsOf(duration: Duration): number {
  const durationMs = parseDuration(duration);
  if (durationMs >= 0) return durationMs;
  throw new AnkyloError(
    "invalid",
    `Cannot read the time ${duration}: ${durationAdviceOf(duration)}`,
  );
}

/** Says how to write what was given in place of a duration. */
export function durationAdviceOf(given: unknown): string {
  return typeof given !== "object" && /^\d+(\.\d+)?$/.test(String(given))
    ? `it needs a unit, as in "${given}ms" or "${given}s"`
    : 'use a duration such as "30s"';
}

/** Returns the pause before another attempt: longer each time, with jitter. @param random From 0 up to 1. */
export function pauseMsOf(tryCount: number, random: number): number {
  return random * Math.min(250, 20 * 2 ** tryCount);
}

/** Pauses before another attempt. */
export function pauseBefore(tryCount: number, pauseMsMax = Infinity): Promise<void> {
  return new Promise((resolve) => {
    const pauseMs = pauseMsOf(tryCount, host.random());
    host.setTimeout(resolve, Math.min(pauseMs, Math.max(0, pauseMsMax + 1)));
  });
}

/** Waits for a time. @throws the reason of the signal. */
export async function sleep(delayMs: number, signal?: AbortSignal): Promise<void> {
  await waitAtMost(delayMs, { signals: [signal] });
  signal?.throwIfAborted();
}

/** Waits for work, if there is any, until a time has passed or a signal aborts. Returns true if neither has happened. */
export async function waitAtMost(delayMs: number, { work, signals }: Wait): Promise<boolean> {
  const late = alarm(delayMs, ...signals);
  const rung = new Promise((resolve) => late.signal.onabort = resolve);
  if (!late.signal.aborted) await (work ? Promise.race([work, rung]) : rung);
  late.clear();
  return !late.signal.aborted;
}

type Wait = { readonly work?: Promise<unknown>; readonly signals: (AbortSignal | undefined)[] };

/** A controller that aborts by itself after a time, or with other signals. `clear` lets go of them. */
type Alarm = AbortController & { clear(): void };

export function alarm(delayMs: number, ...others: (AbortSignal | undefined)[]): Alarm {
  const controller = new AbortController();
  const ring = () => controller.abort(others.find((other) => other?.aborted)?.reason);
  // A timer cannot wait for longer.
  const timer = delayMs < 2 ** 31 ? host.setTimeout(ring, Math.max(0, delayMs)) : undefined;
  for (const other of others) {
    if (other) addAbortListener(other, ring);
    if (other?.aborted) ring();
  }
  return Object.assign(controller, {
    clear() {
      host.clearTimeout(timer);
      for (const other of others) if (other) removeAbortListener(other, ring);
    },
  });
}

/** Returns the seconds in a `Retry-After` header, which may be a date; 0 if there are none. */
export function retryAfterSeconds(header: string | null): number {
  const text = header ?? "";
  const seconds = isNaN(+text) ? (Date.parse(text) - host.wallMs()) / 1_000 : +text;
  return seconds > 0 ? seconds : 0;
}

/**
 * Returns the delay after all nodes have shed a request: `Retry-After`, plus jitter that doubles with each round.
 * It leaves time for one more attempt, or uses up all the time: a write that is cut short has an unknown outcome.
 */
export function overloadDelayMs(
  retryAfterMs: number,
  { roundCount, leftMs, random = host.random() }: {
    readonly roundCount: number;
    readonly leftMs: number;
    readonly random?: number;
  },
): number {
  const spareMs = leftMs - retryAfterMs;
  if (spareMs < 200) return leftMs + 1;
  return retryAfterMs + random * Math.min(500 * 2 ** roundCount, 8_000, spareMs / 2);
}

/** The time limit of a queued call. */
export interface Deadline {
  readonly endsAt: number;
  /** How much earlier the call may end, if that lets a backlog shrink. */
  readonly marginMs: number;
}

/** Returns the margin of a call that begins now: a tenth of its timeout. */
export function marginMsOf(endsAt: number): number {
  return Math.max(0, (endsAt - now()) / 10);
}

/**
 * Decides which calls of a queue still have enough time to be sent.
 *
 * If calls arrive faster than they are served, the oldest one is always about to time out. Sent with that little time,
 * every request would fail, and the queue would not recover. So once a call has timed out, the others are sent only
 * while they have a margin left, until the queue is empty again.
 */
export class Backlog {
  /** The largest margin of a call that has timed out. A short timeout says little about calls with a long one. */
  #marginMs = 0;

  /** Returns whether a queued call must fail without being sent. */
  isTooLate(call: Deadline, time: number): boolean {
    if (call.endsAt - Math.min(call.marginMs, this.#marginMs) >= time) return false;
    this.ended(call, time);
    return true;
  }

  /** Records the end of a call, which has timed out if its deadline has passed. */
  ended({ endsAt, marginMs }: Deadline, time: number): void {
    if (endsAt <= time) this.#marginMs = Math.max(this.#marginMs, marginMs);
  }

  /** Records that no call is waiting. */
  clear(): void {
    this.#marginMs = 0;
  }
}
