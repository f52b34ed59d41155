// @ts-check
/**
 * Converts Deno KV keys between their stored bytes and text such as `["user", 1]`.
 * It is JavaScript because browsers load it too, as part of the dashboard.
 *
 * | Part       | Text                            | Bytes                                                      |
 * | ---------- | ------------------------------- | ---------------------------------------------------------- |
 * | Uint8Array | `Uint8Array([1, 2])`            | 01, the bytes with 00 escaped as 00 ff, 00                 |
 * | string     | `"user"`, on input also `'user'` | 02, UTF-8 escaped likewise, 00                             |
 * | bigint     | `1n`                            | 14 ± length (beyond 8: 0b or 1d, length), the magnitude    |
 * | number     | `1.5`, `-0`, `NaN`, `-Infinity` | 21, a big-endian double with its sign bit flipped          |
 * | boolean    | `false`, `true`                 | 26, 27                                                     |
 *
 * Negative numbers have all bits inverted. A key is the concatenation of its parts, so a shorter tuple is a prefix.
 *
 * @module
 */
const encoder = new TextEncoder();
const decoder = new TextDecoder("utf-8", { ignoreBOM: true });
const partPattern =
  /\s*("(?:[^"\\]|\\.)*"|'(?:[^'\\]|\\.)*'|(?:new )?Uint8Array\(\[[\d\s,]*\]\)|[-+.\w]+)\s*(?:,|$)/sy;
const invisible = /[\p{Cc}\u2028\u2029\u202a-\u202e\u2066-\u2069\ufeff]/gu;

/**
 * Returns a key as text that `parseTuple` reads back, or undefined if it is not a Deno KV key.
 *
 * A key that is also printable text, such as `&` for `[false]`, counts as text.
 *
 * @param {Uint8Array} key
 * @returns {string | undefined}
 */
export function formatTuple(key) {
  const parts = tupleParts(key);
  if (parts === undefined || !/[\p{Cc}\ufffd]/u.test(decoder.decode(key))) return undefined;
  return `[${parts.map(({ text }) => text).join(", ")}]`;
}

/**
 * Returns the text and the end offset of each part, or undefined unless the whole key is a canonical tuple.
 *
 * @param {Uint8Array} key
 * @returns {{ text: string, end: number }[] | undefined}
 */
export function tupleParts(key) {
  const parts = [];
  for (let start = 0; start < key.length;) {
    const part = decodePart(key, start);
    if (part === undefined) return undefined;
    // Re-encoding rejects truncated parts, invalid UTF-8 and padded integers.
    if (encodePart(part.text)?.join() !== key.subarray(start, part.end).join()) return undefined;
    parts.push(part);
    start = part.end;
  }
  return parts;
}

/**
 * Returns the key for a tuple, or undefined if the text is not one. `[]` is the empty prefix.
 *
 * @param {string} text
 * @returns {Uint8Array | undefined}
 */
export function parseTuple(text) {
  const inner = /^\[(.*)\]$/s.exec(text.trim())?.[1].trim();
  if (inner === undefined) return undefined;
  const parts = [];
  for (partPattern.lastIndex = 0; partPattern.lastIndex < inner.length;) {
    const bytes = encodePart(partPattern.exec(inner)?.[1] ?? "");
    if (bytes === undefined) return undefined;
    parts.push(bytes);
  }
  return Uint8Array.from(parts.flat());
}

/**
 * Returns the database prefix and the parts of a Deno KV key, or undefined for any other key.
 *
 * @param {string} bytes
 * @returns {{ database: string, parts: { text: string, end: number }[] } | undefined}
 */
export function tupleOf(bytes) {
  const database = databaseOf(bytes);
  const array = toArray(bytes.slice(database.length));
  if (formatTuple(array) === undefined) return undefined;
  const parts = (tupleParts(array) ?? []).map(({ text, end }) => ({
    text,
    end: database.length + end,
  }));
  return { database, parts };
}

/** Returns the prefix of a named Deno KV database, or else the empty string. @param {string} key */
export const databaseOf = (key) => /^db\/[\w.-]{1,64}\//.exec(key)?.[0] ?? "";

/** @param {string} bytes One character per byte. */
export function toArray(bytes) {
  const array = new Uint8Array(bytes.length);
  for (let at = 0; at < bytes.length; at++) array[at] = bytes.charCodeAt(at);
  return array;
}

/** @param {Uint8Array} key @param {number} start */
function decodePart(key, start) {
  const tag = key[start];
  let at = start + 1;
  if (tag === 0x26 || tag === 0x27) return { text: String(tag === 0x27), end: at };
  if (tag === 0x01 || tag === 0x02) {
    const bytes = [];
    for (
      ;
      at < key.length && (key[at] !== 0 || key[at + 1] === 0xff);
      at += key[at] === 0 ? 2 : 1
    ) {
      bytes.push(key[at]);
    }
    const text = tag === 0x01 ? `Uint8Array([${bytes.join(", ")}])` : stringText(bytes);
    return { text, end: at + 1 };
  }
  if (tag === 0x21 && at + 8 <= key.length) {
    const isNegative = key[at] < 0x80;
    const bytes = Uint8Array.from(flipDouble([...key.subarray(at, at + 8)], isNegative));
    const magnitude = Math.abs(new DataView(bytes.buffer).getFloat64(0));
    return { text: `${isNegative ? "-" : ""}${magnitude}`, end: at + 8 };
  }
  if (tag < 0x0b || tag > 0x1d) return undefined;
  const mask = tag < 0x14 ? 0xff : 0;
  const length = tag === 0x0b || tag === 0x1d ? key[at++] ^ mask : Math.abs(tag - 0x14);
  const magnitude = key.subarray(at, at + length)
    .reduce((sum, byte) => sum << 8n | BigInt(byte ^ mask), 0n);
  return { text: `${mask === 0 ? "" : "-"}${magnitude}n`, end: at + length };
}

/** @param {number[]} bytes */
function stringText(bytes) {
  return JSON.stringify(decoder.decode(Uint8Array.from(bytes)))
    .replace(invisible, (found) => `\\u${found.charCodeAt(0).toString(16).padStart(4, "0")}`);
}

/** @param {string} text */
function encodePart(text) {
  if (text === "false" || text === "true") return [text === "true" ? 0x27 : 0x26];
  if (/^["']/.test(text)) return encodeString(text);
  if (/^-?\d+n$/.test(text)) return encodeBigint(BigInt(text.slice(0, -1)));
  if (/^-?(NaN|Infinity|\d+(\.\d+)?([eE][-+]?\d+)?)$/.test(text)) return encodeNumber(text);
  if (!text.endsWith("])")) return undefined;
  const bytes = text.slice(text.indexOf("[")).match(/\d+/g)?.map(Number) ?? [];
  return bytes.every((byte) => byte <= 0xff) ? terminated(0x01, bytes) : undefined;
}

/** @param {string} text */
function encodeString(text) {
  const escaped = text.slice(1, -1)
    .replace(/\\.|"/gs, (found) => found === '"' ? '\\"' : found === "\\'" ? "'" : found);
  try {
    const value = JSON.parse(`"${escaped}"`);
    return value.isWellFormed() ? terminated(0x02, [...encoder.encode(value)]) : undefined;
  } catch {
    return undefined;
  }
}

/** @param {number} tag @param {number[]} bytes */
function terminated(tag, bytes) {
  return [tag, ...bytes.flatMap((byte) => byte === 0 ? [0, 0xff] : byte), 0];
}

/** @param {bigint} value */
function encodeBigint(value) {
  const [sign, mask] = value < 0n ? [-1, 0xff] : [1, 0];
  const bytes = [];
  for (let rest = value * BigInt(sign); rest > 0n; rest >>= 8n) {
    if (bytes.unshift(Number(rest & 0xffn) ^ mask) > 0xff) return undefined;
  }
  return bytes.length <= 8
    ? [0x14 + sign * bytes.length, ...bytes]
    : [0x14 + sign * 9, bytes.length ^ mask, ...bytes];
}

/** @param {string} text */
function encodeNumber(text) {
  const value = Number(text);
  // A rounded 64-bit ID would address another key. It needs the suffix `n`.
  const isRounded = /^-?\d+$/.test(text) && String(value) !== text &&
    (!Number.isFinite(value) || BigInt(value) !== BigInt(text));
  if (isRounded) return undefined;
  const isNegative = text.startsWith("-");
  const view = new DataView(new ArrayBuffer(8));
  if (Number.isNaN(value)) view.setUint16(0, isNegative ? 0xfff8 : 0x7ff8);
  else view.setFloat64(0, value);
  return [0x21, ...flipDouble([...new Uint8Array(view.buffer)], isNegative)];
}

/** @param {number[]} bytes @param {boolean} isNegative */
function flipDouble(bytes, isNegative) {
  return bytes.map((byte, at) => byte ^ (isNegative ? 0xff : at === 0 ? 0x80 : 0));
}
