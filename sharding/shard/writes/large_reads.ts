/**
 * Gives the reads of a transaction the same size limit on any number of shards.
 *
 * The decision of a cross-shard transaction is logged and recorded with its reads, so it holds less than one shard
 * returns. A transaction that fails for that reason has written nothing. The receiving node then reads the large values
 * itself, and repeats the transaction with checks of their versions in place of those reads.
 *
 * @module
 */
import {
  readsExcessReason,
  readsSizeBytesMax,
  rememberedReadsSizeBytesMax,
  type Transaction,
} from "../commands/transaction.ts";
import type { CommandResult } from "../model/command_result.ts";
import { ShardError } from "../model/errors.ts";
import type { StoredValue } from "../model/value.ts";

/** The database, as one request uses it. */
export interface LargeReadsTarget {
  /** Set if the client can ask for the result again, which therefore must be recorded whole. */
  readonly isKeyed: boolean;
  /** Runs a transaction through the log. */
  write(command: Transaction): Promise<CommandResult>;
  /** Evaluates the checks of a transaction, without the log. */
  check(command: Transaction): Promise<CommandResult>;
  /** Evaluates the reads of a transaction, without the log. */
  read(command: Transaction, sizeBytesMax: number): Promise<CommandResult>;
  hasTimeLeft(): boolean;
}

/** Runs a transaction whose reads may exceed a decision. @throws {ShardError} */
export async function runWithLargeReads(
  command: Transaction,
  target: LargeReadsTarget,
): Promise<CommandResult> {
  const sizeBytesMax = target.isKeyed ? rememberedReadsSizeBytesMax : readsSizeBytesMax;
  const result = await target.write(command);
  if (precedesReadLimit(result)) return result;
  do {
    const read = await target.read(command, sizeBytesMax);
    if (read.outcome !== "committed") {
      // One shard evaluates checks, reads and mutations in this order, and reports the first failure.
      const checked = await target.check(command);
      // The checks held when the result was recorded, which may have been long before this retry.
      const hasHeld = target.isKeyed && checked.outcome === "check_failed";
      return hasHeld || checked.outcome === "committed" ? read : checked;
    }
    if (target.isKeyed || !exceedsDecision(result)) return result;
    const repeated = await writeWithChecks(command, read.reads, target);
    if (repeated !== undefined) return repeated;
  } while (target.hasTimeLeft());
  throw new ShardError("contended", "Cannot commit: the large values that it reads keep changing");
}

/** Runs a transaction whose reads have found some values. Returns undefined if those are outdated. */
async function writeWithChecks(
  command: Transaction,
  values: readonly (StoredValue | undefined)[],
  target: LargeReadsTarget,
): Promise<CommandResult | undefined> {
  // Small values are still read under locks, so that a busy counter causes no repetition.
  const smallSizeBytesMax = rememberedReadsSizeBytesMax / 2 / values.length;
  const large = new Map<string, StoredValue>();
  for (const [at, value] of values.entries()) {
    if (value && value.bytes.length > smallSizeBytesMax) large.set(command.reads[at], value);
  }
  const reads = command.reads.filter((key) => !large.has(key));
  const checks = [...command.checks, ...[...large].map(([key, { version }]) => ({ key, version }))];
  const result = await target.write({ ...command, checks, reads });
  if (result.outcome === "check_failed") {
    const failedChecks = result.failedChecks.filter((at) => at < command.checks.length);
    return failedChecks.length === 0 ? undefined : { ...result, failedChecks };
  }
  if (result.outcome !== "committed") return result;
  // The documents that patches return come first.
  const returned = [...result.reads];
  const small = returned.splice(returned.length - reads.length).values();
  for (const key of command.reads) returned.push(large.get(key) ?? small.next().value);
  return { ...result, reads: returned };
}

function precedesReadLimit({ outcome }: CommandResult): boolean {
  return outcome === "committed" || outcome === "check_failed" || outcome === "request_mismatch";
}

function exceedsDecision(result: CommandResult): boolean {
  return result.outcome === "invalid" &&
    result.reason === readsExcessReason(rememberedReadsSizeBytesMax);
}
