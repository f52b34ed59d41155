/**
 * Runs the requests of a route one after another. Their cost grows with the shards and indexes, and no pool counts it.
 *
 * @module
 */
import { Semaphore } from "../../../../storage/env/mod.ts";
import type { Exchange } from "../../../requests/exchange/exchange.ts";
import { ShardError } from "../../../node/mod.ts";

/** Returns a function that runs work in its turn. @throws {ShardError} `deadline_exceeded` if that comes too late. */
export function oneAtATime(): <Result>(
  exchange: Exchange,
  work: () => Promise<Result>,
) => Promise<Result> {
  const turns = new Semaphore(1);
  return ({ context: { clock }, deadlineMs }, work) =>
    turns.run(() => {
      if (clock.monotonicMs() < deadlineMs) return work();
      throw new ShardError("deadline_exceeded", "Earlier requests of this kind took all the time");
    });
}
