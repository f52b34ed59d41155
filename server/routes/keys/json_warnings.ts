/**
 * Warns when a value has a JSON media type but is not JSON. It is stored anyway, because a write keeps every byte.
 *
 * @module
 */
import { runSteps, StepMeter, type Steps } from "../../../storage/env/mod.ts";
import type { Exchange } from "../../middleware/exchange.ts";
import { documentForm, type NewValue, newValueOf, traitsOf } from "../../node/mod.ts";
import { isValidJson, isValidJsonInSteps, jsonStepSizeBytes } from "../../wire/json_validity.ts";
import { keyText } from "../../wire/keys.ts";
import { excerpt } from "../../wire/warnings.ts";
import { isEnqueue } from "../queues/queue_enqueue.ts";

/** The fields that state a value, in an item that was parsed without an error. */
interface GivenValue {
  readonly value?: unknown;
  readonly valueBase64?: unknown;
  readonly contentType?: string;
}

/** Examines the body of a request. Returns undefined unless it is large enough to need time slices. */
export function warnOfInvalidJson(
  exchange: Exchange,
  { bytes, contentType }: NewValue,
  key?: string,
): void | Promise<void> {
  if (!isJsonType(contentType)) return;
  if (bytes.length > jsonStepSizeBytes) {
    return runSteps(examine(exchange, bytes, key), exchange.context.clock);
  }
  if (!isValidJson(bytes)) warn(exchange, key);
}

/**
 * Examines the values that a transaction or a batch gives as bytes. All others were parsed with the request.
 *
 * @param parsed For each given item its operation, or an error.
 */
export function* warnOfInvalidBytes(
  exchange: Exchange,
  given: readonly unknown[],
  parsed: readonly (Error | { readonly op: string; readonly key: string })[],
): Steps<void> {
  let meter: StepMeter | undefined;
  for (let at = 0; at < parsed.length; at++) {
    const operation = parsed[at];
    if (operation instanceof Error) continue;
    const { value, valueBase64, contentType } = given[at] as GivenValue;
    const isBytes = valueBase64 !== undefined || value instanceof Uint8Array;
    if (!isBytes || contentType === undefined || !isJsonType(contentType)) continue;
    const isJob = isEnqueue(operation);
    if (!isJob && traitsOf(operation)?.writes !== "value") continue;
    const bytes = newValueOf(operation)?.bytes;
    if (bytes === undefined) continue;
    yield* examine(exchange, bytes, isJob ? undefined : operation.key);
    if ((meter ??= new StepMeter()).isDue(bytes.length)) yield;
  }
}

export function isJsonType(contentType: string): boolean {
  const form = documentForm(contentType);
  return form === "json" || form === "+json";
}

function* examine(exchange: Exchange, bytes: Uint8Array, key: string | undefined): Steps<void> {
  if (!(yield* isValidJsonInSteps(bytes))) warn(exchange, key);
}

/** @param key Undefined for the payload of a job. */
function warn(exchange: Exchange, key: string | undefined): void {
  const [subject, effect] = key === undefined
    ? ["the job's payload", "workers receive it as bytes"]
    : [
      `the value of ${excerpt(keyText(key) ?? key)}`,
      "queries, conditions and indexes, including unique ones, cannot read it",
    ];
  exchange.warn(
    "invalid_json",
    `${subject} is declared as JSON but is not valid JSON in UTF-8, so ${effect}; ` +
      "serialize it with a JSON library, or give it another content type",
  );
}
