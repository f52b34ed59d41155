/**
 * Items of queues, as ordinary keys and values.
 *
 * ```
 * key:    QUEUE/DUE-SERIAL-TRIES    16 hex digits microseconds, 8 hex digits, 2 digits
 * value:  as it was put. A job's ID and retry policy follow its content type, so that queries see the payload:
 *             ;ankylo-job=[ID][![ATTEMPTS.BACKOFF.…][!d]]    ID as it is, or `~` and base64url; `d` if dead
 *         `;ankylo-rerun=DUE` may precede that parameter.
 *         With other terms, or in a queue without job IDs, of the type `application/x-ankylo-item`:
 *             varint length, terms as JSON | the value
 * ```
 *
 * Names are in the order in which items are due. Released clients validate them, so they cannot change. Stored by this
 * version: later ones must read it.
 *
 * @module
 */
import type { ItemRole, NewValue, StoredEntry } from "../../node/mod.ts";
import {
  ByteReader,
  ByteWriter,
  latin1Bytes,
  latin1Decode,
  MalformedBytesError,
} from "../../../storage/env/mod.ts";
import { parseType } from "../../formats/entries.ts";
import {
  contentTypeLengthMax,
  jobIdSizeBytesMax,
  keySizeBytesMax,
  queueAttemptCountMax,
  queueBackoffMsMax,
  queuePauseCountMax,
  queuePauseMsMax,
  queueUndeliveredCountMax,
  transactionSizeBytesMax,
} from "../../formats/limits.ts";

/** The parts of an item's name. */
export interface ItemName {
  /** Version from which on a worker may get it. */
  readonly due: number;
  /** 8 hex digits. */
  readonly serial: string;
  /** Workers that got it so far. */
  readonly tryCount: number;
}

/** Terms for an item that its workers do not end. */
export interface ItemTerms {
  /** Pauses after the first tries. There is one try more. */
  readonly pausesMs: readonly number[];
  /** Keys that get the value after the last try. Without any it goes to the queue of dead items. */
  readonly undelivered: readonly string[];
  /** Overrides `pausesMs`, which then holds as much of it as the limits of that field allow. */
  readonly retry?: RetryPolicy;
  /** Set in the dead-letter queue, where `retry` is only kept for a redrive. */
  readonly isDead?: true;
  /** Why a worker last released the item. */
  readonly reason?: string;
  /** Consecutive runs that the database has refused. It is stored where the reason is. */
  readonly refusalCount?: number;
  /** The attempts that a dead job had made, which its name does not keep. It is stored where the reason is. */
  readonly finalTryCount?: number;
  /** One character a byte. Set if the job has a record (`job_keys.ts`), which then keeps the reason. */
  readonly jobId?: string;
  /** Set if a running job was replaced: the version before which it does not run again. */
  readonly rerunDue?: number;
}

/** The payload of an item, and its terms. */
export interface OpenedItem {
  readonly value: NewValue;
  readonly terms: ItemTerms;
}

/** How often an item is delivered. */
export interface RetryPolicy {
  readonly attempts: number;
  /** Delays after the first failures. The last one repeats. */
  readonly backoffMs: readonly number[];
}

/** The dead-letter queue of `QUEUE/` is `QUEUE/dead/`. */
export const deadFolder = "dead/";

const namePattern = /^([0-9a-f]{16})-([0-9a-f]{8})-(\d\d)$/;
const parameterName = ";ankylo-job=";
const rerunPattern = /^(.+);ankylo-rerun=(\d{1,16})$/;
const parameterPattern = /^([\w-]*|~[\w-]+)(?:!(\d{1,2}(?:\.\d{1,9})+)?(!d)?)?$/;
/** Content type of an item with terms of its own. */
export const itemType = "application/x-ankylo-item";
/** Terms of an item that has none of its own. */
export const termsDefault: ItemTerms = {
  pausesMs: [100, 1_000, 5_000, 30_000, 60_000],
  undelivered: [],
};

/** Returns the name of an item. */
export function itemName({ due, serial, tryCount }: ItemName): string {
  // Small integers are formatted much faster.
  const high = (due / 0x1000_0000 | 0).toString(16).padStart(9, "0");
  const low = (due % 0x1000_0000 | 0).toString(16).padStart(7, "0");
  return `${high}${low}-${serial}-${String(tryCount).padStart(2, "0")}`;
}

/** Returns the parts of a name; undefined for any other text. */
export function parseItemName(text: string): ItemName | undefined {
  const match = namePattern.exec(text);
  if (match === null) return undefined;
  return { due: parseInt(match[1], 16), serial: match[2], tryCount: Number(match[3]) };
}

/** As `parseItemName`, for an `id` that a take or an extension can have returned. */
export function parseDeliveryId(id: string): ItemName | undefined {
  const isFiled = id.startsWith(deadFolder);
  const name = parseItemName(isFiled ? id.slice(deadFolder.length) : id);
  return name !== undefined && name.due % 2 === 0 && isFiled !== name.tryCount > 0
    ? name
    : undefined;
}

/** Tells whether a prefix is that of a dead-letter queue. */
export function isDeadQueue(prefix: string): boolean {
  return prefix.endsWith("/dead/");
}

/** Tells whether a text is the name of an item. */
export function isItemName(text: string): boolean {
  return namePattern.test(text);
}

/** Tells whether a key ends in the name of an item. */
export function isItemKey(key: string): boolean {
  return key.charCodeAt(key.length - 29) === 0x2f && namePattern.test(key.slice(-28));
}

/** Tells whether a value has the content type of a job. Releases up to 0.4.0 also stored jobs without one. */
export function isMarked(value: NewValue): boolean {
  return hasParameter(value) || value.contentType === itemType;
}

/** Returns the role of an entry that was read `withOwners`; undefined unless it has the name of an item. */
export function itemRoleOf(entry: StoredEntry): ItemRole | undefined {
  if (!isItemKey(entry.key)) return undefined;
  if (entry.isPlain !== true || isMarked(entry)) return "job";
  return entry.isCopy ? "copy" : "receipt";
}

/** Tells whether a take from its prefix would deliver such an entry. */
export function isItem(entry: StoredEntry): boolean {
  const role = itemRoleOf(entry);
  return role === "job" || role === "copy";
}

/** Returns the name of such an entry if it is an item directly under a prefix. */
export function itemNameOf(prefix: string, entry: StoredEntry): ItemName | undefined {
  return isItem(entry) ? parseItemName(entry.key.slice(prefix.length)) : undefined;
}

/** Returns a job's ID in characters that a content type and a hash tag can contain. */
export function jobIdToken(jobId: string): string {
  if (/^[\w-]+$/.test(jobId)) return jobId;
  return `~${latin1Bytes(jobId).toBase64({ alphabet: "base64url", omitPadding: true })}`;
}

/** Returns a random serial. */
export function newSerial(): string {
  return crypto.getRandomValues(new Uint8Array(4)).toHex();
}

/** Returns a value as an item with terms of its own has it. */
export function withTerms({ bytes, contentType }: NewValue, terms: ItemTerms): NewValue {
  const { pausesMs, retry, isDead, rerunDue, refusalCount, finalTryCount } = terms;
  const reason = terms.reason && new TextEncoder().encode(terms.reason).toBase64();
  const undelivered = terms.undelivered.map((key) => latin1Bytes(key).toBase64());
  const out = new ByteWriter(bytes.length + 256);
  const jobId = terms.jobId && jobIdToken(terms.jobId);
  out.latin1Prefixed(
    JSON.stringify({
      contentType,
      pausesMs,
      undelivered,
      retry,
      isDead,
      reason,
      jobId,
      rerunDue,
      refusalCount,
      finalTryCount,
    }),
  );
  out.bytes(bytes);
  return { bytes: out.copy(), contentType: itemType };
}

/** Returns a value with terms in its content type, except the reason; undefined if they do not fit there. */
export function withParameter(
  { bytes, contentType }: NewValue,
  { pausesMs, undelivered, retry, isDead, jobId, rerunDue }: ItemTerms,
): NewValue | undefined {
  const hasOwnPauses = retry === undefined && !areDefault(pausesMs);
  if (undelivered.length > 0 || hasOwnPauses || contentType === itemType) return undefined;
  const policy = retry && `!${retry.attempts}.${retry.backoffMs.join(".")}${isDead ? "!d" : ""}`;
  if (rerunPattern.test(contentType)) return undefined;
  const rerun = rerunDue === undefined ? "" : `;ankylo-rerun=${rerunDue}`;
  const type = contentType + rerun + parameterName + (jobId ? jobIdToken(jobId) : "") +
    (policy ?? "");
  const isValid = contentType !== "" && type.length <= contentTypeLengthMax;
  return isValid ? { bytes, contentType: type } : undefined;
}

/** Tells whether an item has terms in its content type. */
export function hasParameter({ contentType }: NewValue): boolean {
  return contentType.includes(parameterName);
}

/** Returns the delays between the attempts of an item. There is one attempt more. */
export function pausesOf({ pausesMs, retry, isDead }: ItemTerms): readonly number[] {
  if (retry === undefined || isDead) return pausesMs;
  const { attempts, backoffMs } = retry;
  return Array.from({ length: attempts - 1 }, (_, at) => backoffMs[at] ?? backoffMs.at(-1));
}

/** Returns the attempts to report. A dead job has those that it made, until a worker takes it from the dead-letter queue. */
export function triesOf(
  { tryCount }: Pick<ItemName, "tryCount">,
  { finalTryCount = 0 }: Pick<ItemTerms, "finalTryCount">,
): number {
  return tryCount || finalTryCount;
}

/** Returns the terms of a new item. */
export function termsOf(retry: RetryPolicy | undefined): ItemTerms {
  if (retry === undefined) return termsDefault;
  const pausesMs = pausesOf({ ...termsDefault, retry }).slice(0, queuePauseCountMax)
    .map((pauseMs) => Math.min(pauseMs, queuePauseMsMax));
  return { pausesMs, undelivered: [], retry };
}

/** Returns an item as it is stored: the value itself, unless its terms are not the default. */
export function storedItem(value: NewValue, terms: ItemTerms): NewValue {
  const { pausesMs, undelivered, retry, reason, jobId } = terms;
  const isDefault = areDefault(pausesMs) && undelivered.length === 0 && retry === undefined &&
    !reason && !terms.refusalCount && !terms.finalTryCount && jobId === undefined &&
    !value.contentType.includes(parameterName);
  return isDefault ? value : withTerms(value, terms);
}

/** Returns the value of an item as it was put, and its terms. Terms beyond the limits are plain bytes. */
export function openItem(entry: Pick<StoredEntry, "bytes" | "contentType">): OpenedItem {
  const { bytes, contentType } = entry;
  const plain = { value: { bytes, contentType }, terms: termsDefault };
  if (contentType !== itemType) return openParameter(plain.value) ?? plain;
  try {
    const reader = new ByteReader(bytes);
    const header = JSON.parse(reader.latin1Prefixed());
    const { contentType, pausesMs, undelivered, retry, isDead, reason, jobId, rerunDue } = header;
    if (typeof contentType !== "string" || parseType(contentType) === undefined) return plain;
    if (!Array.isArray(pausesMs) || pausesMs.length > queuePauseCountMax) return plain;
    if (undelivered.length > queueUndeliveredCountMax) return plain;
    if (retry !== undefined && !isRetryPolicy(retry)) return plain;
    // If no transaction takes all its copies, the item would stay the first of its queue for ever.
    if (undelivered.length * reader.remaining > transactionSizeBytesMax) return plain;
    const item = {
      value: { bytes: reader.bytes(reader.remaining), contentType },
      terms: {
        pausesMs,
        undelivered: undelivered.map((key: string) => {
          const bytes = Uint8Array.fromBase64(key);
          return latin1Decode(bytes, 0, bytes.length);
        }),
        ...retry && { retry },
        ...isDead === true && { isDead },
        ...reason && { reason: new TextDecoder().decode(Uint8Array.fromBase64(reason)) },
        ...jobId && { jobId: parseJobId(jobId) },
        ...Number.isSafeInteger(rerunDue) && { rerunDue },
        ...isStoredCount(header.refusalCount) && { refusalCount: header.refusalCount },
        ...isStoredCount(header.finalTryCount) && { finalTryCount: header.finalTryCount },
      },
    };
    return pausesMs.every(isPause) && item.terms.undelivered.every(isKey) ? item : plain;
  } catch (error) {
    // Anybody may put bytes of this type.
    if (error instanceof MalformedBytesError || error instanceof SyntaxError) return plain;
    if (error instanceof TypeError) return plain;
    throw error;
  }
}

/** Tells whether terms may have a pause. */
export function isPause(pauseMs: number): boolean {
  return Number.isInteger(pauseMs) && pauseMs >= 0 && pauseMs <= queuePauseMsMax;
}

/** Tells whether a stored value is a valid count of refusals or attempts. */
export function isStoredCount(count: unknown): count is number {
  return Number.isSafeInteger(count) && Number(count) > 0;
}

function openParameter({ bytes, contentType: type }: NewValue): OpenedItem | undefined {
  const at = type.lastIndexOf(parameterName);
  const match = at > 0 && parameterPattern.exec(type.slice(at + parameterName.length));
  const rerun = match && rerunPattern.exec(type.slice(0, at));
  const contentType = rerun ? rerun[1] : match && type.slice(0, at);
  // The terms of such a payload were not checked against the permissions of its writer.
  if (!match || !contentType || contentType === itemType) return undefined;
  const [, token, policy, dead] = match;
  const [attempts, ...backoffMs] = policy?.split(".").map(Number) ?? [];
  const retry = policy === undefined ? undefined : { attempts, backoffMs };
  const jobId = token === "" ? undefined : parseJobId(token);
  if ((retry && !isRetryPolicy(retry)) || (token !== "" && jobId === undefined)) return undefined;
  const terms = dead ? { ...termsDefault, retry, isDead: true as const } : termsOf(retry);
  const named = jobId ? { ...terms, jobId } : terms;
  return {
    value: { bytes, contentType },
    terms: rerun ? { ...named, rerunDue: Number(rerun[2]) } : named,
  };
}

function parseJobId(token: string): string | undefined {
  // Base64 cannot end in a single character of a group.
  if (typeof token !== "string" || !/^(?:[\w-]+|~(?:[\w-]{4})*[\w-]{2,4})$/.test(token)) {
    return undefined;
  }
  const bytes = token[0] === "~" &&
    Uint8Array.fromBase64(token.slice(1), { alphabet: "base64url" });
  const jobId = bytes ? latin1Decode(bytes, 0, bytes.length) : token;
  return jobId.length <= jobIdSizeBytesMax ? jobId : undefined;
}

function areDefault(pausesMs: readonly number[]): boolean {
  return pausesMs === termsDefault.pausesMs || String(pausesMs) === String(termsDefault.pausesMs);
}

function isRetryPolicy({ attempts, backoffMs }: RetryPolicy): boolean {
  return Number.isInteger(attempts) && attempts >= 1 && attempts <= queueAttemptCountMax &&
    Array.isArray(backoffMs) && backoffMs.length > 0 && backoffMs.length <= queuePauseCountMax &&
    backoffMs.every((ms) => Number.isInteger(ms) && ms >= 0 && ms <= queueBackoffMsMax);
}

function isKey({ length }: string): boolean {
  return length >= 1 && length <= keySizeBytesMax;
}
