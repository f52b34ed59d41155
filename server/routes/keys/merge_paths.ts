/**
 * Warns of names in a merge patch that were probably meant as paths.
 *
 * `address.city` and `sizes.1` are paths in conditions and arithmetic, but RFC 7396 has only names.
 * `client/documents/merge_paths.ts` has the same rules, because HTTP workers may lack the permission to read the client.
 *
 * @module
 */
import { isRecord, tryParseJson } from "../../../storage/env/mod.ts";
import type { Exchange } from "../../middleware/exchange.ts";
import { type Patch, utf8Text } from "../../node/mod.ts";
import { keyText } from "../../wire/keys.ts";
import { excerpt, warningCountMax } from "../../wire/warnings.ts";

const pathPattern = /^([\p{L}_$][\p{L}\p{N}_$-]*)(?:\.[\p{L}\p{N}_$-]+|\[\d*\])+$/u;
const positionPattern = /^(?:-?\d+|[-$])(?:\.|$)/;
/** In compact JSON: a name with a dot or a bracket, or one that is a position. */
const suspectPattern = /[{,]"(?:[^".[]*[.[][^"]*|-?\d+|[-$])":/;
/** Parsing a larger value would delay other requests. */
const parsedSizeBytesMax = 1_048_576;

/** Returns false if a patch cannot cause a warning, whatever the stored value is. */
export function mayHavePaths({ patch }: Patch): boolean {
  return patch.length <= parsedSizeBytesMax && suspectPattern.test(utf8Text(patch) ?? "");
}

/** Examines a merge that has committed. @param before The value that it was applied to. */
export function warnOfPaths(
  exchange: Exchange,
  { key, patch }: Patch,
  before: Uint8Array | undefined,
): void {
  const subject = `the merge into ${excerpt(keyText(key) ?? key)}`;
  const mistakes = mistakesOf(parsed(patch), before && parsed(before));
  for (const { kind, name } of mistakes.take(warningCountMax)) {
    if (kind === "path") {
      exchange.warn(
        "merge_dotted_name",
        `${subject} has read "${excerpt(name)}" as one name, not as a path; nest objects, as in ` +
          '{"address":{"city":"Graz"}}, or use a JSON Patch for an element of an array',
      );
    } else {
      exchange.warn(
        "merge_replaces_array",
        `${subject} has replaced the whole array "${excerpt(name)}" with an object; to change ` +
          "one element, use a JSON Patch. The key's history has the old value",
      );
    }
  }
}

function* mistakesOf(
  patch: unknown,
  target: unknown,
): Generator<{ readonly kind: "path" | "position"; readonly name: string }> {
  if (!isRecord(patch)) return;
  const members = new Map(isRecord(target) ? Object.entries(target) : []);
  // Then the object is probably a map of host names or file names.
  const hasDottedNames = members.keys().some((name) => name.includes("."));
  for (const [name, change] of Object.entries(patch)) {
    const stored = members.get(name);
    const [head] = name.split(/[.[]/, 1);
    const isRemoval = change === null && stored !== undefined;
    const isPath = head !== name && members.get(head) instanceof Object
      ? !isRemoval
      : !hasDottedNames && pathPattern.test(name);
    if (isPath) yield { kind: "path", name };
    if (!Array.isArray(stored)) yield* mistakesOf(change, stored);
    else if (isRecord(change) && Object.keys(change).some((one) => positionPattern.test(one))) {
      yield { kind: "position", name };
    }
  }
}

function parsed(bytes: Uint8Array): unknown {
  return bytes.length > parsedSizeBytesMax ? undefined : tryParseJson(utf8Text(bytes) ?? "");
}
