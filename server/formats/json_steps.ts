/**
 * Parses a large JSON body in steps.
 *
 * A large body is an object with long arrays, such as the operations of a batch. One pass over the bytes finds the
 * commas of those arrays. `JSON.parse` then reads a few elements at a time, and finally the object around them. So it
 * still validates every byte, which a streaming parser would do several times slower.
 *
 * @module
 */
import type { Steps } from "../../storage/env/mod.ts";
import type { parseBatchJson } from "./batch_json.ts";
import type { BodySurvey } from "./body_survey.ts";
import { RequestError } from "./errors.ts";
import { parseExactJsonInSteps } from "./exact_json.ts";
import { ArrayScanner } from "./json_survey.ts";

const decoder = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true });

/**
 * Returns what `parseExactJson` would, with an error in the place of each item that the survey skips.
 *
 * @throws {RequestError} `invalid_request`, or the refusal of the survey.
 */
export function* parseJsonInSteps(
  bytes: Uint8Array,
  survey: BodySurvey,
  stepSizeBytes = 65_536,
  parseFast?: typeof parseBatchJson,
): Steps<unknown> {
  const scanner = new ArrayScanner(bytes, survey, stepSizeBytes);
  while (scanner.advance()) yield;
  if (scanner.isInsideValue) throw malformed(`at byte ${bytes.length}`, "it ends inside a value");
  const arrays: unknown[][] = [];
  /** The body, with the content of each array replaced by its number. */
  let outline = "";
  let position = 0;
  for (const cuts of scanner.arrays) {
    const items: unknown[] = [];
    for (let at = 1; at < cuts.length; at++) {
      const skipped = survey.skipped.get(cuts[at - 1] + 1);
      if (skipped !== undefined) {
        items.push(skipped.error);
        continue;
      }
      const where = `in the elements after byte ${cuts[at - 1]}`;
      const excerpt = bytes.subarray(cuts[at - 1] + 1, cuts[at]);
      const parsed = parseFast?.(excerpt, true);
      const some = (parsed ?? (yield* parse(`[${decodeBody(excerpt)}]`, where))) as unknown[];
      if (some.length === 0 && cuts.length > 2) throw malformed(where, "one is missing");
      for (const item of some) items.push(item);
      yield;
    }
    outline += decodeBody(bytes.subarray(position, cuts[0] + 1)) + (arrays.push(items) - 1);
    position = cuts[cuts.length - 1];
  }
  const body = yield* parse(
    outline + decodeBody(bytes.subarray(position)),
    "outside its complete arrays",
  );
  if (arrays.length === 0) return body;
  for (const [name, value] of Object.entries(body as object)) {
    if (Array.isArray(value)) Object.defineProperty(body, name, { value: arrays[value[0]] });
  }
  return body;
}

/** Returns the text of a body. @throws {RequestError} `invalid_request`. */
export function decodeBody(bytes: Uint8Array): string {
  try {
    return decoder.decode(bytes);
  } catch {
    throw new RequestError("invalid_request", "Cannot read the body: it is not UTF-8");
  }
}

function* parse(text: string, where: string): Steps<unknown> {
  try {
    return yield* parseExactJsonInSteps(text);
  } catch (error) {
    throw malformed(where, error instanceof Error ? error.message : String(error));
  }
}

function malformed(where: string, reason: string): RequestError {
  return new RequestError("invalid_request", `Cannot read the body as JSON: ${where}: ${reason}`);
}
