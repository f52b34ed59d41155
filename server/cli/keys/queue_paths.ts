/**
 * The API paths of queues.
 *
 * @module
 */
import { keyBytes, percentEncode } from "../support/key_argument.ts";
import type { Segment } from "../support/api_paths.ts";

/** Slashes are escaped, so that adding to the queue `a/take` does not take from `a`. */
export function queueSegment(...names: string[]): Segment {
  return names.map((name) => percentEncode(keyBytes(name, false)).replaceAll("/", "%2F")).join(
    "/",
  ) as Segment;
}

/** Returns the path of a queue, or of one of its items. */
export function pathOf(
  ...names: [queue: string] | [queue: string, id: string]
): `/v1/queue/${Segment}` {
  return `/v1/queue/${queueSegment(...names)}`;
}

/** The server reads `mail/` as `mail`, except in the key of an item. */
export function bareName(queue: string): string {
  return queue.replace(/\/$/, "");
}

/** Returns a path below `/v1/queues/`. */
export function actionPathOf<Action extends string>(
  queue: string,
  action: Action,
): `/v1/queues/${Segment}/${Action}` {
  return `/v1/queues/${queueSegment(queue)}/${action}`;
}
