/**
 * Tells the client that a condition has failed because it cannot read the value.
 *
 * @module
 */
import { runSteps } from "../../../../storage/env/mod.ts";
import type { AdviceBudget, Exchange } from "../../../requests/exchange/exchange.ts";
import {
  type Check,
  checkedDocument,
  documentForm,
  filterOf,
  plainNumberOf,
  type StoredValue,
  type ValueCheck,
} from "../../../node/mod.ts";
import { RequestError } from "../../../formats/errors.ts";
import { keyText } from "../../../formats/keys.ts";
import { excerpt, warningCountMax } from "../../../formats/warnings.ts";

const explainedCountMax = 4 * warningCountMax;

/** Returns a rejection handler that has the advice step name the values that failed conditions cannot read, and then calls another. */
export function explainUnreadable(
  exchange: Exchange,
  checks: readonly Check[],
  rethrow: (error: unknown) => never,
): (error: unknown) => never {
  return (error) => {
    if (!(error instanceof RequestError) || error.code !== "check_failed") return rethrow(error);
    const failed = (error.details?.failedChecks as readonly number[])
      .flatMap((at) => checks[at] ?? []).filter(readsValue).slice(0, explainedCountMax);
    if (failed.length === 0) return rethrow(error);
    exchange.adviseLater(async (budget) => {
      for (const check of failed) {
        if (budget.leftBytes() <= 0) return;
        const value = await unreadableValueOf(exchange, check, budget);
        if (value !== undefined) warn(exchange, check.key, value);
      }
    });
    return rethrow(error);
  };
}

function readsValue(check: Check): check is ValueCheck {
  return "where" in check && filterOf(check.where).needsValue;
}

/** Returns the value of a check if its conditions cannot read it. */
async function unreadableValueOf(
  exchange: Exchange,
  { key, where }: ValueCheck,
  { deadlineMs, leftBytes, spend }: AdviceBudget,
): Promise<StoredValue | undefined> {
  const { database, clock } = exchange.context;
  const { value } = await database.get(key, { deadlineMs });
  if (value === undefined) return undefined;
  const fits = value.bytes.length <= leftBytes();
  spend(value.bytes.length);
  if (!fits) return undefined;
  const document = await runSteps(checkedDocument(where, value), clock);
  return document === undefined ? value : undefined;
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
