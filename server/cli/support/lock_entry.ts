/**
 * Recognizes the key of a held lock, which commands that copy keys treat specially.
 *
 * A lock is an ordinary key under any prefix, so only its contents identify it: it has a TTL, and the text
 * `held` or `held by NAME`.
 *
 * @module
 */
import { Buffer } from "node:buffer";

/** Where the client and the CLI keep locks, unless they are given another prefix. */
export const lockPrefixDefault = "lock/";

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
  return entry.expiresAt !== undefined && isLockValue(entry);
}

/** Tells whether a value is that of a lock, whatever its TTL. It decodes only the values that might be. */
export function isLockValue(
  { valueBase64, contentType }: { readonly valueBase64: string; readonly contentType: string },
): boolean {
  return valueBase64.startsWith(base64Start) && contentType.startsWith("text/plain") &&
    lockText.test(Buffer.from(valueBase64, "base64").toString("latin1"));
}

/** Tells whether an entry of a response, in which text is a string, is a held lock. */
export function isLockResult(
  { value, contentType = "", expiresAt }: {
    readonly value?: unknown;
    readonly contentType?: string;
    readonly expiresAt?: string | null;
  },
): boolean {
  return typeof expiresAt === "string" && contentType.startsWith("text/plain") &&
    typeof value === "string" && lockText.test(value);
}

/** Tells whether a line of a list is a held lock. It parses only the lines that might be. */
export function isLockLine(line: string): boolean {
  return line.includes('"value":"held') && isLockResult(JSON.parse(line));
}
