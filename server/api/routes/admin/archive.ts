/**
 * `/v1/admin/archive`: how far the log is archived, and what would be lost with the cluster.
 *
 * @module
 */
import type { ArchiveState, ArchiveStatus } from "../../../node/mod.ts";
import type { AppContext } from "../../../requests/context/context.ts";
import { RequestError, withTimes } from "../../../formats/errors.ts";
import { archiverOf, type Archivers } from "../../../requests/forwarding/archivers.ts";
import { route, tagged, writeProblems } from "../../../requests/exchange/route.ts";
import { traits } from "../../../requests/exchange/route_traits.ts";
import { flag, required } from "../../../formats/fields.ts";
import { described, listSchema, nullable, objectSchema, time } from "../../../formats/schemas.ts";
import { isSecondary, secondaryRoles } from "../../../formats/roles.ts";
import { timeText } from "../../../formats/times.ts";
import { archiveTarget } from "./backups.ts";
import { shellWord } from "../keys/query_plans.ts";
import type { TypeOf } from "../../../formats/schema_types.ts";
import { electionWaitMs } from "../../../node/defaults.ts";

const windowSchema = objectSchema("RecoveryWindow", {
  state: described(
    { type: "string", enum: ["restorable", "threatened", "none", "unknown"] },
    "Restorable: any time in the spans can be restored, unless there is damage that nothing has read yet",
  ),
  spans: described(
    listSchema(objectSchema("Span", { from: time, to: time })),
    "Times that are not known to be lost, oldest first",
  ),
  threats: listSchema({ type: "string" }),
});

const archiveSchema = objectSchema("Archive", {
  target: described("string", "URL of the archive, without secrets"),
  url: described("string|null", "With endpoint, region and addressing style, if they are known"),
  node: described("string|null", "Archiver node; null if it was removed"),
  past: described("string", "Timeline being written"),
  phase: { type: "string", enum: ["watching", "comparing", "shipping", "waiting", "silent"] },
  waiting: described("string|null", "Why archiving is paused"),
  protected: described("boolean", "True once a full backup and the log after it are archived"),
  rpoMs: described("number|null", "Age of the latest recovery point; null if there is none"),
  archivedTo: described(time, "All writes up to this time are archived, except for gaps"),
  backlogBytes: described("number|null", "Bytes of log not yet archived"),
  gaps: listSchema(objectSchema("ArchiveGap", { from: time, to: time, reason: "string" })),
  "window?": windowSchema,
  job: nullable(objectSchema("ArchiveJob", {
    type: "string",
    doneBytes: "number",
    totalBytes: "number",
    startedAt: "string",
    "waiting?": described("string", "The error after which it waits to try again"),
  })),
  lastFull: described("string|null", "Time of the last full backup"),
  lastBackup: described("string|null", "Time of the last backup of any kind"),
  lastDrill: nullable(objectSchema("Drill", {
    time: "string",
    passed: "boolean",
    rpoMs: "number|null",
    rtoMs: "number|null",
    reason: "string|null",
  })),
});

/** Time that is left for the answer once the log has not come into the archive. */
const graceMs = 1_000;
/** Time for a first archiver to take its place. A cluster without a leader gets none. */
const claimMsMin = 3_000;

/** An archive in an answer. */
type ArchiveObject = TypeOf<typeof archiveSchema>;

export const archivesSchema = objectSchema("Archives", {
  archives: listSchema(archiveSchema),
  "role?": described({ type: "string", enum: secondaryRoles }, "Absent on the primary"),
  "follows?": described("string", "On a standby, URL of the archive that it follows"),
});

/** Routes of archives. */
export function archiveRoutes(archivers: Archivers) {
  return tagged("Backup", [
    route({
      method: "GET",
      path: "/v1/admin/archive",
      operation: "getArchive",
      traits: traits.localRead,
      summary: "Get archiving progress and the recovery point of each archive",
      parameters: {
        up_to_now: "First wait until all writes so far are archived, if the store is reachable",
      },
      query: { up_to_now: flag },
      forms: ["json"],
      answer: archivesSchema,
      async handle(exchange, { up_to_now: isUpToNow = false }) {
        const { context, deadlineMs } = exchange;
        const { database, clock, node: { archives } } = context;
        if (archives.states().length === 0) {
          // After a first start the cluster does not know of its archives yet.
          const soonMs = Math.min(
            deadlineMs - graceMs,
            clock.monotonicMs() + electionWaitMs(context.config, claimMsMin),
          );
          await archives.claimed({ deadlineMs: soonMs });
        }
        if (isUpToNow) {
          const own = archives.states()
            .filter(({ target }) => archives.status(target)?.phase === "shipping");
          // Without a version of now, a quiet cluster would end at its last write.
          const waiting = { version: database.versionNow, deadlineMs: deadlineMs - graceMs };
          // What keeps the log back is in the answer.
          await Promise.allSettled(own.map(({ target }) => archives.archived(target, waiting)));
        }
        const found = await archivers.gather<ArchiveObject>(
          exchange,
          (state) => archiveObject(context, state, archives.status(state.target)),
          (answer) => answer.archives as readonly ArchiveObject[],
        );
        const all = archives.states()
          .toSorted((left, right) => left.target < right.target ? -1 : 1)
          .map((state) =>
            found.find(({ target }) => target === state.target) ??
              archiveObject(context, state, undefined)
          );
        const role = isSecondary(exchange.role) ? exchange.role.name : undefined;
        const follows = role === "standby" ? context.node.standby?.here?.from : undefined;
        return exchange.answerObject({ archives: all, role, follows });
      },
    }),
    route({
      method: "DELETE",
      path: "/v1/admin/archive",
      operation: "forgetArchive",
      traits: traits.localAdmin,
      summary: "Deregister an unused archive and release the versions retained for it",
      parameters: { target: "Archive URL" },
      query: { target: required(archiveTarget) },
      forms: ["json"],
      answer: objectSchema("ArchiveForgotten", { forgotten: { const: true } }),
      problems: [...writeProblems, "not_found", "refused"],
      async handle(exchange, { target = "" }) {
        const { deadlineMs, context } = exchange;
        const outcome = await context.node.archives.forget(target, { deadlineMs });
        if (outcome.isDone) return exchange.answerObject({ forgotten: true });
        const { code, reason } = outcome;
        throw new RequestError(
          code === "in_use" ? "refused" : "not_found",
          `Cannot forget ${target}: ${reason}`,
        );
      },
    }),
  ]);
}

/** Says what may be wrong where no node tells of an archive. */
function unattended(target: string, node: string | null): string {
  return `no active archiver: ${
    node ?? "its node"
  } is unreachable, was started without this archive, or has no quorum. If the archive is ` +
    `no longer in use, run: ankylo archive forget ${shellWord(target)}`;
}

function archiveObject(
  context: AppContext,
  state: ArchiveState,
  status: ArchiveStatus | undefined,
): ArchiveObject {
  const { target, past, position } = state;
  const node = archiverOf(context, state) ?? null;
  const timeOf = (atMs: number) => new Date(atMs).toISOString();
  // To the microsecond: a time just before the first backup cannot be restored.
  const exactTimeOf = (atMs: number | undefined) =>
    atMs === undefined ? null : timeText(Math.round(atMs * 1_000));
  const { job, jobError, lastDrill, window, gaps = [] } = status ?? {};
  return {
    target,
    url: context.node.archives.targets().findLast((one) => one.target === target)?.url ?? null,
    node,
    past,
    phase: status?.phase ?? "silent",
    waiting: status === undefined ? unattended(target, node) : status.waiting ?? null,
    protected: status?.isProtected ?? false,
    rpoMs: status?.rpoMs ?? null,
    archivedTo: timeText(position),
    backlogBytes: status?.backlogBytes ?? null,
    gaps: gaps.map(({ from, to, reason }) => ({ from: timeText(from), to: timeText(to), reason })),
    window: {
      state: window?.state ?? "unknown",
      spans: window?.spans.map(({ from, to }) => ({ from: timeText(from), to: timeText(to) })) ??
        [],
      threats: (window?.threats ?? state.window?.threats ?? []).map((threat) => withTimes(threat)),
    },
    job: job === undefined ? null : {
      type: job.kind,
      doneBytes: job.doneBytes,
      totalBytes: job.totalBytes,
      startedAt: timeOf(job.startedAtMs),
      ...jobError && { waiting: jobError },
    },
    lastFull: exactTimeOf(status?.lastFullAtMs),
    lastBackup: exactTimeOf(status?.lastBackupAtMs),
    lastDrill: lastDrill === undefined ? null : {
      time: timeOf(lastDrill.atMs),
      passed: lastDrill.isPassed,
      rpoMs: lastDrill.rpoMs ?? null,
      rtoMs: lastDrill.rtoMs ?? null,
      reason: lastDrill.reason ?? null,
    },
  };
}
