/**
 * Turns for streams that write often.
 *
 * A write to one client costs as much as a get, however few events it has. So a stream that has just
 * written waits for a turn, while its next events gather. Turns come in **rounds**: each waiting stream
 * gets one, some streams at a time, and other work runs in between. After a round all streams rest for
 * several times as long as the round has taken. So a thread that has nothing else to do writes often,
 * and a busy one seldom: its rounds take longer.
 *
 * A quiet stream may write at once, unless very many want to.
 *
 * @module
 */
import type { Clock, Timer } from "../../../storage/env/mod.ts";

/** Shortest rest: a stream that writes often waits at least this long. */
export const restMsMin = 20;
/** Longest rest. */
export const restMsMax = 250;
/** A rest takes so many times as long as the round before it. */
export const restFactor = 4;
/** Turns at a time, and quiet streams that may write at once within one rest. */
export const turnCountMax = 100;

/** A stream that takes turns. */
export interface PacedStream {
  /** Begins the turn of the stream. Must not throw. */
  onTurn(): void;
}

/** Gives turns. */
export class StreamPacer {
  readonly #clock: Clock;
  /** Streams of the next round. */
  #waiting: PacedStream[] = [];
  #timer: Timer | undefined;
  #isInRound = false;
  #isClosed = false;
  #turnNumber = 0;
  #restMs = restMsMin;
  /** Time up to which `#freeCount` quiet streams may still write at once. */
  #freeEndMs = -Infinity;
  #freeCount = 0;

  /** @param closing Aborted when the server stops: it ends all streams, so nobody gets a turn any more. */
  constructor(clock: Clock, closing: AbortSignal) {
    this.#clock = clock;
    if (closing.aborted) this.#close();
    else closing.addEventListener("abort", () => this.#close(), { once: true });
  }

  /** Changes when the turns that have begun are over. */
  get turnNumber(): number {
    return this.#turnNumber;
  }

  /** Gives a stream a turn in the next round. Turns go in order. */
  wait(stream: PacedStream): void {
    if (this.#isClosed) return;
    this.#waiting.push(stream);
    if (!this.#isInRound) this.#rest();
  }

  /** Tells whether a quiet stream may write at once. If not, it has to wait for a turn. */
  isFree(): boolean {
    const nowMs = this.#clock.monotonicMs();
    if (nowMs >= this.#freeEndMs) {
      this.#freeEndMs = nowMs + this.#restMs;
      this.#freeCount = turnCountMax;
    }
    if (this.#freeCount === 0) return false;
    this.#freeCount--;
    return true;
  }

  #rest(): void {
    this.#timer ??= this.#clock.setTimer(this.#restMs, () => {
      this.#timer = undefined;
      this.#isInRound = true;
      this.#giveTurns(this.#waiting.splice(0), { position: 0, startMs: this.#clock.monotonicMs() });
    });
  }

  #giveTurns(streams: readonly PacedStream[], round: { position: number; startMs: number }): void {
    const end = Math.min(round.position + turnCountMax, streams.length);
    while (round.position < end) streams[round.position++].onTurn();
    this.#clock.defer(() => {
      this.#turnNumber++;
      if (this.#isClosed) return;
      if (round.position < streams.length) return this.#giveTurns(streams, round);
      this.#isInRound = false;
      const tookMs = this.#clock.monotonicMs() - round.startMs;
      this.#restMs = Math.min(Math.max(restMsMin, restFactor * tookMs), restMsMax);
      if (this.#waiting.length > 0) this.#rest();
      else this.#restMs = restMsMin;
    });
  }

  #close(): void {
    this.#isClosed = true;
    this.#timer?.cancel();
    this.#timer = undefined;
    this.#waiting = [];
  }
}
