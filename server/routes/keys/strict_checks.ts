/**
 * Keeps a condition from holding for a value that it cannot read, and tells the client about such a value.
 *
 * A check is made strict only if that can change its result, so all others keep their form in the log. Until all
 * members support strict checks, the value is read before the transaction instead. That leaves a gap: a value that
 * stops being a document between the read and the commit is not noticed.
 *
 * @module
 */
import { runSteps } from "../../../storage/env/mod.ts";
import type { Exchange } from "../../middleware/exchange.ts";
import {
  canTestNumber,
  type Check,
  checkedDocument,
  documentForm,
  filterOf,
  holdsWithoutFields,
  plainNumberOf,
  ShardError,
  type StoredValue,
  type ValueCheck,
} from "../../node/mod.ts";
import { RequestError } from "../../wire/errors.ts";
import { keyText } from "../../wire/keys.ts";
import { versionNever } from "../../wire/times.ts";
import { excerpt, warningCountMax } from "../../wire/warnings.ts";
import type { EnqueuingTransaction } from "../queues/queue_enqueue.ts";

const readCountAtOnce = 16;
const explainedCountMax = 4 * warningCountMax;
const briefMsMax = 500;

/** Returns a transaction whose conditions fail for values that they cannot read. @throws {ShardError} */
export async function withStrictChecks(
  exchange: Exchange,
  given: EnqueuingTransaction,
): Promise<EnqueuingTransaction> {
  if (!given.checks.some(needsStrictness)) return given;
  // This node evaluates a transaction that never enters the log.
  const isRead = given.mutations.length === 0 && exchange.header("idempotency-key") === null;
  const checks = isRead || await tryEnabling(exchange)
    ? given.checks.map(madeStrict)
    : await checkedByReads(exchange, given.checks);
  return { ...given, checks };
}

/** Returns a rejection handler that warns of the values that failed conditions cannot read, and then calls another. */
export function explainUnreadable(
  exchange: Exchange,
  checks: readonly Check[],
  rethrow: (error: unknown) => never,
): (error: unknown) => Promise<never> {
  return (error) => {
    if (!(error instanceof RequestError) || error.code !== "check_failed") return rethrow(error);
    const failed = (error.details?.failedChecks as readonly number[])
      .flatMap((at) => checks[at] ?? []).filter(readsValue).slice(0, explainedCountMax);
    if (failed.length === 0) return rethrow(error);
    return Promise.all(failed.map((check) => unreadableValueOf(exchange, check))).then((values) => {
      for (const [at, value] of values.entries()) if (value) warn(exchange, failed[at].key, value);
      return rethrow(error);
    });
  };
}

function readsValue(check: Check): check is ValueCheck {
  return "where" in check && filterOf(check.where).needsValue;
}

function needsStrictness(check: Check): check is ValueCheck {
  return "where" in check && !check.isStrict &&
    (holdsWithoutFields(check.where) || canTestNumber(check.where));
}

function madeStrict(check: Check): Check {
  return needsStrictness(check) ? { ...check, isStrict: true } : check;
}

/** An HTTP worker learns only from `enable` that a member lacks the feature. */
async function tryEnabling({ context, deadlineMs }: Exchange): Promise<boolean> {
  const { cluster: { features }, clock } = context;
  if (!features.isAvailable("upserts")) return false;
  try {
    await features.enable("upserts", briefDeadlineMs(clock.monotonicMs(), deadlineMs));
    return true;
  } catch (error) {
    if (error instanceof ShardError) return false;
    throw error;
  }
}

/** Returns the deadline of a step that the request can do without. */
function briefDeadlineMs(nowMs: number, requestDeadlineMs: number): number {
  return nowMs + Math.min(briefMsMax, (requestDeadlineMs - nowMs) / 2);
}

async function checkedByReads(exchange: Exchange, checks: readonly Check[]): Promise<Check[]> {
  const { context: { database, clock }, caller, deadlineMs } = exchange;
  const examine = async (check: Check): Promise<Check> => {
    // The transaction itself reports a missing permission.
    if (!needsStrictness(check) || !caller.rights.has("read", check.key)) return check;
    const { key, where } = check;
    const { value } = await database.get(key, { deadlineMs });
    if (value === undefined) return check;
    if (await runSteps(checkedDocument(where, value), clock) === undefined) {
      warn(exchange, key, value);
      // It is still proposed, because a retry must get the result of its first attempt.
      return { key, version: versionNever };
    }
    // No older check can test a number, so the transaction is refused as `upgrading`.
    return isPlainNumber(value) ? madeStrict(check) : check;
  };
  const examined: Check[] = [];
  for (let at = 0; at < checks.length; at += readCountAtOnce) {
    if (at > 0) await clock.yield();
    examined.push(...await Promise.all(checks.slice(at, at + readCountAtOnce).map(examine)));
  }
  return examined;
}

/** Returns the value of a check if its conditions cannot read it. */
async function unreadableValueOf(
  exchange: Exchange,
  { key, where }: ValueCheck,
): Promise<StoredValue | undefined> {
  const { database, clock } = exchange.context;
  const deadlineMs = briefDeadlineMs(clock.monotonicMs(), exchange.deadlineMs);
  try {
    const { value } = await database.get(key, { deadlineMs });
    if (value === undefined) return undefined;
    const document = await runSteps(checkedDocument(where, value), clock);
    return document === undefined ? value : undefined;
  } catch {
    // A failed read only loses the warning.
    return undefined;
  }
}

function isPlainNumber({ bytes, contentType }: StoredValue): boolean {
  return plainNumberOf(bytes, documentForm(contentType)) !== undefined;
}

function warn(exchange: Exchange, key: string, value: StoredValue): void {
  const form = documentForm(value.contentType);
  const reason = isPlainNumber(value)
    ? "is a plain number, which has no fields; test the whole value, as in .>=1 or value>=1"
    : form === "text" || form === "bytes"
    ? `is ${excerpt(value.contentType)}; store it as application/json (ankylo put -t json)`
    : "is not a valid JSON object, so it has no fields";
  const shown = excerpt(keyText(key) ?? key);
  exchange.warn("not_a_document", `the condition failed because the value of ${shown} ${reason}`);
}
