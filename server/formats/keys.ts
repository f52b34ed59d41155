/**
 * Keys between the wire and the database, which knows them as latin1 strings: one character a byte.
 *
 * In a body a key whose bytes are UTF-8 is text. Any other key is `keyBase64` in JSON and raw bytes in
 * MessagePack.
 *
 * @module
 */
import { bytesOfText, utf8Text } from "../node/values.ts";
import { latin1Bytes, latin1Decode } from "../../storage/env/mod.ts";
import { RequestError } from "./errors.ts";
import { base64, type Field, unreadable, type ValuesOf } from "./fields.ts";
import { keySizeBytesMax } from "./limits.ts";

const ascii = /^[^\u0080-\uffff]*$/;

/** Returns a key as text; `undefined` if its bytes are not UTF-8. */
export function keyText(key: string): string | undefined {
  return ascii.test(key) ? key : utf8Text(latin1Bytes(key));
}

/** Returns the field that names a key in a JSON body. */
export function keyDetails(key: string): { key: string } | { keyBase64: string } {
  const text = keyText(key);
  return text === undefined ? { keyBase64: latin1Bytes(key).toBase64() } : { key: text };
}

/** Returns a key for a MessagePack response. Schemas describe JSON, so raw bytes stand where they have a string. */
export function packedKey(key: string): string {
  return (keyText(key) ?? latin1Bytes(key)) as string;
}

/** Returns a key as it stands in a sentence. */
export function keyShown(key: string): string {
  const named = keyDetails(key);
  return "key" in named ? JSON.stringify(named.key) : `base64:${named.keyBase64}`;
}

/** Returns the field that names a prefix in a JSON body. */
export function prefixDetails(prefix: string): { prefix: string } | { prefixBase64: string } {
  const text = keyText(prefix);
  return text === undefined ? { prefixBase64: latin1Bytes(prefix).toBase64() } : { prefix: text };
}

/** Returns the key. @throws {RequestError} if it is empty or too long. */
export function checkKey(key: string): string {
  if (key.length === 0) throw new RequestError("invalid_request", "Cannot use an empty key");
  if (key.length <= keySizeBytesMax) return key;
  throw new RequestError(
    "key_too_large",
    `Cannot use a key of ${key.length} bytes: the limit is ${keySizeBytesMax}`,
    { limit: keySizeBytesMax },
  );
}

/** Bytes given as text or, in MessagePack, as they are. */
export const plainBytes: Field<string> = {
  rule: "text",
  schema: { type: "string" },
  parse: (given) => {
    if (given instanceof Uint8Array) return latin1Decode(given, 0, given.length);
    return typeof given === "string" && given.isWellFormed() ? bytesOfText(given) : undefined;
  },
};

/** Bytes given as base64. */
export const encodedBytes: Field<string> = {
  ...base64,
  parse: (given) => {
    const bytes = base64.parse(given);
    return bytes && latin1Decode(bytes, 0, bytes.length);
  },
};

/** Fields that name a key: one of the two. */
export const keyFields = { key: plainBytes, keyBase64: encodedBytes };

/**
 * Returns the key that an object names.
 *
 * @param where Path of the object.
 * @throws {RequestError} `invalid_request`, `key_too_large`.
 */
export function readKey(
  { key, keyBase64 }: ValuesOf<typeof keyFields>,
  where: string,
): string {
  if (key !== undefined && keyBase64 !== undefined) {
    throw unreadable({ field: `${where}.key` }, "it cannot be combined with keyBase64");
  }
  const given = key ?? keyBase64;
  if (given === undefined) throw unreadable({ field: `${where}.key` }, "it is missing");
  return checkKey(given);
}
