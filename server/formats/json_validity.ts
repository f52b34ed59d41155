/**
 * Tells whether a body is JSON in UTF-8, at any depth and without building the value.
 *
 * @module
 */
import type { Steps } from "../../storage/env/mod.ts";
import { documentForm, JsonScanner, scanJson, textStart } from "../node/values.ts";

/** A text of this size is scanned at once. A larger one is scanned in steps of this size. */
export const jsonStepSizeBytes = 262_144;

/** Returns whether a short text is valid. */
export function isValidJson(bytes: Uint8Array): boolean {
  return scanJson(bytes, Infinity) !== "invalid";
}

/** Returns whether a text of any size is valid. */
export function* isValidJsonInSteps(bytes: Uint8Array): Steps<boolean> {
  if (bytes.length <= jsonStepSizeBytes) return isValidJson(bytes);
  const scanner = new JsonScanner();
  for (let at = textStart(bytes); at < bytes.length;) {
    at = scanner.scan(bytes, at, Math.min(at + jsonStepSizeBytes, bytes.length));
    if (at < 0) return false;
    yield;
  }
  return scanner.isComplete;
}

/** Returns the first byte of the value in a JSON text. */
export function firstJsonByteOf(bytes: Uint8Array): number | undefined {
  return bytes.subarray(textStart(bytes)).find((byte) => byte > 0x20);
}

/** Returns whether a media type declares JSON. */
export function isJsonType(contentType: string): boolean {
  const form = documentForm(contentType);
  return form === "json" || form === "+json";
}
