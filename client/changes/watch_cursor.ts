/**
 * Positions between any two events of a watch. The server resumes only between commits, so a cursor within a commit
 * requests the whole commit again and skips the events that were already delivered.
 *
 * After the last event of a commit, the cursor is its versionstamp. Elsewhere it is `VERSIONSTAMP.cCOUNT.HASH`, or
 * `VERSIONSTAMP.iCOUNT.HASH` within the initial entries. Programs save cursors, so these forms must stay readable.
 *
 * The server's order within a commit depends on its shards and changes with a switchover, so HASH identifies the
 * delivered events in any order. If they are the first by name, it is the hash of those. Otherwise it is a checksum of
 * the commit, followed by a bitmap of its events by name. If it does not fit the commit, no event is skipped.
 *
 * @module
 */

/** A position within a commit, or within the initial entries. */
export interface WatchPosition {
  /** Version of the commit or of the initial entries. */
  readonly version: string;
  readonly isInitial: boolean;
  /** Number of events that were delivered, and the text that identifies them. */
  readonly count: number;
  readonly hash: string;
}

interface RawEvent {
  readonly type: string;
  readonly data: string;
}

/** A larger commit is delivered in the order of its names, which keeps its cursors short. */
const bitmapEventCountMax = 512;
const cursorPattern = /^([\da-f]{20})\.([ci])([1-9]\d{0,14})\.([\da-f]{16,136})$/;
/** The key, or the prefix of a drop, is the first member of an event. */
const namePattern = /^\{"\w+":"[^"\\]*(?:\\.[^"\\]*)*"/;

/** Parses a cursor. Returns undefined for any other text, including a plain versionstamp. */
export function watchPositionOf(cursor: string | undefined): WatchPosition | undefined {
  const [, version, kind, count, hash] = cursorPattern.exec(cursor ?? "") ?? [];
  return version ? { version, isInitial: kind === "i", count: Number(count), hash } : undefined;
}

/** Returns the parameters of `/v1/watch` with which the stream includes the commit of a position. */
export function watchStartOf(
  { version, isInitial }: WatchPosition,
): { readonly initial?: true; readonly at?: string; readonly from?: string } {
  if (isInitial) return { initial: true, at: version };
  const before = Math.max(0, parseInt(version.slice(0, 16), 16) - 1);
  return { from: `${before.toString(16).padStart(16, "0")}0000` };
}

/** Adds a cursor to each event of a commit, and omits the events up to `after`. */
export function withCursors<Event extends RawEvent>(
  { id, events }: { readonly id: string; readonly events: readonly Event[] },
  { isInitial, after }: { readonly isInitial: boolean; readonly after?: WatchPosition },
): (Event & { readonly cursor: string })[] {
  if (events.length < 2) return events.map((event) => ({ ...event, cursor: id }));
  const sorted = isInitial ? events : sortedByName(events);
  // The last four digits name the site, once it is linked.
  const isResumed = after?.version.slice(0, 16) === id.slice(0, 16) &&
    after.isInitial === isInitial;
  const hasBitmaps = !isInitial && events.length <= bitmapEventCountMax;
  const resumed = isResumed ? resumedOrder(after, { events, sorted }) : undefined;
  const ordered = resumed ?? (hasBitmaps ? events : sorted);
  const hashes = hasBitmaps ? unorderedHashes(ordered, sorted) : prefixHashes(ordered);
  return ordered.map((event, at) => ({
    ...event,
    cursor: at === events.length - 1 ? id : `${id}.${isInitial ? "i" : "c"}${at + 1}.${hashes[at]}`,
  })).slice(resumed && after?.count);
}

/** Returns the cursor for a progress event. A resumed stream starts before the position `from` within a commit. */
export function progressCursorOf(id: string, from: string | null | undefined): string {
  return from && id < (watchPositionOf(from)?.version ?? "") ? from : id;
}

/** Returns the events with those up to a position first; undefined if the position does not fit them. */
function resumedOrder<Event extends RawEvent>(
  { count, hash }: WatchPosition,
  { events, sorted }: Readonly<Record<"events" | "sorted", readonly Event[]>>,
): readonly Event[] | undefined {
  if (count >= events.length) return undefined;
  const hashes = prefixHashes(sorted);
  const isPrefix = hashes[count - 1] === hash;
  if (isPrefix && events.length > bitmapEventCountMax) return sorted;
  // Cursors of release 0.3.0 count in the server's order.
  if (prefixHashes(events)[count - 1] === hash) return events;
  const bitmap = hash.startsWith(checksumOf(hashes)) ? BigInt(`0x${hash.slice(8)}`) : 0n;
  const delivered = sorted.filter((_, rank) =>
    isPrefix ? rank < count : bitmap >> BigInt(rank) & 1n
  );
  return delivered.length === count ? [...new Set([...delivered, ...events])] : undefined;
}

/** Keeps the order of a key's own changes, and puts its conflict after them. */
function sortedByName<Event extends RawEvent>(events: readonly Event[]): readonly Event[] {
  return events.map((event) => ({ event, name: nameOf(event) + Number(event.type === "conflict") }))
    .sort((left, right) => left.name < right.name ? -1 : Number(left.name > right.name))
    .map(({ event }) => event);
}

function nameOf({ data }: RawEvent): string {
  return namePattern.exec(data)?.[0] ?? data;
}

/** Returns, for each event, the HASH of the set of events up to it. */
function unorderedHashes(events: readonly RawEvent[], sorted: readonly RawEvent[]): string[] {
  const hashes = prefixHashes(sorted);
  let [rankMax, bitmap] = [0, 0n];
  return events.map((event, at) => {
    const rank = sorted.indexOf(event);
    rankMax = Math.max(rankMax, rank);
    bitmap |= 1n << BigInt(rank);
    return rankMax === at ? hashes[at] : checksumOf(hashes) + bitmap.toString(16).padStart(8, "0");
  });
}

/** Returns, for each event, the hash of the types and names up to it. */
function prefixHashes(events: readonly RawEvent[]): string[] {
  let [high, low] = [0x811c9dc5, 0x9e3779b9];
  return events.map((event) => {
    const name = event.type + nameOf(event);
    for (let index = 0; index < name.length; index++) {
      high = Math.imul(high ^ name.charCodeAt(index), 0x01000193);
      low = Math.imul(low ^ name.charCodeAt(index), 0x85ebca6b);
      low ^= low >>> 15;
    }
    return hex(high) + hex(low);
  });
}

function checksumOf(hashes: readonly string[]): string {
  return hashes[hashes.length - 1].slice(8);
}

function hex(word: number): string {
  return (word >>> 0).toString(16).padStart(8, "0");
}
