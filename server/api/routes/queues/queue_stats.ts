/**
 * `GET /v1/queue/{queue}` and `GET /v1/queues`: the depth and the first items of queues.
 *
 * @module
 */
import { crc32 } from "node:zlib";
import { foreignCursor } from "../../../formats/cursor_checks.ts";
import { sumBy, withTimeLimit } from "../../../../storage/env/mod.ts";
import { prefixRange, ShardError } from "../../../node/mod.ts";
import { cutRange } from "../../../requests/access/cut.ts";
import { staleVersionMin } from "../../../requests/access/history_bounds.ts";
import type { Exchange } from "../../../requests/exchange/exchange.ts";
import { readProblems, route } from "../../../requests/exchange/route.ts";
import { traits } from "../../../requests/exchange/route_traits.ts";
import {
  buryAround,
  findQueues,
  hasRerun,
  jobIdOf,
  oldestAgeMs,
  peek,
  QueueDepths,
  queueOf,
  type QueueStore,
  stateOf,
} from "../../../queues/mod.ts";
import { RequestError } from "../../../formats/errors.ts";
import { flag, integerText, text, textField, unreadable } from "../../../formats/fields.ts";
import { keyText } from "../../../formats/keys.ts";
import { queueItemCountMax } from "../../../formats/limits.ts";
import { hasJobIds } from "../../../queues/formats/job_keys.ts";
import { isItemName, triesOf } from "../../../queues/formats/queue_item.ts";
import { described, listSchema, objectSchema } from "../../../formats/schemas.ts";
import { freshnessQuery } from "../../../formats/parameters.ts";
import { timeText } from "../../../formats/times.ts";
import { checkQueuePath } from "./mistyped_queues.ts";
import { explainOutage } from "./queue_outage.ts";
import {
  answerItems,
  cluster,
  itemProperties,
  jobIdText,
  prefixInPath,
  refusals,
  rerun,
  state,
  tries,
} from "./queue_requests.ts";
import { type InspectionStore, inspectionStoreOf } from "./queue_store.ts";

const queueCountDefault = 100;
const queueCountMax = 1_000;

/** The checksum of a queue, and the name of the last job of a page. */
const cursor = textField("the cursor of the previous page", (given) => {
  const [, checksum, name = ""] = /^(\d+)\.(0.*)$/s.exec(given) ?? [];
  return isItemName(name) ? { checksum: Number(checksum), name } : undefined;
});

const statsProperties = {
  ready: described("integer", "Jobs that a worker can take now"),
  delayed: described("integer", "Jobs that wait for their delay, or for a retry after a release"),
  leased: described("integer", "Jobs that are leased, or in the backoff after an expired lease"),
  dead: described("integer", "Jobs in the dead-letter queue"),
  "refused?": described("integer", "Waiting and leased jobs whose last run was refused, if any"),
  remote: described("integer", "Jobs in any state that a linked cluster runs"),
  oldestAgeMs: described("integer|null", "Time for which the first job has been ready"),
  countedAt: described(
    "string",
    "Time of the oldest count used; those of a large queue are cached",
  ),
};
const listedItem = objectSchema("QueueItem", {
  ...itemProperties,
  tries,
  due: described("string", "When the job becomes available"),
  state,
  "refusals?": refusals,
  "rerun?": rerun,
  "cluster?": cluster,
});

/** Returns the routes. @param served See `QueueLines.prefixes`. */
export function queueStatsRoutes(served: () => ReadonlyMap<string, number>) {
  // Counts of stale data must not reach the cache of other reads.
  const [currentDepths, staleDepths] = [new QueueDepths(), new QueueDepths()];
  const statsOf = async (
    { caller }: Exchange,
    store: InspectionStore,
    prefix: string,
    isFresh?: boolean,
  ) => {
    const depths = store.isStale ? staleDepths : currentDepths;
    await buryForRead(store, prefix);
    let depth = await depths.of(store, prefix, isFresh);
    // A cached count may be that of a previous tenant.
    if (depth.countedAt < staleVersionMin(caller)) depth = await depths.of(store, prefix, true);
    const { countedAt, firstDue, refused, ...counts } = depth;
    const ageMs = await oldestAgeMs(store, prefix, firstDue);
    return {
      ...counts,
      ...refused > 0 && { refused },
      oldestAgeMs: ageMs,
      countedAt: timeText(countedAt),
    };
  };
  const reading = {
    method: "GET",
    traits: traits.dataRead,
    workload: "scan",
    access: "token",
  } as const;

  return [
    route({
      ...reading,
      path: "/v1/queue/{queue}",
      operation: "getQueue",
      summary: "Get the depth of a queue and the age of its oldest job",
      parameters: {
        peek: "Also return this many jobs in delivery order, without leasing them",
        cursor: "With peek, continue after the previous page",
        fresh: "Count now, even if the queue is large",
      },
      query: {
        peek: integerText(1, queueItemCountMax),
        cursor,
        fresh: flag,
        exact: flag,
        ...freshnessQuery,
      },
      answer: objectSchema("QueueStats", {
        ...statsProperties,
        "items?": listSchema(listedItem),
        "cursor?": described("string", "Cursor of the next page of items, if there is one"),
      }),
      problems: [...readProblems, "key_too_large"],
      async handle(exchange, query) {
        const { peek: limit, cursor: after, fresh: isFresh, exact: isExact, ...consistency } =
          query;
        if (after !== undefined && limit === undefined) {
          throw unreadable({ parameter: "cursor" }, "it requires peek=");
        }
        const store = inspectionStoreOf(exchange, consistency);
        const prefix = prefixInPath(exchange, { level: "read" });
        checkQueuePath(exchange);
        if (after !== undefined && after.checksum !== crc32(prefix)) throw foreignCursor();
        const head = await statsOf(exchange, store, prefix, isFresh).catch(
          explainOutage(exchange, prefix),
        );
        if (limit === undefined) return exchange.answerObject(head);
        const { items, cursor } = await shownItems(exchange, store, {
          prefix,
          limit,
          after: after?.name,
        });
        return answerItems(exchange, items, {
          head: { ...head, ...cursor !== undefined && { cursor } },
          isExact,
        });
      },
    }),
    route({
      ...reading,
      path: "/v1/queues",
      operation: "listQueues",
      summary: "List queues with their depth",
      parameters: {
        prefix: "Only queues whose name starts with this",
        after: "Only queues whose name sorts after this",
        limit: `Most queues to return; ${queueCountDefault} by default`,
      },
      query: { prefix: text, after: text, limit: integerText(1, queueCountMax), ...freshnessQuery },
      answer: objectSchema("Queues", {
        queues: listSchema(objectSchema("Queue", { name: "string", ...statsProperties })),
        more: described("boolean", "True if further queues follow the last name"),
        complete: described(
          "boolean",
          "False if there were too many other keys to search them all",
        ),
      }),
      problems: readProblems,
      async handle(exchange, query) {
        const { prefix: within = "", after = "", limit = queueCountDefault } = query;
        const store = inspectionStoreOf(exchange, query);
        cutRange(exchange, prefixRange(within));
        const { prefixes, isComplete } = await findQueues(
          store,
          within,
          (range) => exchange.caller.rights.cut(range),
        );
        for (const [prefix, usedAt] of served()) {
          if (usedAt >= staleVersionMin(exchange.caller)) prefixes.add(queueOf(prefix));
        }
        const names = [...prefixes].filter((prefix) =>
          prefix.startsWith(within) && exchange.caller.rights.has("read", prefix)
        ).map((prefix) => prefix.slice(0, -1))
          .filter((name) => name > after && keyText(name) !== undefined).sort();
        const queues = [];
        for (const name of names.slice(0, limit)) {
          queues.push({
            name: keyText(name) ?? name,
            ...await statsOf(exchange, store, `${name}/`),
          });
        }
        return exchange.answerObject({ queues, more: names.length > limit, complete: isComplete });
      },
    }),
  ];
}

/**
 * Buries expired last attempts before a read. They count as ready where nothing can be written, as on a standby, and in
 * a stale read, which must not wait for a leader.
 */
export async function buryForRead(store: InspectionStore, prefix: string): Promise<void> {
  if (store.isStale) return;
  const deadlineMs = (store.clock.monotonicMs() + store.deadlineMs) / 2;
  await withTimeLimit(
    buryAround({ ...store, deadlineMs }, prefix).catch((error) => {
      if (!(error instanceof ShardError || error instanceof RequestError)) throw error;
    }),
    { clock: store.clock, limitMs: deadlineMs - store.clock.monotonicMs() },
  );
}

async function shownItems(
  exchange: Exchange,
  store: QueueStore,
  { prefix, ...wanted }: {
    readonly prefix: string;
    readonly limit: number;
    readonly after?: string;
  },
) {
  const { jobs, after: last } = await exchange.resources.memory.read({
    sizeBytesMax: store.pageSizeBytesMax,
    read: (pageSizeBytesMax: number) => peek({ ...store, pageSizeBytesMax }, prefix, wanted),
    isCut: (page) => page.isCut,
    sizeOf: (page) => sumBy(page.jobs, ({ entry }) => entry.bytes.length),
  });
  const items = jobs.map((job) => {
    const { id, value, due, terms } = job;
    const jobId = jobIdText(hasJobIds(prefix) ? jobIdOf(job) : terms.jobId);
    return {
      id,
      value,
      fields: {
        jobId,
        tries: triesOf(job, terms),
        due: timeText(due),
        reason: terms.reason,
        refusals: terms.refusalCount,
        state: stateOf(job, exchange.context.database.versionNow),
        rerun: hasRerun(job) || undefined,
        cluster: job.entry.owner,
      },
    };
  });
  return { items, cursor: last && `${crc32(prefix)}.${last}` };
}
