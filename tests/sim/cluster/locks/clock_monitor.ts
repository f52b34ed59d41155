/**
 * Tells whether the nodes' clocks are good enough for LCK-1 and LCK-2.
 *
 * A lock expires by cluster time. While some voters are unreachable, that may follow one clock's step of up to
 * `--clock-offset-max`, and a leader that was suspended lags until it hears the others. Either can take more from a
 * short lock than its holder's margin of 10%. See "Clocks" in docs/reference/guarantees.md.
 *
 * @module
 */
import { wallStartMicros } from "../../time/sim_clock.ts";
import { type ClusterStage, sleep } from "../cluster_clients.ts";
import type { MemberClock } from "../member_clock.ts";

/** Shorter than any fault of a clock. */
const sampleMs = 45;
/** Time to slew back what the longest such fault has slewed. */
const recoveryMs = 10_000;

/** Samples the clocks of all members until the stage is over. */
export class ClockMonitor {
  readonly #stage: ClusterStage;
  /** The time at which each monotonic clock was zero. A suspension moves it. */
  readonly #originsMs = new WeakMap<MemberClock, number>();
  #wrongAtMs = -Infinity;

  constructor(stage: ClusterStage) {
    this.#stage = stage;
  }

  /** False while a wall clock is wrong or a machine is suspended, and for some time afterwards. */
  get isSound(): boolean {
    const { scheduler, notes } = this.#stage;
    this.#sample();
    return notes.isTimeKept && scheduler.nowMs > this.#wrongAtMs + recoveryMs;
  }

  async run(): Promise<void> {
    for (; !this.#stage.isOver; await sleep(this.#stage, sampleMs)) this.#sample();
  }

  #sample(): void {
    const { scheduler: { nowMs }, members } = this.#stage;
    const trueMicros = wallStartMicros + Math.floor(nowMs * 1_000);
    for (const { clock } of members()) {
      if (clock === undefined) continue;
      const originMs = nowMs - clock.monotonicMs() / clock.rate;
      const lostMs = originMs - (this.#originsMs.get(clock) ?? originMs);
      this.#originsMs.set(clock, originMs);
      if (lostMs > 1 || clock.wallMicros() !== trueMicros) this.#wrongAtMs = nowMs;
    }
  }
}
