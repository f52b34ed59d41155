/**
 * Reads the jobs of a queue from its keys. Unlike a peek, this works with every release and for a whole page of keys.
 *
 * @module
 */
import { latin1Bytes, latin1Decode } from "../../../storage/env/mod.ts";
import { contentJson } from "../../formats/entries.ts";
import { parseExactJson } from "../../formats/exact_json.ts";
import { isOnLastAttempt } from "../../legacy/queues/last_attempts.ts";
import { type JobRecord, parseRecord, recordKey } from "../../queues/formats/job_keys.ts";
import { isMarked, openItem, parseItemName, triesOf } from "../../queues/formats/queue_item.ts";
import { roleInType } from "../../queues/formats/role_type.ts";
import { parseVersionstamp, timeText } from "../../formats/times.ts";
import type { EntryFields } from "../support/entry_text.ts";
import { keyBytes, queryOf } from "../support/key_argument.ts";
import type { ServerCalls } from "../support/server_calls.ts";

/** A job as a take or a listing shows it. */
export interface ListedJob extends EntryFields {
  readonly id: string;
  readonly jobId?: string;
  readonly tries: number;
  readonly reason?: string;
  readonly due?: string;
  readonly until?: string;
}

interface StoredJob {
  readonly job: ListedJob;
  /** The key of its record, if it has one. */
  readonly recordKey?: string;
}

const decoder = new TextDecoder();

/** Returns the first jobs of a queue, in delivery order. */
export async function listJobs(
  client: ServerCalls,
  { queue, limit }: { readonly queue: string; readonly limit: number },
): Promise<{ readonly jobs: readonly ListedJob[]; readonly hasMore: boolean }> {
  // Records and markers follow the items, whose names start with hex digits.
  const query = queryOf({ start: `${queue}/0`, end: `${queue}/0g`, limit: String(limit) });
  const page = await client.json(`/v1/kv${query}`);
  const now = Math.max(parseVersionstamp(String(page.versionstamp)) ?? 0, Date.now() * 1_000);
  const entries = await withoutPlain(client, queue, page.entries as EntryFields[]);
  const stored = entries.flatMap((entry) => jobOf(entry, queue, now) ?? []);
  const records = await readRecords(client, stored.flatMap((one) => one.recordKey ?? []));
  const jobs = stored.map(({ job }) => {
    const record = records.get(job.id);
    const tries = triesOf({ tryCount: job.tries }, record ?? {});
    return { ...job, reason: record?.reason ?? job.reason, tries };
  });
  return { jobs, hasMore: page.cursor !== null };
}

/** Leaves out receipts. Only the server can tell them from unmarked jobs. */
async function withoutPlain(
  client: ServerCalls,
  queue: string,
  entries: readonly EntryFields[],
): Promise<readonly EntryFields[]> {
  if (entries.every((entry) => isMarked(valueOf(entry)))) return entries;
  const query = queryOf({
    start: `${queue}/0`,
    end: `${queue}/0g`,
    limit: String(entries.length),
    keys_only: "true",
  });
  const plain = new Set<string | undefined>();
  for await (const line of client.lines(`/v1/kv${query}`, { withRoleTypes: true })) {
    const entry: EntryFields = JSON.parse(line);
    if (roleInType(entry) === "receipt") plain.add(entry.key);
  }
  return entries.filter(({ key }) => !plain.has(key));
}

function jobOf(entry: EntryFields, queue: string, now: number): StoredJob | undefined {
  const id = entry.key?.slice(queue.length + 1) ?? "";
  const name = parseItemName(id);
  if (name === undefined || isOnLastAttempt(`${queue}/`, name, now)) return undefined;
  const { value: payload, terms } = openItem(valueOf(entry));
  const { jobId, reason } = terms;
  const content = entry.valueBase64 === undefined
    ? { value: entry.value, contentType: payload.contentType }
    : parseExactJson(
      `{${contentJson({ ...payload, version: 0, expiresAt: undefined })}}`,
    ) as EntryFields;
  const job = { id, ...content, reason, tries: triesOf(name, terms), due: timeText(name.due) };
  // Until its first delivery, a job without a given ID is named by its item.
  if (jobId === undefined) return { job: name.tryCount === 0 ? { ...job, jobId: id } : job };
  const prefix = keyBytes(`${queue}/`, false);
  return {
    job: { ...job, jobId: decoder.decode(latin1Bytes(jobId)) },
    recordKey: recordKey(latin1Decode(prefix, 0, prefix.length), jobId, name.serial),
  };
}

/** Returns job records by item ID. */
async function readRecords(
  client: ServerCalls,
  keys: readonly string[],
): Promise<ReadonlyMap<string, JobRecord>> {
  const entries = await client.getMany<EntryFields>(keys);
  const records = entries.flatMap((entry) => (entry && parseRecord(valueOf(entry))) ?? []);
  return new Map(records.map((record) => [record.id, record]));
}

/** The bytes are empty if the server has decoded the value. */
function valueOf(entry: EntryFields): { bytes: Uint8Array<ArrayBuffer>; contentType: string } {
  const { valueBase64 = "", contentType } = entry;
  return { bytes: Uint8Array.fromBase64(valueBase64), contentType: contentType ?? "" };
}
