/**
 * `/v1/admin/backups` and `/v1/admin/restore-points`: the backups of the cluster, and names for moments.
 *
 * @module
 */
import {
  ArchiveError,
  type ArchiveNews,
  type ArchiveObserver,
  type ArchiveState,
  deleteRestorePoint,
  ignoreArchiveError,
  type ObjectDamage,
  type ObjectStore,
  putRestorePoint,
  ShardError,
  timelinesOf,
  withCopies,
} from "../../../node/mod.ts";
import {
  archiveTasks,
  checkTaskParameters,
  runArchiveTask,
  taskQuery,
  type TaskTools,
} from "../../archive_tasks/archive_tasks.ts";
import { backupsSchema, readBackups, readUsablePoints } from "../../archive_tasks/backups_view.ts";
import { verificationFailure } from "../../archive_tasks/verification_failure.ts";
import type { KeepTerms } from "../../../config/archive_settings.ts";
import type { AppContext } from "../../../requests/context/context.ts";
import { RequestError } from "../../../formats/errors.ts";
import type { Archivers } from "../../../requests/forwarding/archivers.ts";
import { route, tagged, writeProblems } from "../../../requests/exchange/route.ts";
import { traits } from "../../../requests/exchange/route_traits.ts";
import { required, textField, word } from "../../../formats/fields.ts";
import { listSchema, objectSchema, time } from "../../../formats/schemas.ts";
import { timeText } from "../../../formats/times.ts";
import { jobResponse, type Jobs } from "./jobs.ts";
import { ignore, isolateInvariants } from "../../../../storage/env/mod.ts";

/** The parameter that chooses among several archives. */
export const archiveTarget = textField(
  "the URL of an archive, as /v1/admin/archive shows it",
  (given) => given === "" ? undefined : given,
);
/** Jobs that need the cluster. */
const makings = ["full", "incremental", "differential", "drill"] as const;

/** No name can be taken for a time, a versionstamp or `latest`. */
const pointName = textField(
  "a letter and up to 62 letters, digits and . _ -, but not latest or now",
  (given) =>
    /^[A-Za-z][A-Za-z0-9._-]{0,62}$/.test(given) && !/^(latest|now)$/i.test(given)
      ? given
      : undefined,
);
/** Time in which a new moment comes into an archive that works, also right after a start of all nodes. */
const archivedMsMax = 180_000;
const pointsPath = "/v1/admin/restore-points";
const pointSchema = objectSchema("RestorePoint", { name: "string", time });

export const restorePointsSchema = objectSchema("RestorePoints", {
  points: listSchema(pointSchema),
});

/** Routes of backups. */
export function backupRoutes(jobs: Jobs, archivers: Archivers) {
  return tagged("Backup", [
    route({
      method: "GET",
      path: "/v1/admin/backups",
      operation: "getBackups",
      traits: traits.localRead,
      summary: "List backups and the point-in-time recovery window",
      query: { target: archiveTarget },
      forms: ["json"],
      answer: backupsSchema,
      problems: ["not_found", "no_leader", "archive_failed"],
      handle: (exchange, given) =>
        archivers.answer(exchange, given.target, async (archive) => {
          const store = storeOf(exchange.context, archive);
          const { target, past } = archive;
          const { archives } = exchange.context.node;
          const url = archives.targets().findLast((one) => one.target === target)?.url;
          // The status must agree with this listing.
          await archives.reassess(target).catch(ignoreArchiveError);
          const { damaged } = archives.status(target)?.window ?? {};
          const { found, observer } = damageCollector();
          const view = await readBackups(
            { target, url, past, store },
            { damaged, observer, isOwn: true },
          );
          if (found.length > 0) {
            await archives.reassess(target, { damaged: found }).catch(ignoreArchiveError);
          }
          return exchange.answerObject(view);
        }),
    }),
    route({
      method: "POST",
      path: "/v1/admin/backups",
      operation: "startBackupJob",
      traits: traits.localAdmin,
      summary: "Start a backup, a restore drill or archive maintenance",
      parameters: {
        type: "Kind of backup or maintenance task",
        name: "For keep: name of the permanent backup",
        at: "For keep: point in time to preserve",
        keep: "For expire: recovery window to retain",
        keep_full: "For expire: minimum number of full backups to retain",
        past: "For verify, expire, keep and check: timeline to work on",
        drop_past: "For expire: timeline, or TIMELINE/kept/NAME, to delete entirely",
        dry_run: "For expire: only report what would be deleted",
      },
      query: {
        type: required(word(...makings, ...archiveTasks)),
        target: archiveTarget,
        ...taskQuery,
      },
      ...jobResponse,
      problems: ["not_found", "no_leader"],
      handle: (exchange, { type, target, ...given }) =>
        archivers.answer(exchange, target, (archive) => {
          const { node, clock } = exchange.context;
          const { archives } = node;
          checkTaskParameters(type, given);
          const parameters = { type, target: archive.target };
          const waiting = (): string | undefined => {
            const { jobError, waiting, shippingJob } = archives.status(archive.target) ?? {};
            return jobError ?? waiting ?? shippingJob?.failure;
          };
          const making = makings.find((known) => known === type);
          if (making !== undefined) {
            return jobs.start(exchange, {
              kind: "backup",
              parameters,
              waiting,
              failureOf: (report) =>
                "isPassed" in report && !report.isPassed
                  ? String(Object(report).reason)
                  : undefined,
              run: async (onProgress) =>
                withTimes(await archives.run(archive.target, making, onProgress)),
            });
          }
          const store = storeOf(exchange.context, archive);
          const task = type as typeof archiveTasks[number];
          return jobs.start(exchange, {
            kind: "backup",
            // A dry run is not the running job that deletes, nor one name that which keeps another.
            parameters: { ...parameters, ...given },
            // The other tasks do not wait for the log or for backups.
            waiting: task === "check" ? waiting : undefined,
            failureOf: task === "verify" ? verificationFailure : undefined,
            async run(onProgress) {
              const { found: damaged, observer } = damageCollector();
              let deletion: ArchiveNews["deletion"];
              const { past } = archive;
              const scratch = () => node.scratch();
              const tools: TaskTools = {
                store,
                clock,
                past,
                source: archives.source,
                terms: task === "expire" ? await keepTermsOf(exchange, archive) : undefined,
                onProgress,
                scratch,
                damaged: archives.status(archive.target)?.window?.damaged,
                observer,
                onDeleted: (deleted) => deletion = deleted,
                recordLoss: (reason) => archives.recordDeletion(`${archive.target}: ${reason}`),
                cluster: {
                  timelines: timelinesOf(archive),
                  findLosses: (untracked, isPartial) =>
                    archives.findLosses(archive.target, { damaged, untracked, isPartial })
                      .catch(ignore(ShardError)).catch(ignoreArchiveError),
                },
              };
              const isOwnCheck = task === "check" && (given.past ?? past) === past;
              // A task uses only the archive and scratch files.
              const result = await isolateInvariants(() => runArchiveTask(task, tools, given))
                .catch(async (error) => {
                  if (isOwnCheck && isRefusal(error)) {
                    await archives.recordCheck(archive.target, error.message);
                  }
                  throw error;
                })
                // The hourly survey reports an archive that cannot be listed.
                .finally(() =>
                  archives.reassess(archive.target, { damaged, deletion, mayBeRepaired: true })
                    .catch(ignoreArchiveError)
                );
              if (task !== "check") return result;
              if (isOwnCheck) await archives.recordCheck(archive.target, null);
              const startedAtMs = clock.monotonicMs();
              const deadlineMs = startedAtMs + archivedMsMax;
              const version = exchange.context.database.versionNow;
              await archives.archived(archive.target, { version, deadlineMs });
              const archivedMs = clock.monotonicMs() - startedAtMs;
              const threats = archives.status(archive.target)?.window?.threats ?? [];
              return { ...result, archivedMs, threats };
            },
          });
        }),
    }),
    route({
      method: "GET",
      path: pointsPath,
      operation: "getRestorePoints",
      traits: traits.localRead,
      summary: "List restore points",
      query: { target: archiveTarget },
      forms: ["json"],
      answer: restorePointsSchema,
      problems: ["not_found", "no_leader", "archive_failed"],
      handle: (exchange, { target }) =>
        archivers.answer(exchange, target, async (archive) => {
          const found = await readUsablePoints(
            storeOf(exchange.context, archive),
            archive.past,
          );
          return exchange.answerObject({
            points: found.map(({ name, version }) => ({ name, time: timeText(version) })),
          });
        }),
    }),
    route({
      method: "POST",
      path: pointsPath,
      operation: "createRestorePoint",
      traits: traits.localAdmin,
      summary: "Create a restore point and wait until it is archived",
      parameters: { name: "Name of the restore point" },
      query: { name: required(pointName), target: archiveTarget },
      forms: ["json"],
      answer: pointSchema,
      problems: [...writeProblems, "not_found", "refused", "archive_failed"],
      handle: (exchange, { name, target }) =>
        archivers.answer(exchange, target, async (archive) => {
          const { context, deadlineMs } = exchange;
          const { archives } = context.node;
          const store = storeOf(context, archive);
          const folder = `${archive.past}/`;
          const before = archives.status(archive.target);
          if (before?.isProtected !== true) {
            throw refused("the first full backup has not completed");
          }
          if ((await readUsablePoints(store, archive.past)).some((point) => point.name === name)) {
            throw refused(`${name} already exists; delete it first`);
          }
          // The name may be that of an expired point, which is no longer listed.
          await deleteRestorePoint(store, archive.past, name);
          const version = await archives.archived(archive.target, { deadlineMs });
          const after = archives.status(archive.target);
          if (after?.gapCount !== before.gapCount || after.state.past !== archive.past) {
            throw refused("log archiving was interrupted; try again");
          }
          await putRestorePoint(withCopies(store), folder, { name, version });
          return exchange.answerObject({ name, time: timeText(version) });
        }),
    }),
    route({
      method: "DELETE",
      path: pointsPath,
      operation: "deleteRestorePoint",
      traits: traits.localAdmin,
      summary: "Delete a restore point, keeping its backups",
      parameters: { name: "Name of the restore point" },
      query: { name: required(pointName), target: archiveTarget },
      forms: ["json"],
      answer: objectSchema("RestorePointDeleted", { deleted: "boolean" }),
      problems: ["not_found", "no_leader", "archive_failed"],
      handle: (exchange, { name, target }) =>
        archivers.answer(exchange, target, async (archive) => {
          const store = storeOf(exchange.context, archive);
          const deleted = await deleteRestorePoint(store, archive.past, name);
          return exchange.answerObject({ deleted });
        }),
    }),
  ]);
}

/** Tells whether an error lasts until an operator acts. The archiver notices outages and damage by itself. */
function isRefusal(error: unknown): error is ArchiveError {
  return error instanceof ArchiveError && ["store_refused", "key_missing"].includes(error.code);
}

/** Returns an observer that lists the damage. A gap needs no report, because a survey follows anyway. */
function damageCollector(): { readonly found: ObjectDamage[]; readonly observer: ArchiveObserver } {
  const found: ObjectDamage[] = [];
  return { found, observer: { onDamage: (one) => void found.push(one), onChange() {} } };
}

/** Returns the limits that the backup policy sets for a manual expiry. */
async function keepTermsOf(
  { context, deadlineMs }: { readonly context: AppContext; readonly deadlineMs: number },
  { target }: ArchiveState,
): Promise<KeepTerms> {
  const { values } = await context.node.archives.policy(target, { deadlineMs });
  return { keepMs: values.keepMs ?? undefined, keepFullCount: values.keepFullCount };
}

/** Returns the result of a job with times in the place of versions. */
function withTimes(result: object): object {
  return Object.fromEntries(
    Object.entries(result).map(([name, value]) => {
      if (name === "kind") return ["type", value];
      if (name === "to" || name === "version") return ["time", timeText(Number(value))];
      return name === "from" ? [name, value === 0 ? null : timeText(Number(value))] : [name, value];
    }),
  );
}

/** Returns the store of an archive for which this node works. */
function storeOf({ node }: AppContext, { target }: ArchiveState): ObjectStore {
  const store = node.archives.store(target);
  if (store !== undefined) return store;
  throw new RequestError("no_leader", `This node is no longer the archiver of ${target}`);
}

function refused(reason: string): RequestError {
  return new RequestError("refused", `Cannot create the restore point: ${reason}`);
}
