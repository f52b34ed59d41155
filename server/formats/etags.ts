/**
 * Conditional headers (RFC 9110, section 13): lists of entity tags, which here are versionstamps.
 *
 * @module
 */
import type { Condition } from "../node/mod.ts";
import { RequestError } from "./errors.ts";
import { unreadable } from "./fields.ts";
import { parseConditionVersion, versionNever } from "./times.ts";

/** Headers with entity tags. Weak tags match in `If-None-Match` only. */
export type ConditionalHeader = "If-Match" | "If-None-Match";

const tagCountMax = 100;
const tagPattern = /^(W\/)?"([\x21\x23-\x7e\x80-\xff]*)"$/;
/** A versionstamp copied from a JSON response, or one whose quotes a shell has removed. */
const unquotedPattern = /^(W\/)?([0-9a-f]{20})$/;

/**
 * Returns the versions that a header names; `*` for any version. A tag that is no versionstamp is a
 * version that no commit has.
 *
 * @throws {RequestError} `invalid_request` if it is not a list of entity tags.
 */
export function parseEntityTags(header: ConditionalHeader, text: string): "*" | readonly number[] {
  if (text.trim() === "*") return "*";
  const tags = text.split(",").map((tag) => tag.trim()).filter((tag) => tag !== "");
  if (tags.length === 0 || tags.length > tagCountMax) {
    throw unreadable({ header }, `it must have 1 to ${tagCountMax} entity tags`);
  }
  return tags.map((tag) => {
    const match = tagPattern.exec(tag) ?? unquotedPattern.exec(tag);
    if (match === null) {
      throw unreadable({ header }, "it must be * or a list of ETags or versionstamps");
    }
    const isIgnored = match[1] !== undefined && header === "If-Match";
    return isIgnored ? versionNever : parseConditionVersion(match[2]) ?? versionNever;
  });
}

/**
 * Tells whether a header names the newest version of a key.
 *
 * @param version `undefined` if the key has no value: nothing matches then.
 */
export function matchesVersion(
  header: ConditionalHeader,
  text: string,
  version: number | undefined,
): boolean {
  const tags = parseEntityTags(header, text);
  return version !== undefined && (tags === "*" || tags.includes(version));
}

/**
 * Returns the condition that the headers of a write state, of which one is there.
 *
 * @throws {RequestError} `invalid_request` if they cannot be read or contradict each other.
 */
export function writeCondition(ifMatch: string | null, ifNoneMatch: string | null): Condition {
  if (ifMatch !== null && ifNoneMatch !== null) {
    throw new RequestError("invalid_request", "Cannot take If-Match and If-None-Match together");
  }
  if (ifMatch !== null) {
    const tags = parseEntityTags("If-Match", ifMatch);
    return tags === "*" ? { kind: "exists" } : { kind: "version", versions: tags };
  }
  if (ifNoneMatch?.trim() === "*") return { kind: "absent" };
  throw unreadable({ header: "If-None-Match" }, "it must be * on a write");
}
