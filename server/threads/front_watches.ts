/**
 * The watches of a front. Each is a member of a **feed**: a watch on the data thread (`served_watches.ts`).
 *
 * 1. A new watch has a feed of its own. So the data thread checks it, and holds its versions, as for any other.
 * 2. A feed is asked for its next batch once a member waits. The other members queue that batch.
 * 3. A batch tells all between two positions. A feed of the same keys and wishes that waits between the two is
 *    closed, and its members **join**. So all that keep up soon have one feed.
 * 4. Before a feed is asked, members with a full queue are **left behind** with a new feed at that position. It waits
 *    for them, lags and is reset like every watch.
 *
 * Invariants:
 *
 *  1. A member has been given, or has in its queue, all commits up to the position of its feed, and no other.
 *  2. A full queue takes no further batch.
 *
 * Limits: `ankylo_watches_open` and `ankylo_watch_delivered_events_total` count feeds. A shared
 * feed shows its first watch's owner, and releasing it ends all its watches. A joining watch may
 * get an early progress event. A watch left behind is reset if its feed was idle for longer than
 * the retention.
 *
 * @module
 */
import {
  type Watch,
  type WatchBatch,
  type WatchEvent,
  type WatchOptions,
  watchOptionsDefault,
  type WatchRequest,
} from "../node/mod.ts";
import { invariant } from "../../storage/env/mod.ts";
import { writeData } from "../transport/thread_channels/data_codec.ts";
import { asRead, type Port } from "../transport/thread_channels/port.ts";
import { nextCode, readReport, Recent, sizeOf, type WatchReport } from "./served_watches.ts";

/** Bounds of the queues of a front. */
export type QueueOptions = Pick<WatchOptions, "queueSizeBytesMax" | "queuesSizeBytesMax">;

interface Feed {
  readonly number: number;
  /** Equal for all feeds that tell the same. */
  readonly shape: string;
  readonly members: Set<Member>;
  position: number;
  isAsked: boolean;
}

/** The events of a batch, for all members. Without any it is a sign of progress. */
interface Piece {
  readonly events: readonly WatchEvent[];
  readonly through: number;
  readonly sizeBytes: number;
  /** Queues that hold it. */
  queuedCount: number;
}

/** The last answer of a watch: it returns a reset or nothing, or throws. */
type Ending = () => WatchBatch | undefined;

interface Home {
  /** A piece in several queues counts once. */
  queuedBytes: number;
  ask(feed: Feed): void;
  leave(member: Member): void;
}

/** Opens watches over a port. */
export class FrontWatches {
  readonly #port: Port;
  readonly #options: QueueOptions;
  readonly #byShape = new Map<string, Set<Feed>>();
  readonly #received = new Recent<number, WatchEvent>();
  readonly #home: Home = {
    queuedBytes: 0,
    ask: (feed) => void this.#ask(feed).catch((error) => this.#fail(feed, error)),
    leave: (member) => this.#leave(member),
  };
  #feedCount = 0;

  constructor(port: Port, options: QueueOptions = watchOptionsDefault) {
    this.#port = port;
    this.#options = options;
  }

  /** Bytes of the events that wait in queues. */
  get queuedBytes(): number {
    return this.#home.queuedBytes;
  }

  /** Opens a watch. Rejects as `Database.watch` throws. */
  async watch(request: WatchRequest): Promise<Watch> {
    const number = ++this.#feedCount;
    const position = await this.#open(number, request);
    const { range: { start = "", end }, within, progressMs } = request;
    const wishes = [request.withPrevious, request.withConflicts, request.isImpatient].map(Boolean);
    const shape = JSON.stringify([start, end, within, progressMs, wishes]);
    return new Member(this.#home, request, this.#add({ number, shape, position }));
  }

  #open(number: number, request: WatchRequest): Promise<number> {
    return this.#port.call("watch", [number, request], { isRead: true });
  }

  #add({ number, shape, position }: Pick<Feed, "number" | "shape" | "position">): Feed {
    const feed: Feed = { number, shape, position, members: new Set(), isAsked: false };
    this.#byShape.set(shape, (this.#byShape.get(shape) ?? new Set<Feed>()).add(feed));
    return feed;
  }

  async #ask(feed: Feed): Promise<void> {
    const port = this.#port;
    feed.isAsked = true;
    while (port.isFull && !port.isClosed) await port.drained();
    this.#leaveBehind(feed);
    const report = await port.ask(
      nextCode,
      (out) => writeData(out, feed.number),
      (answer) => readReport(answer, this.#received),
      asRead,
    );
    feed.isAsked = false;
    if (feed.members.size > 0) this.#take(feed, report);
  }

  #take(feed: Feed, { batch, through }: WatchReport): void {
    if (batch === undefined || batch.kind === "reset") return this.#end(feed, () => batch);
    const events = batch.kind === "events" ? batch.events : [];
    const after = feed.position;
    feed.position = through;
    tell(feed, events, through);
    for (const other of this.#byShape.get(feed.shape) ?? []) {
      const { isAsked, position } = other;
      if (!isAsked || position < after || position > through) continue;
      tell(other, events.filter(({ version }) => version > position), through);
      for (const member of other.members) this.#move(member, feed);
    }
  }

  /** The new feed begins before the old one goes on, so the data thread still holds its position. */
  #leaveBehind({ members, shape, position }: Feed): void {
    const { queueSizeBytesMax, queuesSizeBytesMax } = this.#options;
    const isTight = this.#home.queuedBytes >= queuesSizeBytesMax;
    let own: Feed | undefined;
    for (const member of members) {
      if (member.sizeBytes < (isTight ? 1 : queueSizeBytesMax)) continue;
      if (own === undefined) {
        const feed = own = this.#add({ number: ++this.#feedCount, shape, position });
        this.#open(feed.number, { ...member.request, from: position })
          .catch((error) => this.#fail(feed, error));
      }
      this.#move(member, own);
    }
  }

  #move(member: Member, feed: Feed): void {
    this.#leave(member);
    member.feed = feed;
    feed.members.add(member);
  }

  #leave(member: Member): void {
    const { feed } = member;
    if (!feed.members.delete(member) || feed.members.size > 0) return;
    const alike = this.#byShape.get(feed.shape);
    alike?.delete(feed);
    if (alike?.size === 0) this.#byShape.delete(feed.shape);
    this.#port.note("watch_close", feed.number);
  }

  #end(feed: Feed, ending: Ending): void {
    for (const member of feed.members) member.end(ending);
  }

  #fail(feed: Feed, error: unknown): void {
    this.#end(feed, () => {
      throw error;
    });
  }
}

function tell({ members }: Feed, events: readonly WatchEvent[], through: number): void {
  const sizeBytes = events.reduce((sum, event) => sum + sizeOf(event), 0);
  const piece = { events, through, sizeBytes, queuedCount: 0 };
  for (const member of members) member.take(piece);
}

const nothing: Ending = () => undefined;

/** A {@linkcode Watch} of a front. */
class Member implements Watch {
  readonly request: WatchRequest;
  feed: Feed;
  version: number;
  /** Bytes of its queue. */
  sizeBytes = 0;
  readonly #home: Home;
  #queue: Piece[] = [];
  #consumer: PromiseWithResolvers<WatchBatch | undefined> | undefined;
  #ending: Ending | undefined;

  constructor(home: Home, request: WatchRequest, feed: Feed) {
    this.#home = home;
    this.request = request;
    this.feed = feed;
    this.version = feed.position;
    feed.members.add(this);
  }

  next(): Promise<WatchBatch | undefined> {
    invariant(this.#consumer === undefined, "A watch is asked one thing at a time");
    if (this.#queue.length > 0) {
      const pieces = this.#takeQueue();
      this.version = pieces[pieces.length - 1].through;
      const events = pieces.length === 1 ? pieces[0].events : pieces.flatMap((one) => one.events);
      return Promise.resolve({ kind: "events", events });
    }
    const ending = this.#ending;
    if (ending !== undefined) {
      this.#ending = nothing;
      return Promise.try(ending);
    }
    const { promise } = this.#consumer = Promise.withResolvers<WatchBatch | undefined>();
    if (!this.feed.isAsked) this.#home.ask(this.feed);
    return promise;
  }

  close(): void {
    this.#takeQueue();
    this.end(nothing);
  }

  /** Gives a piece to the consumer if it waits, or queues its events. */
  take(piece: Piece): void {
    const { events, through: version, sizeBytes } = piece;
    const consumer = this.#consumer;
    if (consumer !== undefined) {
      this.#consumer = undefined;
      this.version = version;
      consumer.resolve(sizeBytes > 0 ? { kind: "events", events } : { kind: "progress", version });
    } else if (sizeBytes > 0) {
      this.#queue.push(piece);
      this.sizeBytes += sizeBytes;
      if (piece.queuedCount++ === 0) this.#home.queuedBytes += sizeBytes;
    }
  }

  /** Ends the watch behind its queue. */
  end(ending: Ending): void {
    this.#home.leave(this);
    this.#ending = ending;
    const consumer = this.#consumer;
    this.#consumer = undefined;
    consumer?.resolve(this.next());
  }

  #takeQueue(): Piece[] {
    const pieces = this.#queue;
    for (const piece of pieces) {
      if (--piece.queuedCount === 0) this.#home.queuedBytes -= piece.sizeBytes;
    }
    this.#queue = [];
    this.sizeBytes = 0;
    return pieces;
  }
}
