/**
 * Results of commands, and their bytes in the memory of requests.
 *
 * ```
 * u8 outcome
 *   1 committed:         u64 version | varint deleted | varint count of reads:
 *                        u8 0 nothing, 1 found | found: u64 version, varint length, value envelope
 *                        | to the end, new numbers: varint length, JSON text
 *   2 condition_failed:  u8 0 absent, 1 present | 1: u64 newest version
 *   3 check_failed:      varint count, varint each
 *   4 invalid:           varint length, key | varint length, UTF-8 reason
 *   5 value_too_large:   varint length, key
 *   6 too_many_keys:     varint limit
 *   7 version_vacuumed:  u64 oldest version
 *   8 no_value:          varint length, key
 *   9 too_many_rules:    varint limit
 *  10 prepared:          u64 version before which it has to commit, or 0 | result, to the end
 *  11 blocked:           nothing
 *  12 decided:           u8 1 by this attempt, 0 by another | result, to the end
 *  13 not_unique:        varint length, key | varint length, field [0, values] | [declaration, to the end]
 *  14 unclaimed:         notes (claim_plan.ts) | [declaration, to the end]
 *  15 refused:           u8 reason | varint length, key | varint length, home | varint length, its address
 *                        | of the reasons of leases: varint length, lease
 *  16 prepared_round:    answers, to the end: u64 version | varint length, indexes needed | varint length, result
 *  17 deferred:          nothing
 *  18 patch_failed:      see patch_failure.ts
 *  19 before the failure of a part: varint position of its mutation | the failure (peer protocol 19)
 *  20 batch:             to the end: u32 length, result; empty if the operation was deferred (peer protocol 19)
 * ```
 *
 * A mismatch is never remembered and has no bytes. On disk since format 1: never renumber.
 *
 * @module
 */
import {
  ByteReader,
  ByteWriter,
  invariant,
  MalformedBytesError,
  UnknownFormatError,
} from "../../../storage/env/mod.ts";
import { type Declaration, decodeDeclaration, encodeDeclaration } from "./declarations.ts";
import { type ClaimNote, decodeClaimNotes, encodeClaimNotes } from "./claim_plan.ts";
import { decodeValue, encodeSizedValue, type StoredValue } from "./value.ts";
import { type ExactNumber, exactNumberOf } from "./numbers.ts";
import { decodePatchFailure, encodePatchFailure, type PatchFailure } from "./patch_failure.ts";

/** Result of a command. Unless it is `committed`, nothing was applied. */
export type CommandResult =
  | {
    readonly outcome: "committed";
    /** Version of the command itself, also if it changed nothing. */
    readonly version: number;
    /** Number of keys that a delete or a range delete removed; 0 for other commands. */
    readonly deletedCount: number;
    /** Values that a transaction's reads found, in their order. */
    readonly reads: readonly (StoredValue | undefined)[];
    /**
     * New numbers that `add`, `min` and `max` have written, and 1 or 0 for a `touch` that has met a value or
     * none; in their order. Left out if there are none.
     */
    readonly numbers?: readonly ExactNumber[];
  }
  /** The condition did not hold; `current` is the newest version, if any. */
  | { readonly outcome: "condition_failed"; readonly current: number | undefined }
  | { readonly outcome: "check_failed"; readonly failedChecks: readonly number[] }
  /**
   * A mutation did not fit the value it met, such as `add` on text. Do not reword a `reason`: it is
   * stored in idempotency records, which must be identical on replicas of different releases.
   */
  | { readonly outcome: "invalid"; readonly key: string; readonly reason: string }
  | PatchFailure
  /** A value would have grown past the limit. */
  | { readonly outcome: "value_too_large"; readonly key: string }
  /** The version to revert to is not kept any more; `oldestVersion` is the oldest that is. */
  | { readonly outcome: "version_vacuumed"; readonly oldestVersion: number }
  /** The key had no value at the version to revert to. */
  | { readonly outcome: "no_value"; readonly key: string }
  /** There are as many retention rules as there may be. */
  | { readonly outcome: "too_many_rules"; readonly limit: number }
  /** A range delete met more keys than it may remove. */
  | { readonly outcome: "too_many_keys"; readonly limit: number }
  /** The commit would leave a second holder of the value that `key` has in the field of a unique index. */
  | {
    readonly outcome: "not_unique";
    readonly key: string;
    readonly field: string;
    /** Of an index with several fields: their values as a JSON array, one character a byte. */
    readonly values?: string;
    /** Only between shards: the index is being built, and this ends it. */
    readonly failure?: Declaration;
  }
  /** Links, a lease or a rule for values forbid it. `key` is the key, or the prefix that is in the way. */
  | {
    readonly outcome: "refused";
    readonly reason: typeof refusalReasons[number];
    readonly key: string;
    /** Of `not_home`: the cluster that takes the write, and its address if that is known. */
    readonly home?: string;
    readonly url?: string;
    /** Of a {@linkcode LeaseRefusal}. */
    readonly lease?: string;
  }
  /** The request id is remembered with another body. */
  | { readonly outcome: "request_mismatch" };

/** Result of a step of a transaction over several shards (`commands/across.ts`), or of any command. */
export type AppliedResult =
  | CommandResult
  /** The part is evaluated, and its keys are locked. */
  | {
    readonly outcome: "prepared";
    readonly result: CommandResult;
    /** A value that it has read expires then; `Infinity` if none does. */
    readonly validUntil: number;
  }
  /** Nothing was done: a transaction holds a key. Not remembered. */
  | { readonly outcome: "blocked" }
  /** Nothing was done: it needs other claims, or the failure of a build, first (`indexes/claims.ts`). Not remembered. */
  | {
    readonly outcome: "unclaimed";
    readonly notes: readonly ClaimNote[];
    readonly failure?: Declaration;
  }
  /** The whole is decided. `isOwn` is false if another attempt of the request has decided it. */
  | {
    readonly outcome: "decided";
    readonly isOwn: boolean;
    readonly result: CommandResult;
    /** That of the decision, for a member of a round. Not encoded: a coordinator decides on its own node. */
    readonly version?: number;
  }
  /** The members of a round are evaluated, and their keys are locked (`commands/round.ts`). In their order. */
  | { readonly outcome: "prepared_round"; readonly answers: readonly MemberAnswer[] }
  /** The results of a batch command's operations, in order. An operation without one was deferred. */
  | { readonly outcome: "batch"; readonly results: readonly (CommandResult | undefined)[] }
  /** Nothing was done: the member has to be evaluated again, in the next round. */
  | { readonly outcome: "deferred" };

/** The result of a part. A failure may have the position of its mutation in the whole transaction. */
export type PartResult = CommandResult & { readonly position?: number };

/** The result of a command whose plan of claims is wrong. */
export type Unclaimed = Extract<AppliedResult, { readonly outcome: "unclaimed" }>;

/** The answer of a shard to the part of one member of a round. */
export interface MemberAnswer {
  /** The version at which it was evaluated. */
  readonly version: number;
  /** Indexes of the earlier members whose writes it has read. */
  readonly needs: readonly number[];
  /** `prepared`, `unclaimed` or `deferred`; `blocked` if its request has a record already. */
  readonly result: AppliedResult;
}

const outcomeCodes = {
  committed: 1,
  condition_failed: 2,
  check_failed: 3,
  invalid: 4,
  value_too_large: 5,
  too_many_keys: 6,
  version_vacuumed: 7,
  no_value: 8,
  too_many_rules: 9,
  prepared: 10,
  blocked: 11,
  decided: 12,
  not_unique: 13,
  unclaimed: 14,
  refused: 15,
  prepared_round: 16,
  deferred: 17,
  patch_failed: 18,
  batch: 20,
} as const;

const positionCode = 19;

const leaseRefusals = [
  "lease_not_found",
  "lease_not_owned",
  "lease_full",
  "lease_linked",
  "leased",
  "lease_exists",
] as const;

/**
 * A reason for which a key cannot be attached to a lease; `leased` is that of a link over an attached key, and
 * `lease_exists` that of a grant.
 */
export type LeaseRefusal = typeof leaseRefusals[number];

const refusalReasons = [
  "not_home",
  "conflicts_open",
  "linked",
  "indexed_unique",
  "partitioned",
  ...leaseRefusals,
  // Since peer protocol 20 (`commands/write_rules.ts`).
  "json_as_text",
  "append_breaks_json",
  "linked_field_add",
  "version_expired",
  "detaches_lease",
  "append_to_deno_value",
  // Of a grant (`commands/lease_mutation.ts`).
  "too_many_leases",
  "share_exceeded",
] as const;

/** Reads of a result that has none. */
export const noReads: readonly (StoredValue | undefined)[] = Object.freeze([]);

/** Tells whether the reason of a refusal is about a lease. */
export function isLeaseRefusal(reason: string): reason is LeaseRefusal {
  return leaseRefusals.some((known) => known === reason);
}

/** Returns the size of the values in a result. */
export function readSizeOf(result: AppliedResult | undefined): number {
  let sizeBytes = 0;
  if (result?.outcome === "batch") {
    for (const one of result.results) sizeBytes += readSizeOf(one);
  } else if (result?.outcome === "committed") {
    for (const value of result.reads) sizeBytes += value?.bytes.length ?? 0;
  }
  return sizeBytes;
}

/** Returns the newest version that a result has committed, or 0 if it has committed none. */
export function newestCommittedVersion(result: AppliedResult | undefined): number {
  switch (result?.outcome) {
    case "committed":
      return result.version;
    case "decided":
      return newestCommittedVersion(result.result);
    case "batch":
      return result.results.reduce((max, one) => Math.max(max, newestCommittedVersion(one)), 0);
    default:
      return 0;
  }
}

/** Returns a failure with the position of its mutation, if that is known. */
export function withPosition(failure: CommandResult, position: number | undefined): PartResult {
  return position === undefined ? failure : { ...failure, position };
}

/** Appends a result. Never called with a mismatch. */
export function encodeResult(
  out: ByteWriter,
  result: AppliedResult & Pick<PartResult, "position">,
): void {
  invariant(result.outcome !== "request_mismatch", "A mismatch is not remembered");
  if (result.position !== undefined) {
    out.u8(positionCode);
    out.varint(result.position);
  }
  out.u8(outcomeCodes[result.outcome]);
  switch (result.outcome) {
    case "blocked":
    case "deferred":
      break;
    case "batch":
      for (const one of result.results) {
        const start = out.reserve(4);
        if (one !== undefined) encodeResult(out, one);
        out.u32At(start, out.length - start - 4);
      }
      break;
    case "prepared_round":
      for (const answer of result.answers) encodeMemberAnswer(out, answer);
      break;
    case "prepared":
      out.u64(result.validUntil === Infinity ? 0 : result.validUntil);
      encodeResult(out, result.result);
      break;
    case "decided":
      out.u8(result.isOwn ? 1 : 0);
      encodeResult(out, result.result);
      break;
    case "committed":
      out.u64(result.version);
      out.varint(result.deletedCount);
      out.varint(result.reads.length);
      if (result.reads.length > 2) {
        out.expect(result.reads.reduce((sum, read) => sum + (read?.bytes.length ?? 0), 0));
      }
      for (const read of result.reads) {
        out.u8(read === undefined ? 0 : 1);
        if (read === undefined) continue;
        out.u64(read.version);
        encodeSizedValue(out, read.bytes, {
          contentType: read.contentType,
          expiry: read.expiresAt,
          lease: read.lease,
          counters: read.counters,
        });
      }
      for (const number of result.numbers ?? []) out.latin1Prefixed(String(number));
      break;
    case "condition_failed":
      out.u8(result.current === undefined ? 0 : 1);
      if (result.current !== undefined) out.u64(result.current);
      break;
    case "check_failed":
      out.varint(result.failedChecks.length);
      for (const index of result.failedChecks) out.varint(index);
      break;
    case "invalid":
      out.latin1Prefixed(result.key);
      out.bytesPrefixed(new TextEncoder().encode(result.reason));
      break;
    case "patch_failed":
      encodePatchFailure(out, result);
      break;
    case "value_too_large":
    case "no_value":
      out.latin1Prefixed(result.key);
      break;
    case "not_unique":
      out.latin1Prefixed(result.key);
      // The text of fields has no zero byte.
      out.latin1Prefixed(result.field + (result.values === undefined ? "" : `\0${result.values}`));
      if (result.failure !== undefined) encodeDeclaration(out, result.failure);
      break;
    case "unclaimed":
      encodeClaimNotes(out, result.notes);
      if (result.failure !== undefined) encodeDeclaration(out, result.failure);
      break;
    case "refused":
      out.u8(refusalReasons.indexOf(result.reason));
      for (const text of [result.key, result.home, result.url]) out.latin1Prefixed(text ?? "");
      if (isLeaseRefusal(result.reason)) out.latin1Prefixed(result.lease ?? "");
      break;
    case "version_vacuumed":
      out.u64(result.oldestVersion);
      break;
    case "too_many_keys":
    case "too_many_rules":
      out.varint(result.limit);
  }
}

/**
 * Reads a result that ends where `reader` does. Values of reads are views of its bytes.
 *
 * @throws {MalformedBytesError}
 */
export function decodeResult(reader: ByteReader): AppliedResult {
  const result = decodeOutcome(reader);
  reader.expectEnd();
  return result;
}

/** Appends the answer to a member of a round. */
export function encodeMemberAnswer(
  out: ByteWriter,
  { version, needs, result }: MemberAnswer,
): void {
  out.u64(version);
  out.varint(needs.length);
  for (const index of needs) out.u8(index);
  const bytes = new ByteWriter(64);
  encodeResult(bytes, result);
  out.bytesPrefixed(bytes.view());
}

/** Reads the answer to a member of a round. @throws {MalformedBytesError} */
export function decodeMemberAnswer(reader: ByteReader): MemberAnswer {
  const version = reader.u64();
  const needs = [...reader.bytesPrefixed()];
  return { version, needs, result: decodeResult(new ByteReader(reader.bytesPrefixed())) };
}

/** Reads the result of a client's command. @throws {MalformedBytesError} */
export function decodeClientResult(bytes: Uint8Array): CommandResult {
  return asClientResult(decodeResult(new ByteReader(bytes)));
}

/** Returns a result that is one of a client's command. @throws {MalformedBytesError} if it is none. */
export function asClientResult(result: AppliedResult): CommandResult {
  const { outcome } = result;
  const isStep = outcome === "prepared" || outcome === "decided" ||
    outcome === "prepared_round" || outcome === "deferred";
  if (isStep || outcome === "batch" || outcome === "blocked" || outcome === "unclaimed") {
    throw new MalformedBytesError(`A client is never answered "${outcome}"`);
  }
  return result;
}

function decodeOutcome(reader: ByteReader): AppliedResult {
  const outcome = reader.u8();
  switch (outcome) {
    case positionCode: {
      const position = reader.varint();
      return withPosition(asClientResult(decodeOutcome(reader)), position);
    }
    case outcomeCodes.blocked:
      return { outcome: "blocked" };
    case outcomeCodes.deferred:
      return { outcome: "deferred" };
    case outcomeCodes.batch: {
      const results: (CommandResult | undefined)[] = [];
      while (reader.remaining > 0) {
        const bytes = reader.bytes(reader.u32());
        results.push(bytes.length === 0 ? undefined : decodeClientResult(bytes));
      }
      return { outcome: "batch", results };
    }
    case outcomeCodes.prepared_round: {
      const answers: MemberAnswer[] = [];
      while (reader.remaining > 0) answers.push(decodeMemberAnswer(reader));
      return { outcome: "prepared_round", answers };
    }
    case outcomeCodes.prepared: {
      const validUntil = reader.u64() || Infinity;
      return { outcome: "prepared", validUntil, result: asClientResult(decodeOutcome(reader)) };
    }
    case outcomeCodes.decided: {
      const isOwn = isPresent(reader);
      return { outcome: "decided", isOwn, result: asClientResult(decodeOutcome(reader)) };
    }
    case outcomeCodes.committed: {
      const version = reader.u64();
      const deletedCount = reader.varint();
      const reads: (StoredValue | undefined)[] = [];
      for (let count = reader.varint(); count > 0; count--) {
        const at = isPresent(reader) ? reader.u64() : undefined;
        reads.push(at === undefined ? undefined : decodeValue(reader.bytesPrefixed(), at));
      }
      const committed = { outcome: "committed", version, deletedCount, reads } as const;
      if (reader.remaining === 0) return committed;
      const numbers: ExactNumber[] = [];
      while (reader.remaining > 0) numbers.push(decodeNumber(reader));
      return { ...committed, numbers };
    }
    case outcomeCodes.condition_failed:
      return { outcome: "condition_failed", current: isPresent(reader) ? reader.u64() : undefined };
    case outcomeCodes.check_failed: {
      const failedChecks: number[] = [];
      for (let count = reader.varint(); count > 0; count--) failedChecks.push(reader.varint());
      return { outcome: "check_failed", failedChecks };
    }
    case outcomeCodes.invalid: {
      const key = reader.latin1Prefixed();
      const reason = new TextDecoder().decode(reader.bytesPrefixed());
      return { outcome: "invalid", key, reason };
    }
    case outcomeCodes.patch_failed:
      return decodePatchFailure(reader);
    case outcomeCodes.value_too_large:
      return { outcome: "value_too_large", key: reader.latin1Prefixed() };
    case outcomeCodes.too_many_keys:
      return { outcome: "too_many_keys", limit: reader.varint() };
    case outcomeCodes.version_vacuumed:
      return { outcome: "version_vacuumed", oldestVersion: reader.u64() };
    case outcomeCodes.no_value:
      return { outcome: "no_value", key: reader.latin1Prefixed() };
    case outcomeCodes.too_many_rules:
      return { outcome: "too_many_rules", limit: reader.varint() };
    case outcomeCodes.not_unique: {
      const key = reader.latin1Prefixed();
      const [field, values] = reader.latin1Prefixed().split("\0");
      const named = { key, field, ...values !== undefined && { values } };
      return { outcome: "not_unique", ...named, ...decodeFailure(reader) };
    }
    case outcomeCodes.unclaimed:
      return { outcome: "unclaimed", notes: decodeClaimNotes(reader), ...decodeFailure(reader) };
    case outcomeCodes.refused: {
      const reason = refusalReasons.at(reader.u8());
      if (reason === undefined) throw new UnknownFormatError("A refusal has an unknown reason");
      const [key, home, url] = [0, 1, 2].map(() => reader.latin1Prefixed());
      const leased = isLeaseRefusal(reason) && { lease: reader.latin1Prefixed() };
      return { outcome: "refused", reason, key, ...home && { home }, ...url && { url }, ...leased };
    }
    default:
      throw new UnknownFormatError(
        `A result has outcome ${outcome}, which requires a newer release`,
      );
  }
}

function decodeFailure(reader: ByteReader): { readonly failure?: Declaration } {
  return reader.remaining === 0 ? {} : { failure: decodeDeclaration(reader) };
}

function decodeNumber(reader: ByteReader): ExactNumber {
  const text = reader.latin1Prefixed();
  const number = text === "" ? NaN : Number(text);
  if (!Number.isFinite(number)) throw new MalformedBytesError("A result has an invalid number");
  return exactNumberOf(text);
}

function isPresent(reader: ByteReader): boolean {
  const form = reader.u8();
  if (form > 1) throw new MalformedBytesError(`A result has form ${form}, which is not known`);
  return form === 1;
}
