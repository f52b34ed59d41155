/**
 * `/v1/queue/{queue}`: queues whose items go to one worker each.
 *
 * @module
 */
import { tagged } from "../../../requests/exchange/route.ts";
import { adoptRoute } from "./queue_links.ts";
import { queueStatsRoutes } from "./queue_stats.ts";
import type { AppContext } from "../../../requests/context/context.ts";
import { ackRoute, extendRoute, releaseRoute } from "./queue_deliveries.ts";
import { queueJobRoutes, redriveRoute } from "./queue_jobs.ts";
import { enqueueRoute } from "./queue_put.ts";
import { QueueReclaimer } from "./queue_reclaimer.ts";
import { type QueueLines, takeRoute } from "./queue_take.ts";

/** Routes of queues. */
export function queueRoutes(context: AppContext, lines: QueueLines) {
  const { counts } = lines;
  const reclaimer = new QueueReclaimer(context);
  return tagged("Queues", [
    enqueueRoute,
    takeRoute(lines, reclaimer),
    extendRoute(reclaimer),
    ackRoute(reclaimer),
    releaseRoute(counts, reclaimer),
    redriveRoute(counts),
    ...queueJobRoutes,
    adoptRoute,
    ...queueStatsRoutes(() => lines.prefixes()),
  ]);
}
