/**
 * Keeps a revert or the resolution of a conflict from writing an old key of a job next to its present one.
 *
 * @module
 */
import {
  type Check,
  type Command,
  type Condition,
  type ItemRole,
  type Mutation,
  type NewValue,
  prefixRange,
  type RequestIdentity,
} from "../../../node/mod.ts";
import { submit } from "../../../requests/access/gate.ts";
import type { Exchange } from "../../../requests/exchange/exchange.ts";
import { readWithOwner } from "../../../queues/mod.ts";
import { RequestError } from "../../../formats/errors.ts";
import {
  companionsOf,
  firstKeyOf,
  isCompanion,
  isRunning,
  isSameJob,
  itemRangesOf,
  type JobCopy,
  jobCopyOf,
  laterRecordKeysOf,
  parseItemKey,
  recordKeyOf,
} from "../../../queues/formats/job_copy.ts";
import { type JobFailure, parseRecord, recordType } from "../../../queues/formats/job_keys.ts";
import { keyDetails, keyShown } from "../../../formats/keys.ts";
import { pageEntryCountMax } from "../../../formats/limits.ts";
import { isItem, isItemKey, itemRoleOf } from "../../../queues/formats/queue_item.ts";
import { versionNever } from "../../../formats/times.ts";
import { committedOf, runCommand } from "../keys/commands.ts";
import { isVacuumed } from "../keys/listed_versions.ts";

/** An old value that a request writes to its key again. */
export interface Rewrite {
  readonly key: string;
  readonly value: NewValue;
  readonly condition: Condition | undefined;
  readonly request?: RequestIdentity;
}

/** The keys that a job's item needs, and the checks that no other request has brought the job back. */
interface Revival {
  readonly checks: readonly Check[];
  readonly mutations: readonly Mutation[];
}

/** Tells whether `belongsToJob` holds for some value of a key. */
export function mayBelongToJob(key: string): boolean {
  return belongsToJob(key, recordType);
}

/** Tells whether an entry is the item, the record or the marker of a job. */
export function belongsToJob(key: string, contentType: string): boolean {
  return parseItemKey(key) !== undefined || isCompanion(key, contentType);
}

/** Returns the role that a key had at a version; a copy that has been taken since counts as a job. */
export async function roleAt(
  { context: { database }, deadlineMs }: Exchange,
  key: string,
  at: number,
): Promise<ItemRole | undefined> {
  if (!isItemKey(key)) return undefined;
  const options = { deadlineMs, limit: 1, keysOnly: true, withOwners: true };
  const scan = (at?: number) => database.scan({ start: key, end: `${key}\0` }, { ...options, at });
  // A rule by count keeps versions that a scan cannot read. The key's present role then stands in.
  const { entries } = await scan(at).catch((error) => {
    if (!isVacuumed(error)) throw error;
    return scan();
  });
  const role = entries.map(itemRoleOf).at(0);
  for (const record of role === "copy" ? laterRecordKeysOf(key) : []) {
    if ((await database.get(record, { deadlineMs })).value !== undefined) return "job";
  }
  return role;
}

/**
 * Reverts a key that `belongsToJob`, and returns the version of the commit. An item that exists only gets its old
 * value. One that does not is written with its record and marker, unless its job exists under another key.
 *
 * @param options.oldValueOf Reads another key as of that value.
 * @param options.command Returns the revert of the key alone.
 * @throws {RequestError} `refused` for a job that exists, a record or a marker.
 */
export async function revertJob(
  exchange: Exchange,
  rewrite: Rewrite,
  { oldValueOf, command }: {
    readonly oldValueOf: (key: string) => Promise<NewValue | undefined>;
    readonly command: (condition: Condition | undefined) => Command;
  },
): Promise<number> {
  const { key, value, request } = rewrite;
  const job = jobOf(rewrite);
  const condition = await conditionOfItem(exchange, rewrite);
  if (condition !== undefined) {
    return (await runCommand(exchange, command(condition), {
      key,
      request,
      isVerbatim: true,
      roleOf: () => "job",
    }))
      .version;
  }
  const record = job.jobId === undefined ? undefined : await oldValueOf(recordKeyOf(job));
  const revival = await planRevival(exchange, job, record && parseRecord(record));
  // A retry may find the job that its first attempt wrote. It then gets the remembered result.
  if (revival === undefined && request === undefined) throw jobExists(key);
  const transaction: Command = {
    kind: "transaction",
    checks: revival === undefined
      ? [{ key, version: versionNever }]
      : [{ key, version: null }, ...revival.checks],
    mutations: [{ op: "set", key, value }, ...revival?.mutations ?? []],
    reads: [],
  };
  const result = await submit(exchange, transaction, {
    request,
    isVerbatim: true,
    roleOf: () => "job",
  });
  if (result.outcome === "check_failed") throw jobExists(key);
  return committedOf(exchange, transaction, result, key).version;
}

/**
 * Prepares to take a lost write of a key that `belongsToJob`, and returns the condition for doing so. The record and
 * the marker are written first, because they count only once their item exists.
 *
 * @throws {RequestError} `refused` for a job that exists under another key, a record or a marker.
 */
export async function prepareLostJob(exchange: Exchange, rewrite: Rewrite): Promise<Condition> {
  const job = jobOf(rewrite);
  const condition = await conditionOfItem(exchange, rewrite);
  if (condition !== undefined) return condition;
  const revival = await planRevival(exchange, job, undefined);
  if (revival === undefined) throw jobExists(rewrite.key);
  if (revival.mutations.length > 0) {
    const transaction: Command = { kind: "transaction", ...revival, reads: [] };
    const result = await submit(exchange, transaction);
    if (result.outcome === "check_failed") throw jobExists(rewrite.key);
    committedOf(exchange, transaction, result, rewrite.key);
  }
  return { kind: "absent" };
}

/** Refuses to take a lost deletion of a record, a marker or a running job. @throws {RequestError} `refused`. */
export function checkLostDeletion(exchange: Exchange, key: string, shown: NewValue): void {
  if (isCompanion(key, shown.contentType)) throw managedKey(key);
  const item = parseItemKey(key);
  if (item === undefined || !isRunning(item, exchange.context.database.versionNow)) return;
  const message = `Cannot delete ${keyShown(key)}: a worker has its job; cancel the job instead`;
  throw new RequestError("refused", message, { reason: "job_exists", ...keyDetails(key) });
}

function jobOf({ key, value }: Rewrite): JobCopy {
  const item = parseItemKey(key);
  if (item === undefined) throw managedKey(key);
  return jobCopyOf(item, value);
}

/** Returns a condition that fails unless the item exists; undefined if the request is to create it. */
async function conditionOfItem(
  { context: { database }, deadlineMs }: Exchange,
  { key, condition }: Rewrite,
): Promise<Condition | undefined> {
  if (condition !== undefined && condition.kind !== "absent") return condition;
  if ((await database.get(key, { deadlineMs })).value === undefined) return undefined;
  // The job may move before the commit, and its key must then stay free.
  return condition === undefined
    ? { kind: "exists" }
    : { kind: "version", versions: [versionNever] };
}

/** Returns undefined if the job exists, or another one has its given ID. */
async function planRevival(
  exchange: Exchange,
  job: JobCopy,
  failure: JobFailure | undefined,
): Promise<Revival | undefined> {
  const { context: { database }, deadlineMs } = exchange;
  const recordKey = recordKeyOf(job);
  const { value: record } = await database.get(recordKey, { deadlineMs });
  const id = record && parseRecord(record)?.id;
  const holder = id && (await database.get(job.prefix + id, { deadlineMs })).value;
  if (holder || await isInQueue(exchange, job)) return undefined;
  const firstKey = firstKeyOf(job);
  const first = firstKey && await readWithOwner(database, firstKey, { deadlineMs });
  const receiptVersion = first && !isItem(first) ? first.version : null;
  return {
    checks: [
      { key: recordKey, version: record?.version ?? null },
      ...firstKey === undefined ? [] : [{ key: firstKey, version: receiptVersion }],
    ],
    mutations: companionsOf(job, failure).map((companion) => ({ op: "set", ...companion })),
  };
}

/** Reads the keys of the whole queue at one version, because jobs that older releases moved have no record. */
async function isInQueue(
  { context: { database }, deadlineMs }: Exchange,
  job: JobCopy,
): Promise<boolean> {
  const at = await database.fresh({ deadlineMs, range: prefixRange(job.queue) });
  const options = { deadlineMs, at, limit: pageEntryCountMax, keysOnly: true, withOwners: true };
  for (const range of itemRangesOf(job.queue)) {
    for (let start = range.start;;) {
      const { entries, hasMore } = await database.scan({ ...range, start }, options);
      for (const { key } of entries.filter(isItem)) {
        const item = key.includes(job.serial) ? parseItemKey(key) : undefined;
        if (item?.queue !== job.queue) continue;
        const { value } = await database.get(key, { deadlineMs, at });
        if (value !== undefined && isSameJob(job, jobCopyOf(item, value))) return true;
      }
      if (!hasMore) break;
      start = `${entries[entries.length - 1].key}\0`;
    }
  }
  return false;
}

function jobExists(key: string): RequestError {
  const message = `Cannot restore ${
    keyShown(key)
  }: its queue still has that job, or one with its ID`;
  return new RequestError("refused", message, { reason: "job_exists", ...keyDetails(key) });
}

function managedKey(key: string): RequestError {
  const message = `Cannot restore ${keyShown(key)}: a queue maintains this key; ` +
    "it is restored together with its job";
  return new RequestError("refused", message, { reason: "job_record", ...keyDetails(key) });
}
