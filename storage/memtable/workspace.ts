/**
 * The right to hold much memory for one command that is being applied. The trees of a thread take turns.
 *
 * A command computes all its values before it writes any, and may pause meanwhile. Its size is limited, but without
 * turns every shard could hold one of that size at the same time.
 *
 * @module
 */

/** A place in the queue. */
export interface WorkspaceTurn {
  /** Undefined if the turn has begun at once. It also resolves if the turn is given up. */
  readonly ready: Promise<void> | undefined;
  /** Ends the turn, or gives it up. Call it once. */
  end(): void;
}

/** Grants one turn at a time, in the order of arrival. */
export class Workspace {
  /** The first has the turn. */
  readonly #queue: { begin(): void }[] = [];

  enter(): WorkspaceTurn {
    const waiting = this.#queue.length > 0 ? Promise.withResolvers<void>() : undefined;
    const place = { begin: () => waiting?.resolve() };
    this.#queue.push(place);
    return {
      ready: waiting?.promise,
      end: () => {
        this.#queue.splice(this.#queue.indexOf(place), 1);
        place.begin();
        this.#queue[0]?.begin();
      },
    };
  }
}
