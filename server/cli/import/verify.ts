/**
 * `ankylo import --verify`: compares the entries of a source with the cluster, without writing.
 *
 * A difference is final only at the end of the source, because a later record can replace the key.
 * Until then, differences are kept in a temporary SQLite file so that memory stays bounded.
 *
 * @module
 */
import { Buffer } from "node:buffer";
import { join } from "node:path";
import { DatabaseSync } from "node:sqlite";
import { parseDurationMs } from "../../formats/times.ts";
import { withoutRoleType } from "../../queues/formats/role_type.ts";
import { CliError } from "../support/cli_error.ts";
import { grouped, visible } from "../support/output.ts";
import { type Change, keyLabel, withTtlForLease } from "./changes.ts";
import { KeySet } from "./key_set.ts";
import type { ImportReport } from "./report.ts";
import type { ImportSender, OperationResult } from "./sender.ts";
import { isStoredValue } from "./stored_value.ts";
import type { ImportTarget } from "./targets.ts";

const differencesShownMax = 20;
/** Expiry is written as a TTL, so it shifts by the delay of the write and by clock skew. */
const expiryToleranceMs = 60_000;

/** Returns a target that compares changes with the cluster. */
export function verifyingTarget(
  sender: ImportSender,
  report: ImportReport,
  countKeys: () => Promise<number>,
): ImportTarget {
  const folder = Deno.makeTempDirSync({ prefix: "ankylo_verify_" });
  const database = new DatabaseSync(join(folder, "differences"));
  database.exec(`PRAGMA synchronous = OFF; BEGIN;
    CREATE TABLE differences (key BLOB PRIMARY KEY, reason TEXT)`);
  const insert = database.prepare("REPLACE INTO differences VALUES (?, ?)");
  const remove = database.prepare("DELETE FROM differences WHERE key = ?");
  const found = new KeySet();
  let extra: number | undefined;
  let hasDiffered = false;
  return {
    async apply(changes) {
      const results = await sender.send(
        changes.map(({ id }) => ({ op: "get", keyBase64: btoa(id) })),
      );
      results.forEach((result, index) => {
        const { id, line } = changes[index];
        if (result.status !== 200 && result.code !== "key_not_found") {
          return report.fail({
            line,
            key: keyLabel(id),
            reason: `${result.code}: ${result.detail}`,
          });
        }
        report.doneCount++;
        if (result.status === 200) found.add(id);
        // The import gives a TTL to a key that it cannot attach.
        const isConverted = changes[index].lease !== undefined &&
          typeof result.expiresAt === "string";
        if (isConverted) report.omit("leases", "keys that have a TTL instead of their lease");
        const reason = differenceOf(
          isConverted ? withTtlForLease(changes[index]) : changes[index],
          result,
        );
        hasDiffered ||= reason !== undefined;
        if (reason !== undefined) insert.run(Buffer.from(id, "latin1"), reason);
        else if (hasDiffered) remove.run(Buffer.from(id, "latin1"));
      });
    },
    async complete() {
      try {
        extra = Math.max(0, await countKeys() - found.repeats().distinctCount);
      } catch (error) {
        report.note(
          `failures to count the keys that only the cluster has (${(error as Error).message})`,
        );
      }
    },
    finish() {
      try {
        return summarize(database, report.doneCount, extra);
      } finally {
        database.close();
        found.close();
        Deno.removeSync(folder, { recursive: true });
      }
    },
  };
}

function summarize(
  database: DatabaseSync,
  compared: number,
  extra?: number,
): ReturnType<ImportTarget["finish"]> {
  const { missing, different } = database.prepare(
    "SELECT total(reason = 'missing') missing, total(reason != 'missing') different FROM differences",
  ).get() as { missing: number; different: number };
  const first = database.prepare("SELECT * FROM differences ORDER BY key LIMIT ?")
    .all(differencesShownMax)
    .map(({ key, reason }) => ({ key: keyLabel(key as Uint8Array), reason }));
  const counts = `${grouped(missing)} missing, ${grouped(different)} different`;
  const message = `The cluster does not match the source: ${counts}. ` +
    "Nothing was written; run without --verify to import";
  return {
    text: first.map(({ key, reason }) => `${visible(`${key}: ${reason}`)}\n`).join("") +
      `compared ${grouped(compared)} entries: ${counts}` +
      (extra ? `, ${grouped(extra)} only in the cluster` : ""),
    json: { compared, missing, different, extra, first },
    error: first.length === 0 ? undefined : new CliError("verify_failed", message),
  };
}

function differenceOf(
  { operation, expiresAtMs }: Change,
  found: OperationResult,
): string | undefined {
  if (operation.op === "delete") return found.status === 200 ? "not deleted" : undefined;
  if (found.status !== 200) return "missing";
  const { contentType } = withoutRoleType(operation);
  if (found.contentType !== contentType) {
    return `the content type is ${found.contentType}, not ${contentType}`;
  }
  if (!isStoredValue(operation, found)) return "the value differs";
  if (found.lease !== operation.lease) {
    return operation.lease === undefined
      ? "has a lease only in the cluster"
      : "not attached to its lease";
  }
  if (operation.ttl !== undefined && typeof found.expiresAt === "string") {
    const lateMs = Date.parse(found.expiresAt) -
      (expiresAtMs ?? Date.now() + Number(parseDurationMs(operation.ttl)));
    // A relative TTL started at the import, whose time is unknown, so it is only an upper bound.
    if ((expiresAtMs === undefined ? lateMs : Math.abs(lateMs)) > expiryToleranceMs) {
      return `expires ${grouped(Math.round(Math.abs(lateMs) / 1_000))} s ${
        lateMs > 0 ? "later" : "earlier"
      } in the cluster`;
    }
  }
  if ((operation.ttl === undefined) === (found.expiresAt === null)) return undefined;
  return `expires only in the ${operation.ttl === undefined ? "cluster" : "source"}`;
}
