/**
 * What the queues have done on this node. Metrics may be public, so they name no queue.
 *
 * @module
 */

/** The counters behind `ankylo_queue_*`. */
export class QueueCounts {
  takeCount = 0;
  retakeCount = 0;
  lastAttemptCount = 0;
  releaseCount = 0;
  redriveCount = 0;
  waitMs = 0;
}
