/**
 * The rule for a new prefix that gives access to keys, in a permission or a link: it ends at a separator, unless the
 * request asks for a partial name. Otherwise `tenant/1` would also open `tenant/10/`.
 *
 * @module
 */
import { RequestError } from "../../formats/errors.ts";
import { keyShown } from "../../formats/keys.ts";

/** A NUL byte ends a string in a Deno KV key. */
const separators: readonly string[] = ["/", ":", "\0"];

/** Tells whether a prefix ends within a name, and so matches longer names too. */
export function isPartialName(prefix: string): boolean {
  return prefix !== "" && !separators.includes(prefix[prefix.length - 1]);
}

/**
 * Checks a new prefix, which has one character per byte.
 *
 * @param options.allKeysAdvice Says how the request selects all keys.
 * @throws {RequestError} `invalid_request` with the reason `empty_prefix` or `partial_name`.
 */
export function checkNewPrefix(
  prefix: string,
  { field, isPartialAllowed, allKeysAdvice }: {
    readonly field: string;
    readonly isPartialAllowed: boolean;
    readonly allKeysAdvice: string;
  },
): void {
  if (prefix === "") {
    const message = `Cannot use an empty ${field}; for all keys, ${allKeysAdvice}`;
    throw new RequestError("invalid_request", message, { field, reason: "empty_prefix" });
  }
  if (isPartialAllowed || !isPartialName(prefix)) return;
  const message = `Cannot use the prefix ${keyShown(prefix)}: it also matches longer names, such ` +
    `as ${keyShown(`${prefix}0/`)}. End it with / or :, or ask for a partial name with ` +
    '"partial": true (--partial in the CLI)';
  throw new RequestError("invalid_request", message, { field, reason: "partial_name" });
}
