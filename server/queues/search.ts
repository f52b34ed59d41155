/**
 * Finds the queues among the keys. Nothing registers a queue: it is any prefix with a job. A copy does not count.
 *
 * The search reads a bounded number of pages and leaps over items. Where a page does not exhaust a prefix, it splits
 * the rest by the next byte. The parts share the priority of their prefix, so millions of similar keys cannot hide a
 * queue with a different name.
 *
 * @module
 */
import { Slices } from "../../storage/env/mod.ts";
import { type KeyRange, prefixRange, type ScanResult, type StoredEntry } from "../node/mod.ts";
import { deadFolder, itemRoleOf } from "./formats/queue_item.ts";
import type { QueueStore } from "./store.ts";

/** The keys under a prefix, from `start` on. */
interface Part {
  readonly prefix: string;
  readonly start: string;
  readonly priority: number;
}

const pageKeyCount = 128;
const pageCountMax = 400;

/** Returns the prefixes of the queues and whether every key was considered. @param cut Returns the readable parts of a range. */
export async function findQueues(
  store: QueueStore,
  within: string,
  cut: (range: KeyRange) => readonly KeyRange[] = (range) => [range],
): Promise<{ readonly prefixes: Set<string>; readonly isComplete: boolean }> {
  const { deadlineMs, clock } = store;
  const slices = new Slices(clock);
  // The statistics need the rest of the time.
  const endMs = (clock.monotonicMs() + deadlineMs) / 2;
  const prefixes = new Set<string>();
  const parts: Part[] = [{ prefix: within, start: within, priority: 1 }];
  let pageCount = 0;
  for (let part = parts.pop(); part !== undefined; part = parts.pop()) {
    const { end } = prefixRange(part.prefix);
    const large: Omit<Part, "priority">[] = [];
    let start: string | undefined = part.start;
    while (start !== undefined && (end === undefined || start < end)) {
      if (pageCount++ >= pageCountMax || clock.monotonicMs() > endMs) {
        return { prefixes, isComplete: false };
      }
      const { entries, hasMore } = await readPage(store, cut({ start, end }));
      const folders = entries.map(folderOfItem);
      for (const folder of folders) if (folder !== undefined) prefixes.add(queueOf(folder));
      if (!hasMore) break;
      const [last, folder] = [entries[entries.length - 1].key, folders.at(-1)];
      if (folder !== undefined) start = `${folder}1`;
      else {
        const prefix = last.slice(0, part.prefix.length + 1);
        large.push({ prefix, start: `${last}\0` });
        start = prefixRange(prefix).end;
      }
      await slices.next();
    }
    const priority = part.priority / large.length;
    parts.push(...large.map((one) => ({ ...one, priority })));
    parts.sort((left, right) => left.priority - right.priority);
  }
  return { prefixes, isComplete: true };
}

/** Returns the queue to which a dead-letter queue belongs; any other prefix as it is. */
export function queueOf(prefix: string): string {
  const isDead = prefix.endsWith(`/${deadFolder}`) && prefix.length > deadFolder.length + 1;
  return isDead ? prefix.slice(0, -deadFolder.length) : prefix;
}

/** Reads ranges in order, until one fills a page. */
async function readPage(
  { database, deadlineMs, usage }: QueueStore,
  ranges: readonly KeyRange[],
): Promise<Pick<ScanResult, "entries" | "hasMore">> {
  const options = { deadlineMs, limit: pageKeyCount, keysOnly: true, withOwners: true };
  const entries: StoredEntry[] = [];
  for (const range of ranges) {
    const page = await database.scan(range, options);
    entries.push(...page.entries);
    usage?.scanned(page.entries.length);
    if (page.hasMore) return { entries, hasMore: true };
  }
  return { entries, hasMore: false };
}

function folderOfItem(entry: StoredEntry): string | undefined {
  const { key } = entry;
  const length = key.lastIndexOf("/") + 1;
  return length > 1 && key[length] === "0" && itemRoleOf(entry) === "job"
    ? key.slice(0, length)
    : undefined;
}
