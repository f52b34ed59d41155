/**
 * The destinations of an import: the cluster, or the preview of `--dry-run`.
 *
 * @module
 */
import { Buffer } from "node:buffer";
import { contentTypeV8, jsonOfV8, utf8Text } from "../../node/values.ts";
import { isItemKey } from "../../queues/formats/queue_item.ts";
import { roleInType } from "../../queues/formats/role_type.ts";
import type { CliError } from "../support/cli_error.ts";
import { grouped, shorten, visible } from "../support/output.ts";
import type { ServerCalls } from "../support/server_calls.ts";
import { batchOperationOf } from "./batch_body.ts";
import { type Change, keyLabel } from "./changes.ts";
import { type LimitOptions, RejectionChecker } from "./cluster_limits.ts";
import { isJobChange, type JobChange, JobImport, withTakenAsJobs } from "./job_import.ts";
import type { LeaseCopies } from "./lease_copies.ts";
import { type Outcomes, writeWithLeases } from "./leased_writes.ts";
import { applyUnlessLocked, mayConcernLock } from "./lock_guard.ts";
import type { ImportReport } from "./report.ts";
import type { ImportSender, OperationResult } from "./sender.ts";

export interface ImportTarget {
  apply(changes: readonly Change[]): Promise<void>;
  /** Called before `finish` if the whole source was read. Never rejects. */
  complete?(): Promise<void>;
  /** Releases resources and returns the summary. Called once. */
  finish(): { readonly text: string; readonly json: object; readonly error?: CliError };
}

const previewCountMax = 10;
const previewLengthMax = 200;

/** Returns a target that writes to the cluster. It leaves held locks and existing jobs alone. */
export function writingTarget(
  sender: ImportSender,
  { report, client, leases }: {
    readonly report: ImportReport;
    readonly client: ServerCalls;
    readonly leases: LeaseCopies;
  },
): ImportTarget {
  let jobImport: JobImport | undefined;
  const skipped = { locked: 0, existingJobs: 0 };
  const count = ({ id, line, operation }: Change, result: OperationResult): void => {
    const { status, code = "refused", detail = "" } = result;
    if (status >= 300) report.fail({ line, key: keyLabel(id), reason: `${code}: ${detail}` });
    else if (operation.op === "set") report.doneCount++;
    else report.deletedCount++;
  };
  const send = async (changes: readonly Change[]): Promise<Outcomes> => {
    const results = await sender.send(changes.map(batchOperationOf));
    return results.map((result, index) => [changes[index], result]);
  };
  const sendLocks = async (
    changes: readonly Change[],
  ): Promise<Outcomes> => [...await applyUnlessLocked(sender, changes)];
  const write = async (changes: readonly Change[], sendAll: typeof send): Promise<void> => {
    for (const [change, result] of await writeWithLeases(changes, sendAll, { leases, report })) {
      if (result === undefined) skipped.locked++;
      else count(change, result);
    }
  };
  const openJobs = (): JobImport => jobImport ??= new JobImport(client, sender);
  const writeJobs = async (changes: readonly JobChange[]): Promise<void> => {
    if (changes.length === 0) return;
    for (const [change, result] of await openJobs().apply(changes)) {
      if (result !== undefined) count(change, result);
      else if (isItemKey(change.id)) skipped.existingJobs++;
    }
  };
  return {
    async apply(changes) {
      for (const { id, operation } of changes) {
        if (roleInType(operation) === "receipt") openJobs().noteReceipt(id);
      }
      const [ordinary, locks, jobs]: [Change[], Change[], JobChange[]] = [[], [], []];
      for (const change of await withTakenAsJobs(client, changes)) {
        if (isJobChange(change)) jobs.push(change);
        else (mayConcernLock(change) ? locks : ordinary).push(change);
      }
      // Nothing may still run when the import reports a failure.
      const outcomes = await Promise.allSettled([
        write(ordinary, send),
        write(locks, sendLocks),
        writeJobs(jobs),
      ]);
      for (const outcome of outcomes) if (outcome.status === "rejected") throw outcome.reason;
    },
    finish() {
      jobImport?.close();
      const { doneCount, deletedCount } = report;
      const { locked, existingJobs } = skipped;
      report.note("skipped locks that are held at present", locked);
      report.note("skipped jobs that still exist", existingJobs);
      const deleted = deletedCount === 0 ? "" : `, deleted ${grouped(deletedCount)}`;
      return {
        text: `imported ${grouped(doneCount)} entries${deleted}`,
        json: {
          imported: doneCount,
          deleted: deletedCount || undefined,
          locked: locked || undefined,
          existingJobs: existingJobs || undefined,
        },
      };
    },
  };
}

/** Returns a target that counts entries, shows the first few, and reports those that would fail. */
export function previewTarget(
  format: string,
  { report, ...limits }: LimitOptions & { readonly report: ImportReport },
): ImportTarget {
  const first: { key: string; contentType: string; preview: string; ttl?: string }[] = [];
  const checker = new RejectionChecker(limits);
  return {
    async apply(given) {
      const reasons = await checker.reasonsFor(given);
      const changes = given.filter(({ id, line }, index) => {
        const reason = reasons[index];
        if (reason !== undefined) report.fail({ line, key: keyLabel(id), reason });
        return reason === undefined;
      });
      const setCount = changes.filter(({ operation }) => operation.op === "set").length;
      report.doneCount += setCount;
      report.note("keys to delete", changes.length - setCount);
      report.note("keys to attach to their lease", changes.filter(({ lease }) => lease).length);
      for (const { id, operation } of changes.slice(0, previewCountMax - first.length)) {
        if (operation.op !== "set") continue;
        const { contentType, ttl, valueBase64 } = operation;
        const bytes = Buffer.from(valueBase64, "base64");
        const text = contentType === contentTypeV8 ? jsonOfV8(bytes) : utf8Text(bytes);
        const preview = shorten(text ?? `(${grouped(bytes.length)} bytes)`, previewLengthMax);
        first.push({ key: keyLabel(id), contentType, preview, ttl });
      }
    },
    finish() {
      const lines = first.map(({ key, contentType, preview, ttl }) =>
        visible(`${key}  ${contentType}${ttl === undefined ? "" : `  ttl ${ttl}`}  ${preview}`)
      );
      const total = `would import ${grouped(report.doneCount)} entries`;
      return {
        text: [`format: ${format}`, ...lines, total].join("\n"),
        json: { dryRun: true, format, first, entries: report.doneCount },
      };
    },
  };
}
