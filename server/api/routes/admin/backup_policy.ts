/**
 * `/v1/admin/backup-policy`: the recovery window and the schedules of an archive.
 *
 * @module
 */
import {
  type ArchiveState,
  type BackupPolicy,
  expireTimelines,
  keepsLess,
  type PolicyChange,
  policyFieldNames,
  policyFields,
} from "../../../node/mod.ts";
import { isUsableSchedule } from "../../../config/archive_settings.ts";
import { settingBounds } from "../../../config/settings.ts";
import type { Archivers } from "../../../requests/forwarding/archivers.ts";
import type { AppContext } from "../../../requests/context/context.ts";
import { route, tagged, writeProblems } from "../../../requests/exchange/route.ts";
import { traits } from "../../../requests/exchange/route_traits.ts";
import { RequestError } from "../../../formats/errors.ts";
import {
  flag,
  integerText,
  keepDuration,
  textField,
  unreadable,
  type ValuesOf,
  word,
} from "../../../formats/fields.ts";
import { described, objectSchema } from "../../../formats/schemas.ts";
import { timeOrNull } from "../../archive_tasks/archive_tasks.ts";
import { archiveTarget } from "./backups.ts";

const path = "/v1/admin/backup-policy";

const schedule = textField(
  'never, or a cron expression that occurs, such as "0 3 * * 0"',
  (given) => given.length <= 256 && isUsableSchedule(given, Date.now()) ? given : undefined,
);

const changeQuery = {
  keep: keepDuration(...settingBounds("backupKeep")),
  keep_full: integerText(...settingBounds("backupKeepFull")),
  full: schedule,
  differential: schedule,
  incremental: schedule,
  drill: schedule,
  reset: word(...Object.values(policyFieldNames)),
};

const source = { type: "string", enum: ["url", "command", "flag", "stored", "default"] } as const;

export const backupPolicySchema = objectSchema("BackupPolicy", {
  target: "string",
  values: objectSchema("BackupPolicyValues", {
    keepMs: described(
      "number|null",
      "Recovery window; null if it is unknown, so that nothing expires",
    ),
    keepFullCount: "number",
    full: "string",
    differential: "string",
    incremental: "string",
    drill: "string",
  }),
  sources: objectSchema("BackupPolicySources", {
    keepMs: source,
    keepFullCount: source,
    full: source,
    differential: source,
    incremental: source,
    drill: source,
  }),
  deletesBefore: described(
    "string|null",
    "In a dry run: the time before which the change deletes backups",
  ),
});

/** Routes of the backup policy. */
export function backupPolicyRoutes(archivers: Archivers) {
  return tagged("Backup", [
    route({
      method: "GET",
      path,
      operation: "getBackupPolicy",
      traits: traits.localRead,
      summary: "Get the recovery window and the backup schedules",
      query: { target: archiveTarget },
      forms: ["json"],
      answer: backupPolicySchema,
      problems: ["not_found", "no_leader"],
      handle: (exchange, given) =>
        archivers.answer(exchange, given.target, async ({ target }) => {
          const { context, deadlineMs } = exchange;
          const policy = await context.node.archives.policy(target, { deadlineMs });
          return exchange.answerObject({ target, ...policy, deletesBefore: null });
        }),
    }),
    route({
      method: "POST",
      path,
      operation: "changeBackupPolicy",
      traits: traits.localAdmin,
      summary: "Change the recovery window or the backup schedules",
      parameters: {
        keep: "Recovery window",
        keep_full: "Minimum number of full backups to keep",
        full: "Schedule of full backups",
        differential: "Schedule of differential backups",
        incremental: "Schedule of incremental backups",
        drill: "Schedule of restore drills",
        reset: "Field that returns to its flag, or else to its default",
        dry_run: "Only report the resulting policy and what it would delete",
      },
      query: { target: archiveTarget, ...changeQuery, dry_run: flag },
      forms: ["json"],
      answer: backupPolicySchema,
      problems: [...writeProblems, "not_found", "refused", "archive_failed"],
      handle: (exchange, { target: named, dry_run: isDryRun, ...given }) =>
        archivers.answer(exchange, named, async (archive) => {
          const { context, deadlineMs } = exchange;
          const { archives } = context.node;
          const { target } = archive;
          const change = readChange(given);
          const current = await archives.policy(target, { deadlineMs });
          const fixed = policyFields.find((field) =>
            field in change.set && current.sources[field] === "url"
          );
          if (fixed !== undefined) {
            const message =
              `Cannot set ${policyFieldNames[fixed]}: a parameter of --archive ${target} ` +
              "overrides it; remove the parameter first";
            throw new RequestError("refused", message);
          }
          const next = await archives.policy(target, { deadlineMs, change });
          if (!isDryRun) await archives.changePolicy(target, change, { deadlineMs });
          const deletesBefore = isDryRun && keepsLess(next.values, current.values)
            ? await previewExpiry(context, archive, next.values)
            : null;
          return exchange.answerObject({ target, ...next, deletesBefore });
        }),
    }),
  ]);
}

function readChange(
  { keep, keep_full, reset: resetName, ...schedules }: ValuesOf<typeof changeQuery>,
): PolicyChange {
  const given = Object.entries({ keepMs: keep, keepFullCount: keep_full, ...schedules })
    .filter(([, value]) => value !== undefined);
  const reset = policyFields.filter((field) => policyFieldNames[field] === resetName);
  if (given.length > 0 && reset.length > 0) {
    throw unreadable({ parameter: "reset" }, "it cannot be combined with new values");
  }
  if (given.length + reset.length === 0) {
    throw new RequestError(
      "invalid_request",
      "Cannot change the backup policy: no field was given",
    );
  }
  return { set: Object.fromEntries(given), reset };
}

/** Returns the oldest time that stays restorable under a policy, or null if it deletes nothing now. */
async function previewExpiry(
  { node: { archives }, clock }: AppContext,
  { target, past: timeline }: ArchiveState,
  { keepMs, keepFullCount }: BackupPolicy,
): Promise<string | null> {
  const store = archives.store(target);
  if (store === undefined || keepMs === null) return null;
  const request = { store, clock, timeline, source: archives.source, keepMs, keepFullCount };
  const { deletedCount, start } = await expireTimelines({ ...request, isDryRun: true });
  return deletedCount > 0 ? timeOrNull(start ?? clock.wallMicros() - keepMs * 1_000) : null;
}
