/**
 * An application whose range reads take virtual time, as those of a very large range do.
 *
 * @module
 */
import { equal } from "node:assert/strict";
import { checkDeadline } from "../../../sharding/shard/model/failures.ts";
import { type Harness, harness } from "./harness.ts";

export const slowKeyCount = 400;

/** Returns an application with keys under `k`. A count needs a minute. */
export async function slowRange({ scanMs = 200 } = {}): Promise<Harness> {
  const h = harness();
  const operations = Array.from(
    { length: slowKeyCount },
    (_, index) => ({ op: "set", key: `k${1_000 + index}`, value: index }),
  );
  equal((await h.post("/v1/batch", { operations })).status, 200);
  const { database, clock } = h;
  const [count, scan] = [database.count.bind(database), database.scan.bind(database)];
  const spend = (ms: number, deadlineMs: number) => {
    clock.advance(Math.min(ms, deadlineMs + 1 - clock.monotonicMs()));
    checkDeadline(clock.monotonicMs(), deadlineMs);
  };
  database.count = async (range, options) => {
    spend(60_000, options.deadlineMs);
    return await count(range, options);
  };
  database.scan = async (range, options) => {
    spend(scanMs, options.deadlineMs);
    return await scan(range, options);
  };
  return h;
}

/** Returns a `fetch` that calls the application. */
export function fetchOf({ app }: Harness): typeof fetch {
  return async (input, init) => await app.fetch(new Request(input, init));
}
