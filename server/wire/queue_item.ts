/**
 * Items of queues, as ordinary keys and values.
 *
 * ```
 * key:    QUEUE/DUE-SERIAL-TRIES    16 hex digits microseconds, 8 hex digits, 2 digits
 * value:  as it was put; with terms of its own, of the type `application/x-ankylo-item`:
 *         varint length, terms as JSON | the value
 * ```
 *
 * Names are in the order in which items are due. Stored by this version: later ones must read it. Older releases
 * ignore the terms `retry`, `isDead` and `reason`.
 *
 * @module
 */
import type { NewValue, StoredEntry } from "../node/mod.ts";
import {
  ByteReader,
  ByteWriter,
  latin1Bytes,
  latin1Decode,
  MalformedBytesError,
} from "../../storage/env/mod.ts";
import { parseType } from "./entries.ts";
import {
  keySizeBytesMax,
  queueAttemptCountMax,
  queueBackoffMsMax,
  queuePauseCountMax,
  queuePauseMsMax,
  queueUndeliveredCountMax,
  transactionSizeBytesMax,
} from "./limits.ts";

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
  /** Overrides `pausesMs`, which then holds as much of it as older releases accept. */
  readonly retry?: RetryPolicy;
  /** Set in the dead-letter queue, where `retry` is only kept for a redrive. */
  readonly isDead?: true;
  /** Why a worker last released the item. */
  readonly reason?: string;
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
/** Content type of an item with terms of its own. */
export const itemType = "application/x-ankylo-item";
/** Terms of an item that has none of its own. */
export const termsDefault: ItemTerms = {
  pausesMs: [100, 1_000, 5_000, 30_000, 60_000],
  undelivered: [],
};

/** Returns the name of an item. */
export function itemName({ due, serial, tryCount }: ItemName): string {
  const digits = due.toString(16).padStart(16, "0");
  return `${digits}-${serial}-${String(tryCount).padStart(2, "0")}`;
}

/** Returns the parts of a name; undefined for any other text. */
export function parseItemName(text: string): ItemName | undefined {
  const match = namePattern.exec(text);
  if (match === null) return undefined;
  return { due: parseInt(match[1], 16), serial: match[2], tryCount: Number(match[3]) };
}

/** Tells whether a key of a dead-letter queue is an item whose last lease still runs. */
export function isOnLastAttempt(prefix: string, { due, tryCount }: ItemName, now: number): boolean {
  return prefix.endsWith(`/${deadFolder}`) && tryCount === 0 && due > now;
}

/** Returns a random serial. */
export function newSerial(): string {
  return crypto.getRandomValues(new Uint8Array(4)).toHex();
}

/** Returns a value as an item with terms of its own has it. */
export function withTerms({ bytes, contentType }: NewValue, terms: ItemTerms): NewValue {
  const { pausesMs, retry, isDead } = terms;
  const reason = terms.reason && new TextEncoder().encode(terms.reason).toBase64();
  const undelivered = terms.undelivered.map((key) => latin1Bytes(key).toBase64());
  const out = new ByteWriter(bytes.length + 256);
  out.latin1Prefixed(JSON.stringify({ contentType, pausesMs, undelivered, retry, isDead, reason }));
  out.bytes(bytes);
  return { bytes: out.copy(), contentType: itemType };
}

/** Returns the delays between the attempts of an item. There is one attempt more. */
export function pausesOf({ pausesMs, retry, isDead }: ItemTerms): readonly number[] {
  if (retry === undefined || isDead) return pausesMs;
  const { attempts, backoffMs } = retry;
  return Array.from({ length: attempts - 1 }, (_, at) => backoffMs[at] ?? backoffMs.at(-1));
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
  const { pausesMs, undelivered, retry, reason } = terms;
  const isDefault = String(pausesMs) === String(termsDefault.pausesMs) &&
    undelivered.length === 0 && retry === undefined && !reason;
  return isDefault ? value : withTerms(value, terms);
}

/** Returns the value of an item as it was put, and its terms. Terms beyond the limits are plain bytes. */
export function openItem(
  entry: Pick<StoredEntry, "bytes" | "contentType">,
): { readonly value: NewValue; readonly terms: ItemTerms } {
  const { bytes, contentType } = entry;
  const plain = { value: { bytes, contentType }, terms: termsDefault };
  if (contentType !== itemType) return plain;
  try {
    const reader = new ByteReader(bytes);
    const { contentType, pausesMs, undelivered, retry, isDead, reason } = JSON.parse(
      reader.latin1Prefixed(),
    );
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

function isRetryPolicy({ attempts, backoffMs }: RetryPolicy): boolean {
  return Number.isInteger(attempts) && attempts >= 1 && attempts <= queueAttemptCountMax &&
    Array.isArray(backoffMs) && backoffMs.length > 0 && backoffMs.length <= queuePauseCountMax &&
    backoffMs.every((ms) => Number.isInteger(ms) && ms >= 0 && ms <= queueBackoffMsMax);
}

function isKey({ length }: string): boolean {
  return length >= 1 && length <= keySizeBytesMax;
}
