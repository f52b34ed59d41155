/**
 * Declares the charset of stored text. Without one, browsers and Python decode UTF-8 as Latin-1.
 *
 * @module
 */
import { isAscii, isUtf8 } from "node:buffer";
import { contentTypeLengthMax } from "./limits.ts";

/** Carries the stored type of a value whose `Content-Type` has gained a charset. */
export const storedTypeHeader = "ankylo-stored-type";

/** JSON is absent: it is UTF-8 by definition, and has no charset parameter. */
const textTypes =
  /^(?:text\/|application\/(?:x-|[^;]*\+)?(?:yaml|toml|xml|javascript|sql|sh)\s*(?:;|$))/i;
const declaredCharset = /;\s*charset\s*=/i;

/** Tells whether a type is the default for bytes or documents. Most values have one, and skip the patterns. */
export function isDefaultType(type: string): boolean {
  return type === "application/octet-stream" || type === "application/json";
}

/** Returns the `Content-Type` with which a value is served. */
export function servedType(storedType: string, bytes: Uint8Array): string {
  if (isDefaultType(storedType)) return storedType;
  if (!textTypes.test(storedType) || declaredCharset.test(storedType)) return storedType;
  if (isAscii(bytes) || !isUtf8(bytes)) return storedType;
  const type = `${storedType.replace(/[;\s]+$/, "")}; charset=utf-8`;
  // A client must be able to write back the type that it has read.
  return type.length <= contentTypeLengthMax ? type : storedType;
}
