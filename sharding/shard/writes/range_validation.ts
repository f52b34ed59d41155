/**
 * Validates the range checks of a transaction at a fresh version, outside the log (`commands/range_check.ts`).
 *
 * @module
 */
import { type Clock, ignore, ignoring, Semaphore } from "../../../storage/env/mod.ts";
import type { Check, CommandResult, KeyRange } from "../api/database.ts";
import { rangeChecksOf } from "../commands/check.ts";
import { ShardError } from "../model/errors.ts";
import { type DatabaseContext, dispatch, type ShardReader } from "../reads/dispatcher.ts";
import { rangeChangesRead } from "../reads/range_changes.ts";
import { readHolder } from "../reads/range_read.ts";
import { hullOf } from "../model/key_codec.ts";

/** Checks whose ranges were validated at a version. They stay usable until disposal. */
export interface ValidatedChecks extends Disposable {
  readonly checks: readonly Check[];
  readonly at: number;
}

/** A command may still commit this long after its deadline without failing for an expiry outside its ranges. */
const marginMicros = 5_000_000;

/** The ranges of one transaction that are searched at once, so that those of others need not wait for all. */
const runningCountMax = 8;

/** Validates the ranges among some checks. @throws {ShardError} also `version_to_come`, `version_abandoned`. */
export function validateRanges(
  checks: readonly Check[],
  { reader, recoveredVersion, deadlineMs, keys }: {
    readonly reader: Pick<ShardReader, "atVersion">;
    /** Returns the version of the last forced recovery, or 0. */
    readonly recoveredVersion?: (deadlineMs: number) => Promise<number>;
    readonly deadlineMs: number;
    /** Keys that the caller will read at the same version. */
    readonly keys?: readonly string[];
  },
): Promise<ValidatedChecks> {
  const ranges = rangeChecksOf(checks);
  const sessionVersion = Math.max(...ranges.map(({ since }) => since));
  const freshness = { kind: "linearizable", sessionVersion } as const;
  const range = hullOf(ranges.map((check) => check.range));
  return reader.atVersion({ deadlineMs, freshness, range, keys }, async (at, context) => {
    const { replica } = context;
    const through = Math.max(at, replica.versionNow) + leftMicros(context.clock, deadlineMs);
    // With a short retention, the change records could be vacuumed before the command is applied.
    const readsChanges = through - at > replica.retentionMicros;
    using holds = new DisposableStack();
    const pin = (scope: { readonly range: KeyRange; readonly readsChanges?: boolean }) =>
      holds.adopt(
        replica.hold(readHolder, { ...scope, version: at, isEarly: true }),
        (hold) => hold.release(),
      );
    // One pin covers all ranges, because each takes memory in every shard. But a retention rule between the ranges
    // may have passed the version.
    const whole = ignoring(ShardError, () => pin({ range, readsChanges }), "version_vacuumed");
    for (const { range } of whole === undefined ? ranges : []) pin({ range, readsChanges });
    for (const key of keys ?? []) pin({ range: only(key) });
    const slots = new Semaphore(runningCountMax);
    const validated = await Promise.all(
      checks.map((check) => slots.run(() => validate(check, { at, through }, context))),
    );
    // Not earlier: the reads may have waited for the recovery.
    const recovered = await recoveredVersion?.(deadlineMs) ?? 0;
    if (at < recovered) await advance(recovered, { range, deadlineMs }, context);
    const results = failedBelow(checks, recovered)
      .map((check, index) => isFailedRange(check) ? check : validated[index]);
    const kept = holds.move();
    return { checks: results, at, [Symbol.dispose]: () => kept.dispose() };
  });
}

/** Returns whether a check is of a range that has failed its validation. */
export function isFailedRange(check: Check): boolean {
  return "range" in check && check.validUntil === 0;
}

/** Marks the range checks with a version below a given one as failed. */
export function failedBelow(checks: readonly Check[], version: number): Check[] {
  return checks.map((check) =>
    "range" in check && check.since < version ? { ...check, validUntil: 0 } : check
  );
}

/** Adds the range checks that have failed their validation to the result of the other checks. */
export function withFailedRanges(result: CommandResult, checks: readonly Check[]): CommandResult {
  const others = new Set(result.outcome === "check_failed" ? result.failedChecks : []);
  const failedChecks = checks.flatMap((check, index) =>
    others.has(index) || isFailedRange(check) ? [index] : []
  );
  return failedChecks.length === 0 ? result : { outcome: "check_failed", failedChecks };
}

async function validate(
  check: Check,
  { at, through }: { readonly at: number; readonly through: number },
  context: DatabaseContext,
): Promise<Check> {
  if (!("range" in check) || check.validUntil === 0) return check;
  const { range, since } = check;
  const validUntil = await dispatch(rangeChangesRead, { range, since, at, through }, context);
  return { range, since: at, validUntil };
}

/** Closes a version, so that the client's next attempt reads above it. That of an idle shard may stand still. */
async function advance(
  sessionVersion: number,
  options: { readonly range: KeyRange; readonly deadlineMs: number },
  { gate }: DatabaseContext,
): Promise<void> {
  const freshness = { kind: "linearizable", sessionVersion } as const;
  const closing = Promise.try(() => gate.version({ ...options, freshness }));
  await closing.catch(ignore(ShardError, "version_to_come"));
}

function leftMicros(clock: Clock, deadlineMs: number): number {
  return Math.min(Math.ceil(deadlineMs - clock.monotonicMs()), 86_400_000) * 1_000 + marginMicros;
}

function only(key: string): KeyRange {
  return { start: key, end: `${key}\0` };
}
