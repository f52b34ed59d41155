/**
 * Decodes the text files that people save. Notepad may add a byte order mark, and `>` in Windows PowerShell writes
 * UTF-16. Stored values never pass through here: they keep their bytes.
 *
 * @module
 */

/** The label of an encoding, as `TextDecoder` accepts it. */
export type TextFileEncoding = "utf-8" | "utf-16le" | "utf-16be";

/** Detects the encoding from the first four bytes: a byte order mark, or two ASCII characters in UTF-16. */
export function detectEncoding(bytes: Uint8Array): TextFileEncoding {
  const [first, second, third, fourth] = bytes;
  if (first === 0xff && second === 0xfe) return "utf-16le";
  if (first === 0xfe && second === 0xff) return "utf-16be";
  if (first > 0 && second === 0 && third > 0 && fourth === 0) return "utf-16le";
  if (first === 0 && second > 0 && third === 0 && fourth > 0) return "utf-16be";
  return "utf-8";
}

/**
 * Returns the text of a UTF-8 or UTF-16 file without its byte order mark. Line endings are unchanged.
 *
 * @throws {TypeError} for invalid bytes if `fatal` is set. Otherwise they become U+FFFD.
 */
export function decodeTextFile(bytes: Uint8Array, { fatal = false } = {}): string {
  return new TextDecoder(detectEncoding(bytes), { fatal }).decode(bytes);
}

/** Reads and decodes a file. @throws the error of the file system. */
export function readTextFile(path: string): string {
  return decodeTextFile(Deno.readFileSync(path));
}

/** Splits a text into trimmed lines. CR ends a line only in a text without LF. */
export function trimmedLines(text: string): string[] {
  return text.split(text.includes("\n") ? "\n" : "\r").map((line) => line.trim());
}
