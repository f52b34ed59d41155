/**
 * The API paths of queues.
 *
 * @module
 */
import { keyBytes, percentEncode } from "../support/key_argument.ts";

/** Slashes are escaped, so that adding to the queue `a/take` does not take from `a`. */
export function pathOf(...segments: string[]): string {
  const encoded = segments.map((text) =>
    percentEncode(keyBytes(text, false)).replaceAll("/", "%2F")
  );
  return `/v1/queue/${encoded.join("/")}`;
}

/** The server reads `mail/` as `mail`, except in the key of an item. */
export function bareName(queue: string): string {
  return queue.replace(/\/$/, "");
}

/** Returns a path below `/v1/queues/`. */
export function actionPathOf(queue: string, ...segments: string[]): string {
  return pathOf(queue, ...segments).replace("/queue/", "/queues/");
}
