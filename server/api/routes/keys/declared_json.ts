/**
 * Refuses a value that has a JSON media type but is not JSON, because queries and unique indexes could not read it.
 *
 * Earlier releases stored such values. A request with `Prefer: verbatim`, as of a restore, may write them again.
 *
 * @module
 */
import { runSteps, StepMeter, type Steps } from "../../../../storage/env/mod.ts";
import { prefersVerbatim } from "../../../requests/access/old_values.ts";
import type { Exchange } from "../../../requests/exchange/exchange.ts";
import { type NewValue, newValueOf, traitsOf } from "../../../node/mod.ts";
import { RequestError } from "../../../formats/errors.ts";
import {
  isJsonType,
  isValidJson,
  isValidJsonInSteps,
  jsonStepSizeBytes,
} from "../../../formats/json_validity.ts";
import { isEnqueue } from "../queues/queue_enqueue.ts";

/** The fields that state a value, in an item that was parsed without an error. */
interface GivenValue {
  readonly value?: unknown;
  readonly valueBase64?: unknown;
  readonly contentType?: string | null;
}

/**
 * Checks the body of a request. Returns undefined unless it is large enough to need time slices.
 *
 * @throws {RequestError} `invalid_json`.
 */
export function checkDeclaredJson(
  exchange: Exchange,
  { bytes, contentType }: NewValue,
): Promise<void> | undefined {
  if (!isJsonType(contentType)) return undefined;
  const check = (isValid: boolean): undefined => {
    if (!isValid && !prefersVerbatim(exchange)) throw invalidJson();
  };
  return bytes.length > jsonStepSizeBytes
    ? Promise.resolve(runSteps(isValidJsonInSteps(bytes), exchange.context.clock)).then(check)
    : check(isValidJson(bytes));
}

/**
 * Checks the values that a transaction or a batch gives as bytes. All others were parsed with the request.
 *
 * @param items.name The field that has the items.
 * @param items.parsed For each given item its operation, or an error.
 * @returns The errors, by the positions of their items.
 */
export function* findInvalidJson(
  exchange: Exchange,
  { name, given, parsed }: {
    readonly name: string;
    readonly given: readonly unknown[];
    readonly parsed: readonly (Error | { readonly op: string; readonly key: string })[];
  },
): Steps<[at: number, error: RequestError][]> {
  const errors: [number, RequestError][] = [];
  let meter: StepMeter | undefined;
  for (let at = 0; at < parsed.length; at++) {
    const operation = parsed[at];
    if (operation instanceof Error) continue;
    const { value, valueBase64, contentType } = given[at] as GivenValue;
    const isBytes = typeof valueBase64 === "string" || value instanceof Uint8Array;
    if (!isBytes || !contentType || !isJsonType(contentType)) continue;
    if (!isEnqueue(operation) && traitsOf(operation)?.writes !== "value") continue;
    const bytes = newValueOf(operation)?.bytes;
    if (bytes === undefined) continue;
    if (!(yield* isValidJsonInSteps(bytes)) && !prefersVerbatim(exchange)) {
      errors.push([at, invalidJson(`${name}[${at}].value`)]);
    }
    if ((meter ??= new StepMeter()).isDue(bytes.length)) yield;
  }
  return errors;
}

function invalidJson(field?: string): RequestError {
  const message = `Cannot store ${field ?? "the body"}: it is declared as JSON but is not valid ` +
    "JSON in UTF-8; serialize it with a JSON library, or give it another content type";
  return new RequestError("invalid_json", message, field === undefined ? undefined : { field });
}
