/**
 * Lets one request search for the primary while the others wait. If all retried, their load would lengthen the pause of
 * a switchover, which would add further requests.
 *
 * @module
 */
import { waitAtMost } from "../core/time.ts";

/** The leading request may be held up by a silent node. */
const waitMsMax = 1_000;

/** The requests of one client that a cluster has refused for its role. */
export class SearchLeader {
  #leader: { readonly request: object; readonly ended: AbortController } | undefined;

  /** Returns false if another request leads. Otherwise this one does, if it may, until `release`. */
  claim(request: object, { mayLead }: { readonly mayLead: boolean }): boolean {
    if (mayLead) this.#leader ??= { request, ended: new AbortController() };
    return this.#leader === undefined || this.#leader.request === request;
  }

  /** Notes that a request has ended. */
  release(request: object): void {
    if (this.#leader?.request !== request) return;
    this.#leader.ended.abort();
    this.#leader = undefined;
  }

  /** Waits for the end of the leading request, within limits. @throws the reason of the signal. */
  async follow(leftMs: number, signal: AbortSignal | undefined): Promise<void> {
    const signals = [signal, this.#leader?.ended.signal];
    await waitAtMost(Math.min(waitMsMax, leftMs + 1), { signals });
    signal?.throwIfAborted();
  }
}
