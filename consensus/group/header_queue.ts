/**
 * The headers that a machine prepares for the oldest batches of a group, several at a time.
 *
 * Header n belongs to batch n of the queue in `proposals.ts`. Such a batch accepts no more commands and is never
 * overtaken. Headers may become ready in any order, but are sealed in the order of their requests.
 *
 * @module
 */
import type { PreparedHeader } from "./state_machine.ts";

/** A header and the outcome of its preparation. */
export interface QueuedHeader {
  readonly header: PreparedHeader;
  state: "pending" | "ready" | "failed";
  error?: unknown;
}

export class HeaderQueue {
  readonly #headers: QueuedHeader[] = [];
  readonly #onSettled: () => void;

  /** @param onSettled Called when the first header becomes ready or fails. */
  constructor(onSettled: () => void) {
    this.#onSettled = onSettled;
  }

  get count(): number {
    return this.#headers.length;
  }

  get first(): Readonly<QueuedHeader> | undefined {
    return this.#headers.at(0);
  }

  push(header: PreparedHeader): void {
    const queued: QueuedHeader = { header, state: header.ready ? "pending" : "ready" };
    this.#headers.push(queued);
    const settle = (state: QueuedHeader["state"], error?: unknown) => {
      queued.state = state;
      queued.error = error;
      if (queued === this.first) this.#onSettled();
    };
    header.ready?.then(() => settle("ready"), (error) => settle("failed", error));
  }

  shift(): void {
    this.#headers.shift();
  }

  /** Discards all headers. Their batches must request new ones. */
  clear(): void {
    this.#headers.length = 0;
  }
}
