/**
 * Keeps transactions out of rounds, as if none could join one. Contended ones then wait for their locks one by one.
 *
 * @module
 */
import { RoundCalls } from "../../../sharding/router/round_calls.ts";

/** Applies to all nodes of this process, until it is disposed. */
export function withoutRounds(): Disposable {
  const { anchorOf } = RoundCalls.prototype;
  RoundCalls.prototype.anchorOf = () => undefined;
  return { [Symbol.dispose]: () => RoundCalls.prototype.anchorOf = anchorOf };
}
