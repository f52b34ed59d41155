/**
 * Decides which jobs an import or a live restore writes into a running cluster, and with which other keys.
 *
 * A job that the cluster has under any key is left alone. Each queue is read once, from one snapshot, when the first of
 * its jobs arrives; a job that is absent then cannot reappear by itself. Only a given ID can be enqueued again, which a
 * check of its record detects. Records and markers are derived from the items, and written with them.
 *
 * @module
 */
import { Buffer } from "node:buffer";
import { latin1Bytes } from "../../../storage/env/mod.ts";
import type { NewValue } from "../../node/mod.ts";
import {
  companionsOf,
  firstKeyOf,
  itemRangesOf,
  type JobCopy,
  jobCopyOf,
  laterRecordKeysOf,
  parseItemKey,
  recordKeyOf,
} from "../../queues/formats/job_copy.ts";
import { type JobFailure, type JobRecord, parseRecord } from "../../queues/formats/job_keys.ts";
import { hasRoleType, roleInType } from "../../queues/formats/role_type.ts";
import { CliError } from "./cli_error.ts";
import { type EntryFields, storedBytes } from "./entry_text.ts";
import { JobLedger } from "./job_ledger.ts";
import { prefixText, queryOf } from "./key_argument.ts";
import type { ServerCalls } from "./server_calls.ts";

/** A value as the API accepts it. */
export interface EncodedValue {
  readonly valueBase64: string;
  readonly contentType: string;
}

/** What a transaction needs beside the check and the mutation of an item. */
export interface JobWrites {
  readonly checks: readonly { readonly keyBase64: string; readonly versionstamp: string | null }[];
  readonly mutations: readonly object[];
}

/** A record or a marker in the cluster. */
export interface FoundCompanion {
  readonly versionstamp: string;
  readonly record: JobRecord | undefined;
}

/** The result of a batch's `get`. */
interface Found extends Partial<EncodedValue> {
  readonly versionstamp?: string;
}

/** Most checks of one job in a transaction, that of its item included. */
export const jobCheckCountMax = 3;
const readCountMax = 1_000;

/** Returns the job in an entry; undefined for any other key. */
export function jobIn(key: string, value: EncodedValue): JobCopy | undefined {
  const item = hasRoleType(value) ? undefined : parseItemKey(key);
  return item && jobCopyOf(item, decoded(value));
}

/** Returns the content of a record; undefined for any other value. */
export function recordIn(value: EncodedValue): JobRecord | undefined {
  return parseRecord(decoded(value));
}

/** Returns the keys of copies that a worker has taken since. Each is then the old key of a job. */
export async function takenAmong(
  client: ServerCalls,
  keys: readonly string[],
): Promise<Set<string>> {
  const pairs = keys.flatMap((key) => laterRecordKeysOf(key).map((record) => ({ key, record })));
  const found: (Found | undefined)[] = [];
  for (let at = 0; at < pairs.length; at += readCountMax) {
    found.push(
      ...await client.getMany<Found>(
        pairs.slice(at, at + readCountMax).map(({ record }) => record),
      ),
    );
  }
  return new Set(pairs.filter((_, at) => found[at] !== undefined).map(({ key }) => key));
}

/** Its calls must not overlap. */
export class JobCopier {
  readonly #client: ServerCalls;
  readonly #ledger = new JobLedger();

  constructor(client: ServerCalls) {
    this.#client = client;
  }

  /** Remembers a record of the source, so that its job keeps the reason of its last failure and its attempts. */
  noteRecord(key: string, { id, reason, finalTryCount }: JobRecord): void {
    if (!reason && !finalTryCount) return;
    this.#ledger.setNote(["failure", key, id], JSON.stringify({ reason, finalTryCount }));
  }

  /** Remembers a job of the source. */
  noteJob(job: JobCopy): void {
    this.#ledger.add("source", job);
  }

  /** Remembers a receipt of the source. It may have the first key of a job, and does not show that the job exists. */
  noteReceipt(key: string): void {
    this.#ledger.setNote(["receipt", key], "");
  }

  /** Tells whether a key has a receipt in the source, or in a queue that `planCopies` has read. */
  hasReceipt(key: string): boolean {
    return this.#ledger.note(["receipt", key]) !== undefined;
  }

  /** Tells whether a job of the cluster is one that was given to `noteJob`. */
  isInSource(job: JobCopy): boolean {
    return this.#ledger.has("source", job);
  }

  /** Returns the writes for each job; undefined if it exists, or an earlier call or entry has the same job. */
  async planCopies(jobs: readonly JobCopy[]): Promise<(JobWrites | undefined)[]> {
    const ledger = this.#ledger;
    const absent = new Set<JobCopy>();
    for (const job of jobs) {
      await this.#readQueue(job.queue);
      if (ledger.has("cluster", job) || ledger.has("copied", job)) continue;
      ledger.add("copied", job);
      absent.add(job);
    }
    const records = await this.#readRecords([...absent]);
    const named = [...records].flatMap(([job, { record }]) =>
      record === undefined ? [] : { job, key: job.prefix + record.id }
    );
    const items = await this.#client.getMany<Found>(named.map(({ key }) => key));
    named.forEach(({ job }, at) => items[at] !== undefined && absent.delete(job));
    return jobs.map((job) => absent.has(job) ? this.#copyOf(job, records.get(job)) : undefined);
  }

  /** Returns the deletions of each job's record and marker. A move changes the item too, so they need no checks. */
  async planDeletions(jobs: readonly JobCopy[]): Promise<JobWrites[]> {
    const records = await this.#readRecords(jobs);
    return jobs.map((job) => {
      const isOwn = records.get(job)?.record?.id === job.id;
      const mutations = companionsOf(job).slice(isOwn ? 0 : 1)
        .map(({ key }) => ({ op: "delete", keyBase64: btoa(key) }));
      return { checks: [], mutations };
    });
  }

  /** Reads records and markers. */
  async readCompanions(keys: readonly string[]): Promise<(FoundCompanion | undefined)[]> {
    return (await this.#client.getMany<Found>(keys)).map((found) => {
      if (found === undefined) return undefined;
      const { versionstamp = "", valueBase64 = "", contentType = "" } = found;
      return { versionstamp, record: recordIn({ valueBase64, contentType }) };
    });
  }

  [Symbol.dispose](): void {
    this.#ledger.close();
  }

  #copyOf(job: JobCopy, stale: FoundCompanion | undefined): JobWrites {
    if (job.jobId === undefined) return { checks: [], mutations: [] };
    const [key, firstKey] = [recordKeyOf(job), firstKeyOf(job)];
    const noted = this.#ledger.note(["failure", key, job.id]);
    const stored = stale?.record?.id === job.id ? stale.record : undefined;
    const failure: JobFailure | undefined = noted === undefined ? stored : JSON.parse(noted);
    return {
      checks: [
        { keyBase64: btoa(key), versionstamp: stale?.versionstamp ?? null },
        ...firstKey === undefined || this.hasReceipt(firstKey)
          ? []
          : [{ keyBase64: btoa(firstKey), versionstamp: null }],
      ],
      mutations: companionsOf(job, failure).map(({ key, value: { bytes, contentType } }) => (
        { op: "set", keyBase64: btoa(key), valueBase64: bytes.toBase64(), contentType }
      )),
    };
  }

  async #readRecords(jobs: readonly JobCopy[]): Promise<Map<JobCopy, FoundCompanion>> {
    const tracked = jobs.filter(({ jobId }) => jobId !== undefined);
    const found = await this.readCompanions(tracked.map(recordKeyOf));
    return new Map(found.flatMap((record, at) => record ? [[tracked[at], record] as const] : []));
  }

  async #readQueue(queue: string): Promise<void> {
    if (this.#ledger.note(["read", queue]) !== undefined) return;
    const first = queryOf({ prefix: latin1Bytes(queue), limit: "1", keys_only: "true" });
    // A stream, because the cursor of a page would pin the version for another minute.
    const headers = { accept: "application/x-ndjson" };
    const response = await this.#client.send(`/v1/kv${first}`, { headers });
    const isEmpty = await response.text() === "";
    if (response.headers.has("ankylo-cut")) {
      const message = "Cannot tell which jobs exist: the token can read only part of their queue";
      throw new CliError("forbidden", message);
    }
    // A job could otherwise move from one range to another between their reads.
    const at = response.headers.get("ankylo-session") ?? undefined;
    for (const { start, end } of isEmpty ? [] : itemRangesOf(queue)) {
      const query = queryOf({
        start: latin1Bytes(start),
        end: latin1Bytes(end),
        at,
        exact: "true",
      });
      for await (const line of this.#client.lines(`/v1/kv${query}`, { withRoleTypes: true })) {
        const entry: EntryFields = JSON.parse(line);
        const { key, keyBase64 } = entry;
        const item = parseItemKey(prefixText(key ?? keyBase64, key === undefined));
        if (item?.queue !== queue) continue;
        if (roleInType(entry) === "receipt") this.noteReceipt(item.prefix + item.id);
        if (hasRoleType(entry)) continue;
        const value = { bytes: storedBytes(line, entry), contentType: entry.contentType ?? "" };
        this.#ledger.add("cluster", jobCopyOf(item, value));
      }
    }
    this.#ledger.setNote(["read", queue], "");
  }
}

function decoded({ valueBase64, contentType }: EncodedValue): NewValue {
  return { bytes: Buffer.from(valueBase64, "base64"), contentType };
}
