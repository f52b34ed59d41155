/**
 * Follows a job that a page has started, and shows its progress or its end.
 *
 * @module
 */
import { serverNow } from "../core/ask.js";
import { useAnswer } from "../core/live.js";
import { htm, useState } from "../core/view.js";
import { tellJob } from "../core/words.js";

/**
 * Returns the newest state of a job, and the function that takes the response that starts one.
 *
 * A job does not outlive its node, so one that is no longer known has failed.
 */
export function useJob() {
  const [job, follow] = useState(null);
  const isRunning = job?.state === "running";
  const { value, problem } = useAnswer(isRunning ? `/v1/admin/jobs/${job.id}` : null, 1_000);
  if (!isRunning) return [job, follow];
  const finishedAt = new Date(serverNow()).toISOString();
  const newest = problem?.status === 404
    ? { ...job, state: "failed", reason: problem.message, finishedAt }
    : { ...value ?? job, isUnknown: problem !== undefined };
  if (newest.state !== "running") follow(newest);
  return [newest, follow];
}

/** One line about a job. `tellResult` describes the result of one that has succeeded. */
export function JobStatus({ job, tellResult }) {
  if (!job) return null;
  const { title, detail } = tellJob(job, serverNow());
  const hasSucceeded = job.state === "done" && !job.reason;
  const tone = job.reason ? "critical" : job.waiting || job.isUnknown ? "warning" : "soft";
  return htm`<p class=${`job-status ${tone}`}>
    <b>${title}:</b> ${job.isUnknown ? "state unknown, its node does not respond" : detail}${
      hasSucceeded && tellResult && `. ${tellResult(job.result)}`
    }
  </p>`;
}
