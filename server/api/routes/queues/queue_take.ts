/**
 * `POST /v1/queue/{queue}/take`: workers wait in line for jobs.
 *
 * @module
 */
import {
  type Delivery,
  giveBack,
  QueueLine,
  type QueueStore,
  releaseLost,
  type Taker,
} from "../../../queues/mod.ts";
import type { MainExchange } from "../../../requests/exchange/exchange.ts";
import { keyWriteProblems, route } from "../../../requests/exchange/route.ts";
import { traits } from "../../../requests/exchange/route_traits.ts";
import type { QueueCounts } from "../../../telemetry/queue_counts.ts";
import { duration, flag, integerText } from "../../../formats/fields.ts";
import { queueHoldMsMax, queueItemCountMax, waitMsMax } from "../../../formats/limits.ts";
import { described, listSchema, objectSchema } from "../../../formats/schemas.ts";
import { timeText } from "../../../formats/times.ts";
import { inTime } from "../keys/key_wait.ts";
import { warnOfRemoteJobs } from "./queue_links.ts";
import { explainOutage, lateError } from "./queue_outage.ts";
import {
  answerItem,
  answerItems,
  holdMsDefault,
  itemProperties,
  jobIdText,
  prefixInPath,
} from "./queue_requests.ts";
import { storeOf } from "./queue_store.ts";
import { ackIds, acknowledgeAndTake, ackResults } from "./queue_take_acks.ts";
import type { QueueReclaimer } from "./queue_reclaimer.ts";

interface Take {
  readonly line: QueueLine;
  readonly store: QueueStore;
  readonly prefix: string;
  readonly holdMs: number;
  readonly waitMs: number;
  readonly countMax: number;
  readonly tag: string | undefined;
}

const lineCountMax = 1_000;
const tagPattern = /(?:^|,)\s*take=([\w-]{1,64}\.\d{1,9})(?:\s*;\s*lost-ms=(\d{1,12}))?\s*(?:,|$)/;

const taken = objectSchema("Taken", {
  ...itemProperties,
  tries: described("integer", "Delivery attempts, including this one"),
  until: described("string", "When the lease expires"),
});

/** The lines of the queues that workers have used on this node. */
export class QueueLines {
  readonly #lines = new Map<string, QueueLine>();
  readonly #usedAt = new Map<string, number>();
  readonly counts: QueueCounts;

  constructor(counts: QueueCounts) {
    this.counts = counts;
  }

  /** Returns the prefixes that workers have used on this node, each with the version of its last use. */
  prefixes(): ReadonlyMap<string, number> {
    return this.#usedAt;
  }

  of(store: QueueStore, prefix: string): QueueLine {
    const lines = this.#lines;
    this.#usedAt.set(prefix, store.database.versionNow);
    let line = lines.get(prefix);
    if (line !== undefined) return line;
    lines.set(prefix, line = new QueueLine(store, prefix, this.counts));
    for (const [oldest, { isIdle }] of lines) {
      if (lines.size <= lineCountMax) break;
      if (!isIdle) continue;
      lines.delete(oldest);
      this.#usedAt.delete(oldest);
    }
    return line;
  }
}

/** Returns the route of takes. */
export function takeRoute(lines: QueueLines, reclaimer: QueueReclaimer) {
  return route({
    method: "POST",
    path: "/v1/queue/{queue}/take",
    operation: "takeItem",
    traits: { ...traits.dataWrite, isLongPoll: true },
    workload: "queue",
    access: "token",
    summary: "Lease the next available jobs",
    parameters: {
      wait: "Long-poll up to this long for a job",
      limit: "Most jobs to lease; the response is then a list",
      ack: "IDs of jobs to acknowledge; the response is then a list, even an empty one",
    },
    query: {
      for: duration(1, queueHoldMsMax),
      wait: duration(0, waitMsMax),
      limit: integerText(1, queueItemCountMax),
      ack: ackIds,
      exact: flag,
    },
    answer: {
      anyOf: [taken, objectSchema("TakenItems", { items: listSchema(taken), "acks?": ackResults })],
    },
    others: { 204: "No job is available" },
    problems: [...keyWriteProblems, "key_too_large"],
    async handle(exchange, query) {
      const { for: holdMs = holdMsDefault, wait: waitMs = 0, limit, ack: ids, exact: isExact } =
        query;
      const prefix = prefixInPath(exchange, { ending: "/take" });
      const { memory } = exchange.resources;
      // A wait in the line would hold up the workers on other connections.
      await memory.retrying(() => memory.needForConnection());
      const countMax = limit ?? 1;
      const store = storeOf(exchange);
      const [, tag, lostMs] = tagPattern.exec(exchange.header("prefer") ?? "") ?? [];
      if (tag !== undefined && lostMs !== undefined) {
        const releasing = releaseLost(store, { prefix, tag, holdMs, elapsedMs: Number(lostMs) });
        await reclaimer.observe(prefix, releasing).catch(explainOutage(exchange, prefix));
      }
      const line = lines.of(store, prefix);
      const take = (): Promise<readonly Delivery[]> =>
        reclaimer.observe(
          prefix,
          takeInLine(exchange, { line, store, prefix, holdMs, waitMs, countMax, tag }),
          ({ length }) => length > 0,
        ).catch(explainOutage(exchange, prefix));
      const isLongPoll = waitMs > 0;
      const { items, acks } = ids === undefined
        ? { items: await take(), acks: undefined }
        : await acknowledgeAndTake(exchange, { store, reclaimer, prefix, ids, isLongPoll, take });
      exchange.resources.chargeOperations(items.length + (ids?.length ?? 0));
      if (items.length === 0) {
        warnOfRemoteJobs(exchange, prefix, line.remoteOwner);
        if (acks === undefined) return exchange.response.empty(204);
      }
      const shown = items.map(({ id, jobId, value, version, tryCount, until, reason }) => {
        exchange.sawVersion(version, prefix + id);
        const fields = {
          jobId: jobIdText(jobId),
          tries: tryCount,
          until: timeText(until),
          reason,
        };
        return { id, value, fields };
      });
      return limit === undefined && acks === undefined
        ? answerItem(exchange, shown[0], { isExact })
        : answerItems(exchange, shown, { isExact, head: acks && { acks } });
    },
  });
}

async function takeInLine(
  exchange: MainExchange,
  { line, store, prefix, holdMs, waitMs, countMax, tag }: Take,
): Promise<readonly Delivery[]> {
  const { promise, resolve, reject } = Promise.withResolvers<readonly Delivery[]>();
  const heldMicros = holdMs * 1_000;
  const isPatient = waitMs > 0;
  const empty = Promise.withResolvers<void>();
  const taker: Taker = {
    ...{ heldMicros, countMax, store, isPatient, tag, resolve, reject },
    startedAtMs: exchange.startedAtMs,
    onEmpty: empty.resolve,
    expire: () => reject(lateError(exchange, prefix)),
  };
  const take = () => {
    line.join(taker);
    return promise;
  };
  const poll = async (): Promise<void> => {
    const { startedAtMs, deadlineMs, context: { clock } } = exchange;
    if (await inTime(exchange, startedAtMs + waitMs, take()) !== "over") return;
    // A short wait can end before the queue has been read, and must not report it as empty.
    const readByMs = (startedAtMs + deadlineMs) / 2;
    if (clock.monotonicMs() >= readByMs) return;
    await inTime(exchange, readByMs, Promise.race([promise, empty.promise]));
  };
  return await (waitMs === 0
    ? line.untilDeadline(taker, take())
    : exchange.resources.wait(async () => {
      const failure = await poll().then(
        () => {},
        (error) => ({ error }),
      );
      line.leave(taker);
      // It may have got an item just now.
      const items = await promise;
      if (failure === undefined && !exchange.request.signal.aborted) {
        return items;
      }
      await giveBack(store, prefix, items);
      if (failure !== undefined) {
        throw failure.error;
      }
      return [];
    }, "job"));
}
