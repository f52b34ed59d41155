/**
 * Two ends of a channel without a network, for tests of raft snapshots.
 *
 * @module
 */
import { ConsensusError } from "../../../consensus/errors.ts";

type Handler = (
  source: number,
  body: Uint8Array,
  options: { deadlineMs: number },
) => Promise<Uint8Array>;

/** A channel of node 2 to node 1, by calls only. */
export class CallLink {
  readonly #handlers = new Map<string, Handler>();
  /** Every call, in order. */
  readonly calls: string[] = [];
  /** Called before each call. May throw, or change the request. */
  onCall: (kind: string, body: Uint8Array) => void = () => {};
  /** Called with each answer. May throw, or change it. */
  onAnswer: (kind: string, answer: Uint8Array) => Uint8Array = (_kind, answer) => answer;

  /** Asked by the server about a receiver. */
  isConnected: () => boolean = () => true;
  heardAtMs: () => number = () => -Infinity;

  handle(kind: string, handler: Handler): void {
    this.#handlers.set(kind, handler);
  }

  async call(
    _target: number,
    kind: string,
    body: Uint8Array,
    options: { deadlineMs: number },
  ): Promise<Uint8Array> {
    this.calls.push(kind);
    this.onCall(kind, body);
    const handler = this.#handlers.get(kind);
    if (handler === undefined) throw new ConsensusError("unreachable", "nobody is there");
    return this.onAnswer(kind, await handler(2, body, options));
  }
}
