/**
 * Recognizes a running last attempt as releases up to 0.2.0 stored it: among the dead, without tries, and due when its
 * lease ends. Its worker can still extend, release or acknowledge it. It becomes an ordinary dead job once it is due.
 *
 * @module
 */
import { deadFolder, isDeadQueue, type ItemName } from "../../queues/formats/queue_item.ts";

/** Returns whether an item is such an attempt, and its lease still runs. */
export function isOnLastAttempt(prefix: string, { due, tryCount }: ItemName, now: number): boolean {
  return isDeadQueue(prefix) && tryCount === 0 && due > now;
}

/** Returns the prefix of the queue from which a leased item was taken. */
export function queueOfLeased(key: string): string {
  const folder = key.slice(0, key.lastIndexOf("/") + 1);
  return isDeadQueue(folder) && key.endsWith("-00") ? folder.slice(0, -deadFolder.length) : folder;
}
