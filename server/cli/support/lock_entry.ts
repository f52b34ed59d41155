/**
 * Recognizes the key of a held lock, which commands that copy keys treat specially.
 *
 * A lock is an ordinary key under any prefix, so only its contents identify it: it has a TTL, and the text
 * `held` or `held by NAME`.
 *
 * @module
 */

const lockText = /^held(?: by .+)?$/s;
/** `held` in base64, up to the character that depends on the next byte. */
const base64Start = "aGVsZ";

/** Tells whether an entry with a value in base64 is a held lock. */
export function isLockEntry(
  entry: {
    readonly valueBase64: string;
    readonly contentType: string;
    readonly expiresAt: number | undefined;
  },
): boolean {
  const { valueBase64, contentType, expiresAt } = entry;
  return expiresAt !== undefined && contentType.startsWith("text/plain") &&
    valueBase64.startsWith(base64Start) && lockText.test(atob(valueBase64));
}

/** Tells whether a line of a list is a held lock. It parses only the lines that might be. */
export function isLockLine(line: string): boolean {
  if (!line.includes('"value":"held')) return false;
  const { value, contentType, expiresAt } = JSON.parse(line);
  return typeof expiresAt === "string" && contentType.startsWith("text/plain") &&
    lockText.test(value);
}
