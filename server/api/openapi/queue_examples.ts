/**
 * Examples of the routes for queues.
 *
 * @module
 */
import type { Examples } from "./example_parts.ts";

const queueStats = {
  ready: 120,
  delayed: 3,
  leased: 8,
  dead: 2,
  remote: 0,
  oldestAgeMs: 1_450,
  countedAt: "2026-12-27T11:43:09.601809Z",
};

export const queueExamples: Examples = {
  putItem: {
    url: "/v1/queue/mail?job_id=welcome-ada",
    body: "welcome ada",
    response: {
      id: "0006639c0fb109ba-3c58b014-00",
      jobId: "welcome-ada",
      added: true,
      versionstamp: "0006639c0fb10f200000",
    },
  },
  getQueuedJob: {
    url: "/v1/queues/mail/jobs/welcome-ada",
    response: {
      id: "0006639c0fb109ba-3c58b014-00",
      jobId: "welcome-ada",
      value: "welcome ada",
      contentType: "text/plain",
      state: "ready",
      tries: 0,
      due: "2026-12-27T11:43:09.579569Z",
    },
  },
  takeItem: {
    url: "/v1/queue/mail/take?for=1m",
    response: {
      id: "0006639c134632d1-3c58b014-01",
      jobId: "welcome-ada",
      value: "welcome ada",
      contentType: "text/plain",
      tries: 1,
      until: "2026-12-27T11:44:09.579569Z",
    },
  },
  keepItem: {
    url: "/v1/queue/mail/0006639c134632d1-3c58b014-01?for=1m",
    response: {
      id: "0006639c134695bf-3c58b014-01",
      until: "2026-12-27T11:44:09.604895Z",
      versionstamp: "0006639c0fb18af70000",
    },
  },
  releaseItem: {
    url: "/v1/queues/mail/release",
    body: { id: "0006639c134695bf-3c58b014-01", reason: "mailbox full", delay: "1m" },
    response: {
      id: "0006639c13468a11-3c58b014-01",
      dead: false,
      due: "2026-12-27T11:44:09.601809Z",
      versionstamp: "0006639c0fb303120000",
    },
  },
  cancelQueuedJob: {
    url: "/v1/queues/mail/jobs/welcome-ada",
    response: { cancelled: true, state: "delayed", versionstamp: "0006639c0fb201830000" },
  },
  endItem: {
    url: "/v1/queue/mail/0006639c13468a11-3c58b014-01",
    response: { deleted: true, versionstamp: "0006639c0fb201830000" },
  },
  redriveItems: {
    url: "/v1/queues/mail/redrive",
    response: { redriven: 2, skipped: 0, more: false, before: "0006639c0fb303120000" },
  },
  purgeItems: {
    url: "/v1/queues/mail/purge",
    response: { purged: 2, more: false, before: "0006639c0fb303120000" },
  },
  adoptItems: {
    url: "/v1/queues/mail/adopt?from=east",
    response: { adopted: 2, more: false, after: null },
  },
  getQueue: { url: "/v1/queue/mail", response: queueStats },
  listQueues: {
    url: "/v1/queues",
    response: { queues: [{ name: "mail", ...queueStats }], more: false, complete: true },
  },
};
