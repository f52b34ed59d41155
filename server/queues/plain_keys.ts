/**
 * Finds the writes that store a program's own data under the name of an item, such as a result under a job's ID.
 *
 * An ordinary write never creates a job, and never turns one into data. Releases up to 0.4.0 stored jobs without any
 * mark, so the data is flagged as *plain*, and everything else remains a job (`isItem` in `wire/queue_item.ts`).
 *
 * @module
 */
import type { Clock } from "../../storage/env/mod.ts";
import { type Command, type NewValue, newValueOf, ShardError, traitsOf } from "../node/mod.ts";
import { isItem, isItemKey, isMarked } from "../wire/queue_item.ts";
import { readWithOwner } from "./ownership.ts";
import type { QueueDatabase } from "./store.ts";

/** A mutation, or an operation of a batch. */
interface Write {
  readonly op: string;
  readonly key: string;
  readonly value?: NewValue;
}

/** The result of {@linkcode findPlainKeys}. */
export interface PlainKeys {
  readonly keys: Readonly<Record<string, true>>;
  readonly hasJobs: boolean;
  /** By key that could not be read. Its write must not run. */
  readonly failures: ReadonlyMap<string, ShardError>;
}

const readCountAtOnce = 256;

/** Returns the keys with an item's name that some writes may leave with an unmarked value; undefined if none. */
export function ambiguousKeysOf(writes: readonly Write[]): string[] | undefined {
  let keys: Set<string> | undefined;
  for (const write of writes) {
    const kind = isItemKey(write.key) ? traitsOf(write)?.writes : undefined;
    if (kind === undefined || kind === "tombstone") continue;
    const value = newValueOf(write);
    if (kind === "value" && value !== undefined && isMarked(value)) keys?.delete(write.key);
    else (keys ??= new Set()).add(write.key);
  }
  return keys?.size ? [...keys] : undefined;
}

/** As {@linkcode ambiguousKeysOf}, for a command. */
export function ambiguousKeysIn(command: Command): string[] | undefined {
  if (command.kind === "transaction") return ambiguousKeysOf(command.mutations);
  const isKeyed = command.kind === "put" || command.kind === "revert";
  return isKeyed && isItemKey(command.key) ? [command.key] : undefined;
}

/** Reads ambiguous keys, and returns those that hold no job. */
export async function findPlainKeys(
  { database, clock }: {
    readonly database: Pick<QueueDatabase, "get" | "getNow" | "scan">;
    readonly clock: Clock;
  },
  ambiguous: readonly string[],
  { deadlineMs }: { readonly deadlineMs: number },
): Promise<PlainKeys> {
  const keys: Record<string, true> = {};
  const failures = new Map<string, ShardError>();
  let hasJobs = false;
  const classify = async (key: string): Promise<void> => {
    try {
      const entry = await readWithOwner(database, key, { deadlineMs });
      if (entry !== undefined && isItem(entry)) hasJobs = true;
      else keys[key] = true;
    } catch (error) {
      if (!(error instanceof ShardError)) throw error;
      failures.set(key, error);
    }
  };
  for (let start = 0; start < ambiguous.length; start += readCountAtOnce) {
    if (start > 0) await clock.yield();
    await Promise.all(ambiguous.slice(start, start + readCountAtOnce).map(classify));
  }
  return { keys, hasJobs, failures };
}
