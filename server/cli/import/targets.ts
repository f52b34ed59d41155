/**
 * The destinations of an import: the cluster, or the preview of `--dry-run`.
 *
 * @module
 */
import { Buffer } from "node:buffer";
import { contentTypeV8, jsonOfV8, utf8Text } from "../../node/mod.ts";
import type { CliError } from "../support/cli_error.ts";
import { grouped, shorten, visible } from "../support/output.ts";
import { type Change, keyLabel } from "./changes.ts";
import { type LimitOptions, rejectionChecker } from "./cluster_limits.ts";
import type { ImportReport } from "./report.ts";
import type { ImportSender } from "./sender.ts";

export interface ImportTarget {
  apply(changes: readonly Change[]): Promise<void>;
  /** Called before `finish` if the whole source was read. Never rejects. */
  complete?(): Promise<void>;
  /** Releases resources and returns the summary. Called once. */
  finish(): { readonly text: string; readonly json: object; readonly error?: CliError };
}

const previewCountMax = 10;
const previewLengthMax = 200;

/** Returns a target that writes to the cluster. */
export function writingTarget(sender: ImportSender, report: ImportReport): ImportTarget {
  return {
    async apply(changes) {
      const results = await sender.send(changes.map(({ operation }) => operation));
      results.forEach(({ status, code = "refused", detail = "" }, index) => {
        const { id, line, operation } = changes[index];
        if (status >= 300) report.fail({ line, key: keyLabel(id), reason: `${code}: ${detail}` });
        else if (operation.op === "set") report.doneCount++;
        else report.deletedCount++;
      });
    },
    finish() {
      const { doneCount, deletedCount } = report;
      const deleted = deletedCount === 0 ? "" : `, deleted ${grouped(deletedCount)}`;
      return {
        text: `imported ${grouped(doneCount)} entries${deleted}`,
        json: { imported: doneCount, deleted: deletedCount || undefined },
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
  const check = rejectionChecker(limits);
  return {
    async apply(given) {
      const reasons = await check(given);
      const changes = given.filter(({ id, line }, index) => {
        const reason = reasons[index];
        if (reason !== undefined) report.fail({ line, key: keyLabel(id), reason });
        return reason === undefined;
      });
      report.doneCount += changes.filter(({ operation }) => operation.op === "set").length;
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
