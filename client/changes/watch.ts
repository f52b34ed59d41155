/**
 * Follows the changes of a range from node to node, for `watch()` and `mirror()`.
 *
 * @module
 */
import { ignoreFailure } from "../connection/session.ts";
import { withChecks } from "../arguments/checked_calls.ts";
import { mirrorSignatures } from "../arguments/signatures.ts";
import { countStream } from "../runtimes/browser_streams.ts";
import type { Connection } from "../connection/connection.ts";
import { AnkyloError, errorOf, isCancellation, withExpiryAdvice } from "../core/errors.ts";
import { failureOf } from "../core/failures.ts";
import { FaultTolerance } from "../core/fault_tolerance.ts";
import { LineBuffer } from "../core/lines.ts";
import { host } from "../core/host.ts";
import type { SilenceWatch } from "../connection/liveness.ts";
import { jsonSizeOf, readAhead } from "../queries/read_ahead.ts";
import { skipInvalid } from "../schemas/schemas.ts";
import { alarm, pauseBefore } from "../core/time.ts";
import type { Call, Change, Entry, Mirror, Range, Value, Watching } from "../types.ts";
import { warningsOf } from "../core/warnings.ts";
import { progressCursorOf, watchPositionOf, watchStartOf, withCursors } from "./watch_cursor.ts";
import { entryOf, momentOf, pathOf, type Shown, uncheckedEntryOf } from "../core/wire.ts";

/** An event of a watch. */
interface WatchEvent extends Shown {
  readonly type: "set" | "delete" | "expire" | "drop" | "conflict";
  readonly cluster?: string;
  readonly prev?: Shown | null;
  /** A drop has it in place of a key. */
  readonly prefix: string;
  readonly cursor: string;
}

/** Changes of one commit, if any; or all entries, for a mirror that begins anew. */
interface News {
  readonly changes: readonly WatchEvent[];
  readonly isWhole?: boolean;
  readonly version: string;
}

interface WatchOptions extends Watching {
  /** Shows the watch as a lock waiter among the running requests. */
  readonly isLockWait?: boolean;
}

/** The statuses that the reasons of a reset stand for. After any other, the watch resumes. */
const resetStatuses: Readonly<Record<string, number>> = { vacuumed: 410, cancelled: 499 };

/** Yields the changes of a range or a key. */
export async function* changesOf(
  connection: Connection,
  range: object,
  options: WatchOptions = {},
): AsyncGenerator<Change<never>> {
  if (options.initial && options.from !== undefined) {
    throw new AnkyloError("invalid", "Cannot use from with initial");
  }
  const from = options.initial ? null : momentOf(options.from);
  let isStarting = from === undefined;
  const read = async (found: Shown): Promise<Entry<never>> =>
    options.keysOnly
      ? uncheckedEntryOf({ ...found, value: undefined, valueBase64: undefined }, connection.json)
      : await entryOf(range, found, connection.json) as Entry<never>;
  for await (const { changes, isWhole, version } of followAhead(connection, range, options, from)) {
    let hasYieldedLast = false;
    for (const change of changes) {
      const { type, key, prefix, versionstamp, cluster, cursor } = change;
      let prev: Entry<never> | null | undefined;
      let entry: Entry<never> | undefined;
      try {
        prev = change.prev &&
          await read({ ...change.prev, key });
      } catch (error) {
        skipInvalid(error, options.onInvalid);
      }
      try {
        if (type === "set") entry = await read(change);
      } catch (error) {
        skipInvalid(error, options.onInvalid);
      }
      const more = { ...cluster && { cluster }, ...prev !== undefined && { prev }, cursor };
      if (type === "drop") yield { type, prefix, version: versionstamp, cursor };
      else if (type !== "set") yield { type, key, version: versionstamp, ...more };
      else if (entry) yield { type, ...entry, ...more };
      hasYieldedLast = type !== "set" || entry !== undefined;
    }
    if (isWhole || isStarting) options.onReady?.(version);
    if (isWhole || !hasYieldedLast) await options.onProgress?.(progressCursorOf(version, from));
    isStarting = false;
  }
}

/** As `follow`, but stays connected while the consumer is busy. */
async function* followAhead(
  ...[connection, range, options, from]: Parameters<typeof follow>
): AsyncGenerator<News> {
  const closing = connection.closing.signal;
  try {
    yield* readAhead((signal) => follow(connection, range, { ...options, signal }, from), {
      sizeOf: ({ changes }) => changes.length && jsonSizeOf(changes),
      signals: [options.signal, closing],
    });
  } catch (error) {
    options.signal?.throwIfAborted();
    if (closing.aborted) return;
    throw withExpiryAdvice(
      error,
      "watch again with `initial: true`, and save the cursors of `onProgress` as well as those of changes",
    );
  }
}

/**
 * Follows the changes of a range from node to node, until the client is closed.
 *
 * @param from Version or cursor to begin after; null for all entries first. Without `options.initial`, it also sends them
 * again where too much was missed.
 */
async function* follow(
  connection: Connection,
  range: object,
  options: WatchOptions,
  from: string | null | undefined,
): AsyncGenerator<News> {
  const tolerance = new FaultTolerance(connection.timeoutMsOf(options));
  const ending = alarm(Infinity, connection.closing.signal, options.signal);
  const { signal } = ending;
  const after = watchPositionOf(from ?? undefined);
  let version = from;
  let isOpen = false;
  let keysOnly = options.keysOnly || undefined;
  try {
    for (;;) {
      let answer: Response | undefined;
      let endCount: (() => void) | undefined;
      try {
        const start = after && version === from
          ? watchStartOf(after)
          : version === null
          ? { initial: true }
          : { from: version };
        let isWhole = start.initial === true;
        const stream = answer = await connection.call<Response>({
          kind: "watch",
          path: pathOf("/v1/watch", {
            ...range,
            ...start,
            conflicts: options.conflicts,
            prev: options.prev,
            keys_only: keysOnly,
          }),
          prefer: options.isLockWait ? () => "lock-wait" : undefined,
          options: { ...options, signal, lane: "none", isBackground: true },
          read: (answer) => answer,
        });
        isOpen = true;
        tolerance.reset();
        endCount = countStream(stream, connection.warnings);
        const watchSender = (end: () => void) => connection.watchSender(stream, end);
        for await (const { id, events } of commitsOf(stream, signal, watchSender)) {
          const changes = withCursors({ id, events }, { isInitial: isWhole, after }).map((
            { type, data, cursor },
          ) => ({
            ...connection.json.parse<object>(data),
            type,
            cursor,
          } as News["changes"][number]))
            .filter((
              { key, prefix },
            ) => key ?? prefix);
          for (const { warning } of changes) {
            if (warning) connection.warnings.report(...warningsOf(warning));
          }
          version = id;
          // News that there was none is nothing that reads could fall behind.
          if (changes.length > 0) connection.saw(id);
          yield { changes, isWhole, version: id };
          isWhole = false;
        }
      } catch (error) {
        options.signal?.throwIfAborted();
        if (signal.aborted) return;
        // A node of 0.6.0 always sends the values.
        if (keysOnly && error instanceof AnkyloError && error.problem?.parameter === "keys_only") {
          keysOnly = undefined;
          continue;
        }
        // Only a reset is the cluster's word. Any other error in a stream means that it is broken.
        const isBroken = answer !== undefined && !(error instanceof AnkyloError);
        const { source, remedy } = failureOf(error);
        // The first request fails like every call, once it has had its timeout or the cluster's response.
        if (!isOpen && (remedy !== "access" || source === "cluster")) throw error;
        if (!isBroken && !tolerance.tolerates(error)) {
          // A mirror starts again where it cannot resume.
          const isMirror = from === null && !options.initial;
          const isPositionLost = remedy === "none" || (error as AnkyloError).code === "gone";
          if (!isOpen || !isMirror || !isPositionLost || isCancellation(error)) throw error;
          ignoreFailure(error);
          version = null;
        }
      } finally {
        endCount?.();
      }
      if (answer && !signal.aborted) connection.failOver(answer);
      if (!signal.aborted) await pauseBefore(4);
    }
  } finally {
    ending.clear();
  }
}

/** Events of one commit, or of the state with which a watch begins; none if nothing has changed. */
export interface Commit {
  /** Version after which the watch can go on. */
  readonly id: string;
  /** `data` is JSON as it came. */
  readonly events: readonly {
    readonly type: string;
    readonly id?: string;
    readonly data: string;
  }[];
}

/**
 * Reads the answer of `/v1/watch`. Ends if nothing comes for long: the node may be gone unheard.
 *
 * @param watchSender May end each wait for data sooner.
 * @throws {AnkyloError} after a reset, with its reason as the code of the problem.
 */
export async function* commitsOf(
  { body }: Response,
  signal: AbortSignal,
  watchSender?: (end: () => void) => SilenceWatch | undefined,
): AsyncGenerator<Commit> {
  const reader = (body as ReadableStream<Uint8Array>).getReader();
  const events = [];
  const decoder = new TextDecoder();
  const lines = new LineBuffer();
  /** The lines of the current event. */
  const fields: string[] = [];
  const end = () => void reader.cancel().catch(() => {});
  signal.addEventListener("abort", end);
  try {
    while (!signal.aborted) {
      // There is news every 5 s, if only that there is none.
      const timer = host.setTimeout(end, 15_000);
      const silence = watchSender?.(end);
      const { done, value } = await reader.read().finally(() => {
        host.clearTimeout(timer);
        silence?.clear();
      });
      if (done) return;
      for (const line of lines.push(decoder.decode(value, { stream: true }))) {
        if (line !== "") {
          fields.push(line);
          continue;
        }
        const part = fields.splice(0).join("\n");
        const [, type, id, data] = /event: (\w+)\n(?:id: (\w+)\n)?data: (.+)/s.exec(part) ?? [];
        if (type === "reset") {
          const { reason: code, ...fields } = JSON.parse(data);
          throw errorOf({ ...fields, code, status: resetStatuses[code] ?? 503 });
        }
        if (type && type !== "progress") events.push({ type, id, data });
        // Only the last event of a commit has an id: what is cut comes again whole.
        if (id) yield { id, events: events.splice(0) };
      }
    }
  } finally {
    signal.removeEventListener("abort", end);
    end();
  }
}

export async function mirrorOf<R extends Range>(
  connection: Connection,
  range: R,
  options: Call = {},
): Promise<Mirror<Value<R>>> {
  const ending = alarm(Infinity, options.signal);
  const news = follow(connection, range, {
    timeout: options.timeout,
    onCut: options.onCut,
    signal: ending.signal,
  }, null);
  const values = new Map<string, Value<R>>();
  const warnOfOmission = ({ message }: Error): undefined => {
    connection.warnings.report({
      code: "schema_mismatch",
      message: `${message}; a mirror omits it`,
    });
  };
  const next = async () => {
    const { done, value } = await news.next();
    if (done) return false;
    for (const { key, value: stored } of value.changes) connection.json.exact(stored, key);
    // A value that its schema refuses is none: the others must not wait for it.
    const entries = await Promise.all(
      value.changes.map((change) =>
        change.type === "set"
          ? entryOf(range, change, connection.json).catch(warnOfOmission)
          : undefined
      ),
    );
    if (value.isWhole) values.clear();
    value.changes.forEach(({ type, key, prefix }, at) => {
      if (type === "drop") {
        for (const name of values.keys()) {
          if (`${range.prefix ?? ""}${name}`.startsWith(prefix)) values.delete(name);
        }
        return;
      }
      const name = key.slice(range.prefix?.length);
      const entry = entries[at];
      if (type === "set" && entry) values.set(name, entry.value);
      else values.delete(name);
    });
    mirror.heardAt = new Date();
    return true;
  };
  const close = async () => {
    ending.abort();
    ending.clear();
    await running;
  };
  const mirror = Object.assign(values, {
    heardAt: new Date(),
    error: undefined as Error | undefined,
    close,
    [Symbol.asyncDispose]: close,
  });
  // A failure outside `follow` must end its stream too.
  const end = () => news.return(undefined);
  await next().catch(async (error) => {
    await end();
    ending.clear();
    throw error;
  });
  const run = async () => {
    while (await next());
  };
  const running = run().catch((error) => {
    if (!ending.signal.aborted) mirror.error = error;
    return end();
  });
  withChecks<Pick<typeof mirror, "close">>(mirror, "mirror.", mirrorSignatures);
  return mirror;
}
