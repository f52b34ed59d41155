/**
 * The last use of each made token, to the hour.
 *
 * A node tells the meta group of a token only if that does not know of this hour yet, and of several tokens at
 * once. A node without requests tells nothing.
 *
 * @module
 */
import type { MadeToken } from "../../node/mod.ts";
import { batchesOf, type Timer } from "../../../storage/env/mod.ts";
import type { WorkerContext } from "../context/context.ts";

const hourMicros = 3_600_000_000;
/** Uses gather for this long. */
const gatherMs = 2_000;
const tellMsMax = 15_000;
/** Keeps the pause short for which a member applies one report. */
const reportLengthMax = 1_000;

/** Notes uses, and tells the cluster. */
export class TokenUses {
  readonly #context: Pick<WorkerContext, "cluster" | "clock" | "closing">;
  readonly #askAgain: () => void;
  /** The beginning of this hour. */
  #hourMicros = 0;
  /** The hour of the last use on this node, by id. */
  readonly #usedAt = new Map<string, number>();
  #timer: Timer | undefined;

  /** @param askAgain Has the next use of each token noted. */
  constructor(context: Pick<WorkerContext, "cluster" | "clock" | "closing">, askAgain: () => void) {
    this.#context = context;
    this.#askAgain = askAgain;
    context.closing.addEventListener("abort", () => this.#timer?.cancel(), { once: true });
  }

  /** Follows the time of the cluster. */
  look(nowMicros: number): void {
    if (nowMicros < this.#hourMicros + hourMicros) return;
    this.#hourMicros = nowMicros - nowMicros % hourMicros;
    this.#askAgain();
  }

  /** Notes a use. Once an hour is enough. */
  note(id: string): void {
    const { clock, closing } = this.#context;
    this.#usedAt.set(id, this.#hourMicros);
    if (!closing.aborted) this.#timer ??= clock.setTimer(gatherMs, () => void this.#tell());
  }

  /** Returns the hour of the last use of a token, also one that is not told yet. */
  lastOf({ id, usedAtMicros }: MadeToken): number | undefined {
    const here = this.#usedAt.get(id);
    return here === undefined ? usedAtMicros : Math.max(here, usedAtMicros ?? 0);
  }

  /** Never rejects. */
  async #tell(): Promise<void> {
    const { cluster, clock } = this.#context;
    const news = [...this.#usedAt.keys()].flatMap((id) => cluster.access.tokens.get(id) ?? [])
      .filter((token) => this.lastOf(token) !== token.usedAtMicros);
    const hours = Map.groupBy(news, (token) => this.lastOf(token) ?? 0);
    this.#usedAt.clear();
    this.#timer = undefined;
    for (const [atMicros, tokens] of hours) {
      for (const ids of batchesOf(tokens.map(({ id }) => id), reportLengthMax)) {
        const change = { step: "use", ids, atMicros } as const;
        const deadlineMs = clock.monotonicMs() + tellMsMax;
        await cluster.run({ kind: "access", change }, { deadlineMs }).catch(this.#askAgain);
      }
    }
  }
}
