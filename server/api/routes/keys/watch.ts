/**
 * `GET /v1/watch`: changes of keys as server-sent events.
 *
 * A client whose stream was cut comes back with the last id that it saw, in `Last-Event-ID` as browsers
 * do or in `from`, and misses nothing. Only the last event of a commit has an id. With `initial` the stream
 * begins with the present state, read at the very version after which the changes begin.
 *
 * @module
 */
import { ignore } from "../../../../storage/env/mod.ts";
import { type KeyRange, rulesIn, ShardError } from "../../../node/mod.ts";
import { cutPast, cutRange, readsOf } from "../../../requests/access/cut.ts";
import type { WorkerContext } from "../../../requests/context/context.ts";
import type { Exchange } from "../../../requests/exchange/exchange.ts";
import { openSizes } from "../../../requests/exchange/open_memory.ts";
import { readProblems, workerRoute } from "../../../requests/exchange/route.ts";
import { traits } from "../../../requests/exchange/route_traits.ts";
import { StreamPacer } from "../../../requests/exchange/stream_pacer.ts";
import type { Timeouts } from "../../../requests/exchange/timeouts.ts";
import {
  duration,
  flag,
  moment,
  ruleBroken,
  text,
  unreadable,
  type ValuesOf,
} from "../../../formats/fields.ts";
import { mediaTypes } from "../../../formats/forms.ts";
import { checkKey } from "../../../formats/keys.ts";
import { hasRange, rangeQuery, readRange } from "../../../formats/parameters.ts";
import { RangePieces } from "./range_stream.ts";
import { type WatchedState, WatchStream } from "./watch_stream.ts";

const watchQuery = {
  ...rangeQuery,
  key: text,
  from: moment,
  initial: flag,
  at: moment,
  prev: flag,
  keys_only: flag,
  exact: flag,
  conflicts: flag,
  progress: duration(100, 600_000),
};

/** Route of watches. */
export function watchRoutes(context: WorkerContext, timeouts: Timeouts) {
  const { database } = context;
  const pacer = new StreamPacer(context.clock, context.closing);
  return [workerRoute({
    method: "GET",
    path: "/v1/watch",
    operation: "watchKeys",
    traits: traits.dataRead,
    tag: "Keys",
    summary: "Stream changes as server-sent events",
    parameters: {
      key: "Watch a single key instead of a range",
      from: "Start after this version or time",
      initial: "Send the current contents of the range first",
      at: "With initial, send the contents at this version, and then the changes after it",
      prev: "Include the previous value in each event",
      keys_only: "Omit the values",
      conflicts: "Include conflict events",
      progress: "Interval between progress events; 5s by default",
    },
    responseHeaders: ["Ankylo-Cut"],
    access: "token",
    query: watchQuery,
    headers: ["Last-Event-ID"],
    forms: ["events"],
    problems: [...readProblems, "key_too_large"],
    async handle(exchange, query) {
      const range = readWatched(exchange, query);
      const lastId = readLastId(exchange);
      const { prev: withPrevious = false, progress: progressMs, initial = false } = query;
      const { exact: isExact = false, conflicts: withConflicts, keys_only: isKeysOnly = false } =
        query;
      if (initial && query.from !== undefined) {
        throw unreadable({ parameter: "initial" }, "it cannot be combined with from=");
      }
      if (!initial && query.at !== undefined) {
        throw unreadable({ parameter: "at" }, "it requires initial; to resume a watch, use from=");
      }
      const at = query.at !== undefined && lastId === undefined
        ? await cutPast(exchange, range, query.at)
        : undefined;
      const from = lastId ?? query.from ?? at;
      if (exchange.method === "HEAD") return answer(exchange, null);
      // Who comes back with an id has the state already.
      const hasState = initial && lastId === undefined;
      // The state is a read: without a leader it may be old.
      if (hasState) await database.fresh({ deadlineMs: exchange.deadlineMs });
      else await confirmCurrent(exchange, range);
      await reachStart(exchange, { from, range });
      exchange.resources.admitStream("watches", 1, openSizes.stream);
      // Counted before it is open, or many could be admitted to one place.
      const onEnd = exchange.resources.countStream("watches", 1, openSizes.stream);
      using unanswered = new DisposableStack();
      unanswered.defer(onEnd);
      const { owner } = exchange;
      const request = { range, from, withPrevious, withConflicts, progressMs, owner };
      const watch = await readsOf(exchange).watch(request);
      unanswered.defer(() => watch.close());
      exchange.sawVersion(watch.version, range);
      const oldestVersion = () => oldestVersionOf(context, range);
      const state = hasState ? await openState(exchange, range, watch.version) : undefined;
      const parts = {
        watch,
        request,
        withPrevious,
        isExact,
        isKeysOnly,
        hasSession: exchange.header("ankylo-session") !== null,
        pacer,
        timeouts,
        oldestVersion,
        onEnd,
        state,
        activity: exchange,
        usage: exchange.usage,
        chunks: exchange.resources.streamChunks(),
      };
      const stream = new WatchStream(context, parts);
      unanswered.move();
      timeouts.add(stream, exchange.caller);
      return answer(exchange, new ReadableStream(stream, { highWaterMark: 0 }));
    },
  })];
}

/**
 * Refuses a watch on a partitioned node, so that the client tries another. A read of one key also works on a
 * full disk and while unrelated shards are down.
 */
async function confirmCurrent(exchange: Exchange, { start }: KeyRange): Promise<void> {
  const { context: { database }, deadlineMs } = exchange;
  // The watch does not need that value.
  await database.get(start || "\0", { deadlineMs }).catch(ignore(ShardError, "storage_failed"));
}

/** Holds the state with which a watch begins. */
async function openState(
  exchange: Exchange,
  range: KeyRange,
  version: number,
): Promise<WatchedState> {
  const { context, owner } = exchange;
  const hold = await context.database.hold({ kind: "watch", owner }, { version, range });
  const request = { range, limit: undefined, isReverse: false, isKeysOnly: false };
  return { pieces: new RangePieces(exchange, hold, request), release: () => hold.release() };
}

/**
 * Waits until the version after which the watch begins can be read. On a node that was quiet for long,
 * the newest version is old: a client whose stream is cut would be told that it is vacuumed.
 */
async function reachStart(
  exchange: Exchange,
  { from, range }: { readonly from: number | undefined; readonly range: KeyRange },
): Promise<void> {
  const { context: { database }, deadlineMs } = exchange;
  try {
    // A new watch begins after everything that the client was told, by a follower, too.
    if (from === undefined) await database.fresh({ deadlineMs });
    // A resumed watch needs only its own shards.
    const scope = from === undefined ? {} : { range };
    await database.reach(from ?? database.versionNow, { deadlineMs, ...scope });
  } catch (error) {
    // A new watch can begin at the newest version there is, for example on a full disk.
    const isBearable = from === undefined && error instanceof ShardError &&
      error.code !== "stopped";
    if (!isBearable) throw error;
  }
}

/** Returns the oldest version after which a watch of the range may begin. */
function oldestVersionOf({ database }: WorkerContext, { start = "", end }: KeyRange): number {
  const view = database.retention();
  const { covering = view, inside } = rulesIn(view, { start, end });
  return Math.max(...[view, covering, ...inside].map((rule) => rule.oldestVersion));
}

function answer(exchange: Exchange, body: ReadableStream<Uint8Array<ArrayBuffer>> | null) {
  const response = exchange.answer(200, mediaTypes.events[0], body);
  response.headers.set("cache-control", "no-store");
  // Proxies that collect answers would hold events back.
  response.headers.append("x-accel-buffering", "no");
  return response;
}

function readWatched(exchange: Exchange, query: ValuesOf<typeof watchQuery>): KeyRange {
  const { key } = query;
  if (key === undefined) return cutRange(exchange, readRange(query));
  if (hasRange(query)) {
    throw unreadable({ parameter: "key" }, "it cannot be combined with prefix=, start= and end=");
  }
  exchange.caller.rights.checkKey("read", checkKey(key));
  return { start: key, end: `${key}\0` };
}

function readLastId(exchange: Exchange): number | undefined {
  const id = exchange.header("last-event-id");
  if (id === null || id === "") return undefined;
  const version = moment.parse(id, exchange.context.node);
  if (version === undefined) throw ruleBroken({ header: "Last-Event-ID" }, moment);
  return version;
}
