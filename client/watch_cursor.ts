/**
 * Positions between any two events of a watch. The server resumes only between commits, so a cursor within a commit
 * requests the whole commit again and skips the events that were already delivered.
 *
 * After the last event of a commit, the cursor is its versionstamp. Elsewhere it is `VERSIONSTAMP.cCOUNT.HASH`, or
 * `VERSIONSTAMP.iCOUNT.HASH` within the initial entries. Programs save cursors, so these forms must stay readable.
 *
 * The server's order within a commit depends on its shards and changes with a switchover, so the events are sorted by
 * key. If the hash of the first COUNT events differs all the same, none is skipped.
 *
 * @module
 */

/** A position within a commit, or within the initial entries. */
export interface WatchPosition {
  /** Version of the commit or of the initial entries. */
  readonly version: string;
  readonly isInitial: boolean;
  /** Number of events that were delivered, and the hash of their types and keys. */
  readonly count: number;
  readonly hash: string;
}

interface RawEvent {
  readonly type: string;
  readonly data: string;
}

const cursorPattern = /^([\da-f]{20})\.([ci])([1-9]\d{0,14})\.([\da-f]{16})$/;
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
  const sorted = numbered(isInitial ? events : sortedByName(events), { id, isInitial });
  if (after?.version !== id || after.isInitial !== isInitial) return sorted;
  // Cursors of release 0.3.0 count in the server's order.
  const matching = [sorted, numbered(events, { id, isInitial })]
    .find((ordered) => ordered[after.count - 1]?.cursor.endsWith(`.${after.hash}`));
  return matching?.slice(after.count) ?? sorted;
}

function sortedByName<Event extends RawEvent>(events: readonly Event[]): readonly Event[] {
  if (events.length < 2) return events;
  return events.map((event) => ({ event, name: nameOf(event) }))
    .sort((left, right) => left.name < right.name ? -1 : Number(left.name > right.name))
    .map(({ event }) => event);
}

function nameOf({ data }: RawEvent): string {
  return namePattern.exec(data)?.[0] ?? data;
}

function numbered<Event extends RawEvent>(
  events: readonly Event[],
  { id, isInitial }: { readonly id: string; readonly isInitial: boolean },
): (Event & { readonly cursor: string })[] {
  let [high, low] = [0x811c9dc5, 0x9e3779b9];
  return events.map((event, at) => {
    if (at === events.length - 1) return { ...event, cursor: id };
    const name = event.type + nameOf(event);
    for (let index = 0; index < name.length; index++) {
      high = Math.imul(high ^ name.charCodeAt(index), 0x01000193);
      low = Math.imul(low ^ name.charCodeAt(index), 0x85ebca6b);
      low ^= low >>> 15;
    }
    return { ...event, cursor: `${id}.${isInitial ? "i" : "c"}${at + 1}.${hex(high)}${hex(low)}` };
  });
}

/** Returns the cursor for a progress event. A resumed stream starts before the position `from` within a commit. */
export function progressCursorOf(id: string, from: string | null | undefined): string {
  return from && id < (watchPositionOf(from)?.version ?? "") ? from : id;
}

function hex(word: number): string {
  return (word >>> 0).toString(16).padStart(8, "0");
}
