/**
 * Reads the previous values that the events of a large commit leave out, one at a time while they are sent.
 *
 * @module
 */
import type { SnapshotHold, WatchEvent, WatchRequest } from "../../node/mod.ts";
import type { WorkerContext } from "./context.ts";

const readMsMax = 10_000;

/** Keeps the previous values of one batch readable until it is released. */
export class PreviousValues {
  readonly #context: Pick<WorkerContext, "database" | "clock">;
  readonly #hold: Promise<SnapshotHold>;

  /** Returns undefined if the events are complete. */
  static of(
    events: readonly WatchEvent[],
    context: Pick<WorkerContext, "database" | "clock">,
    { range, owner }: Pick<WatchRequest, "range" | "owner">,
  ): PreviousValues | undefined {
    if (!events.some(({ isPreviousDeferred }) => isPreviousDeferred)) return undefined;
    const options = { version: events[0].version - 1, range };
    const hold = Promise.try(() => context.database.hold({ kind: "watch", owner }, options));
    return new PreviousValues(context, hold);
  }

  private constructor(
    context: Pick<WorkerContext, "database" | "clock">,
    hold: Promise<SnapshotHold>,
  ) {
    this.#context = context;
    this.#hold = hold;
    // `complete` reports the failure.
    hold.catch(() => {});
  }

  /** Returns a copy of an event with its previous value. @throws {ShardError} */
  async complete(event: WatchEvent): Promise<WatchEvent> {
    const { database, clock } = this.#context;
    await this.#hold;
    const deadlineMs = clock.monotonicMs() + readMsMax;
    const { value } = await database.get(event.key, { at: event.version - 1, deadlineMs });
    return { ...event, previous: value, isPreviousDeferred: undefined, shown: undefined };
  }

  release(): void {
    this.#hold.then((hold) => hold.release(), () => {});
  }
}
