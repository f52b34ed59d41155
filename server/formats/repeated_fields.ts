/**
 * Refuses a JSON body that names a field twice. `JSON.parse` keeps only the last, which could drop a condition.
 *
 * The objects inside a `value` are the user's data, and are not examined.
 *
 * @module
 */
import { latin1Decode, type Steps } from "../../storage/env/mod.ts";
import { unreadable } from "./fields.ts";

const [quote, backslash, colon, objectStart, objectEnd] = new TextEncoder().encode('"\\:{}');
const valueHash = hashOf(new TextEncoder().encode("value"), 0, 5);
/** More than any object of the API has, so a larger one is refused for an unknown field. */
const nameCountMax = 32;
const stepSizeBytes = 262_144;

/** @param json Valid JSON. @throws {RequestError} `invalid_request`. */
export function* refuseRepeatedFields(json: Uint8Array): Steps<void> {
  /** The hash, start and end of each name in the open objects. */
  const names: number[] = [];
  /** The length of `names` at the start of each open object. */
  const firsts: number[] = [];
  let [start, end, hash, valueDepth, stepEnd] = [0, 0, 0, 0, stepSizeBytes];
  for (let at = 0; at < json.length; at++) {
    if (at >= stepEnd) {
      stepEnd = at + stepSizeBytes;
      yield;
    }
    const byte = json[at];
    if (byte === quote) {
      start = ++at;
      while (at < json.length && json[at] !== quote) at += json[at] === backslash ? 2 : 1;
      end = at;
    } else if (byte === objectStart) {
      if (valueDepth > 0 || hash === valueHash) valueDepth++;
      else firsts.push(names.length);
    } else if (byte === objectEnd) {
      if (valueDepth > 0) valueDepth--;
      else [names.length, hash] = [firsts.pop() ?? 0, 0];
    } else if (byte === colon && valueDepth === 0) {
      hash = hashOf(json, start, end);
      const first = firsts[firsts.length - 1];
      for (let other = first; other < names.length; other += 3) {
        if (names[other] !== hash) continue;
        const field = latin1Decode(json, start, end);
        if (field !== latin1Decode(json, names[other + 1], names[other + 2])) continue;
        throw unreadable({ field: field.slice(0, 100) }, "it is given twice");
      }
      if (names.length - first < 3 * nameCountMax) names.push(hash, start, end);
    }
  }
}

function hashOf(bytes: Uint8Array, start: number, end: number): number {
  let hash = 0;
  for (let at = start; at < end; at++) hash = Math.imul(hash, 31) + bytes[at] | 0;
  return hash;
}
