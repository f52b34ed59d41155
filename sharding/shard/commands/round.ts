/**
 * The commands of a round: contended transactions, its **members**, that share their locks (`router/rounds.ts`).
 *
 * `prepare_round` evaluates the parts of all members in order, each on the writes of those before it, and locks their
 * keys. `decide_member` runs the home part of one member and records its decision. `settle_round` writes the members
 * that committed, each at its own version, and releases all locks.
 *
 * ```
 * prepare_round:  15 bytes round | varint length, anchor | u8 1 if it waits for locks | members, to the end
 *     member:     u8 index | request | varint length, writer | varint length, part (part.ts)
 * decide_member:  15 bytes round | varint length, anchor | u8 index | request | varint count of others' answers
 *                 | each: member's answer (command_result.ts), places | own places | part, to the end
 * settle_round:   15 bytes round | decisions, to the end
 *     decision:   u8 index | u64 version | u8 1 if it committed | varint length, result or nothing
 * request:        u8 0 if its record is in another shard | 1: 16 bytes id, 16 bytes fingerprint, varint length, first key
 * ```
 *
 * To the lock table, a member is an attempt whose name is the round and its index. Its decision is recorded in the home
 * shard beside the **anchor** key, under the identity of the round. Its request is recorded beside its own first key as
 * always, by `settle_round` if that is in another shard. Until then the request is locked there.
 *
 * Invariants:
 *
 *  1. Members are decided in the order of their indexes, so their versions agree with their evaluation.
 *  2. An answer counts only if all members whose writes it has read have committed.
 *  3. Member `n` is prepared at the version of the command plus `n`, and decided above that.
 *
 * `tests/models/shards/rounds.ts` has a model of this.
 *
 * @module
 */
import {
  ByteReader,
  ByteWriter,
  invariant,
  latin1Bytes,
  type Steps,
} from "../../../storage/env/mod.ts";
import { ChangeRecordBuilder } from "../model/change_record.ts";
import {
  type AppliedResult,
  type CommandResult,
  decodeClientResult,
  decodeMemberAnswer,
  encodeMemberAnswer,
  encodeResult,
  type MemberAnswer,
} from "../model/command_result.ts";
import { encodeVersion } from "../model/key_codec.ts";
import type { ReadStore } from "../model/replica_store.ts";
import {
  type Decision,
  decisionsOf,
  identitySizeBytes,
  type RequestIdentity,
  RequestMemory,
  requestMemoryMicros,
  requestTreeKey,
} from "../model/request_memory.ts";
import { batchRecordKeyOf } from "../model/batch_record.ts";
import { countersOf } from "../model/value.ts";
import { expiriesOf, lockedKeys, readLockExpiryOf, writeDecided } from "./across.ts";
import { unclaimed } from "./claim.ts";
import { Commit } from "./commit.ts";
import { type Footprint, noKeys } from "./footprint.ts";
import { type CommandKind, neverExpires } from "./kind.ts";
import { type LockedKey, type LockingAttempt, LockKind, requestLockOf } from "./locks.ts";
import {
  decodePart,
  decodePlaces,
  encodePlaces,
  evaluatePart,
  joinAnswers,
  type LoggedPart,
  type PartAnswer,
  partFootprint,
  partOf,
  type PartPlaces,
} from "./part.ts";
import { RoundOverlay } from "./round_overlay.ts";
import { policies } from "./policies.ts";

/** Identifies a round, and the place of its decisions. */
export interface RoundName {
  /** 15 characters, never used twice. It begins with the id of its home's group. */
  readonly round: string;
  /** A key of the home shard. The decisions follow it through splits and merges. */
  readonly anchor: string;
}

/** A request, and the key beside which it is recorded. */
export interface KeyedRequest extends RequestIdentity {
  readonly firstKey: string;
}

/** The part of a member in one shard. */
export interface MemberPart<Part = Uint8Array> {
  readonly index: number;
  /** Set in the shard of its first key. */
  readonly request: KeyedRequest | undefined;
  readonly writer: string;
  readonly part: Part;
}

/** Evaluates the parts of a round's members and locks their keys. */
export interface PrepareRound<Part = Uint8Array> extends RoundName {
  readonly kind: "prepare_round";
  /** Set if it waits until others release its keys. */
  readonly isPatient: boolean;
  /** By ascending index. */
  readonly members: readonly MemberPart<Part>[];
}

/** Runs the home part of a member, and decides it. */
export interface DecideMember<Part = Uint8Array>
  extends RoundName, Omit<MemberPart<Part>, "writer"> {
  readonly kind: "decide_member";
  readonly others: readonly (MemberAnswer & { readonly places: PartPlaces })[];
  readonly places: PartPlaces;
}

/** The decision of a member, as other shards need it. */
export interface MemberDecision {
  readonly index: number;
  readonly version: number;
  readonly isCommitted: boolean;
  /** The encoded result. Only the shard of its first key needs it. */
  readonly result: Uint8Array;
}

/** Writes the committed members of a round, and releases the locks of all. */
export interface SettleRound {
  readonly kind: "settle_round";
  readonly round: string;
  /** A member without one never commits. */
  readonly decisions: readonly MemberDecision[];
}

/** An index is one byte. */
export const memberCountMax = 256;
/** Length of the name of a round. */
export const roundLength = identitySizeBytes - 1;

// Results travel together, and effects share a memtable. Only the first member is exempt. Replicas must agree on these.
const resultSizeBytesMax = 16_384;
const effectsSizeBytesMax = 4_194_304;

const blocked = { outcome: "blocked" } as const;
const deferred = { outcome: "deferred" } as const;
const noBytes = new Uint8Array(0);

export const prepareRound: CommandKind<PrepareRound, PrepareRound<LoggedPart>> = {
  code: 0x85,
  policy: policies.prepare,
  encode(out, { round, anchor, isPatient, members }) {
    encodeName(out, { round, anchor });
    out.u8(isPatient ? 1 : 0);
    for (const { index, request, writer, part } of members) {
      out.u8(index);
      encodeRequest(out, request);
      out.latin1Prefixed(writer);
      out.bytesPrefixed(part);
    }
  },
  decode(reader) {
    const name = decodeName(reader);
    const isPatient = reader.u8() === 1;
    const members: MemberPart<LoggedPart>[] = [];
    while (reader.remaining > 0) {
      members.push({
        index: reader.u8(),
        request: decodeRequest(reader),
        writer: reader.latin1Prefixed(),
        part: decodePart(new ByteReader(reader.bytesPrefixed())),
      });
    }
    return { kind: "prepare_round", ...name, isPatient, members };
  },
  footprint: ({ members }) => unionOf(members.map(({ part }) => partFootprint(partOf(part)))),
  *apply(command, commit) {
    const { round, anchor, members } = command;
    const { store, version, locks } = commit;
    // A second copy of this command finds the locks of the first.
    if (locks.membersOf(round).length > 0) return blocked;
    if (locks.isBlocked(prepareRound.footprint(command), "", version)) return blocked;
    const overlay = new RoundOverlay(store, commit.links);
    const trial = new Commit(overlay, new ChangeRecordBuilder(() => {}), locks);
    trial.horizons = commit.horizons;
    trial.abandoned = commit.abandoned;
    trial.isShared = commit.isShared;
    const memory = new RequestMemory(store);
    const answers: MemberAnswer[] = [];
    const held: LockedKey[][] = [];
    let sizeBytes = 0;
    for (const member of members) {
      const { index, request, writer, part } = member;
      trial.version = version + index;
      trial.writer = writer;
      overlay.beginMember();
      const isRepeat = request !== undefined &&
        memory.recall(recordKeyOf(request), request, version) !== undefined;
      const { result, keys = readLocksOf(part) }: Evaluated = isRepeat
        ? { result: blocked }
        : sizeBytes > effectsSizeBytesMax
        ? { result: deferred }
        : yield* evaluateMember(member, trial, overlay);
      overlay.add(index, keys);
      for (const { envelope = noBytes } of keys) sizeBytes += envelope.length;
      answers.push({ version: trial.version, needs: [...overlay.needs], result });
      held.push(request === undefined ? keys : [...keys, requestLock(request)]);
      if (commit.meter.isDue()) yield;
    }
    if (!locks.hasRoom(held.reduce((count, keys) => count + keys.length, 0))) return blocked;
    const requestId = roundIdOf(round);
    for (const [at, { index, writer, part }] of members.entries()) {
      const name = memberNameOf(round, index);
      const attempt = { name, version: version + index, firstKey: anchor, requestId, writer };
      const expiring = readLockExpiryOf(part, { keys: held[at], version: attempt.version });
      yield* locks.add({ ...attempt, ...expiring }, held[at], { store, version });
    }
    return { outcome: "prepared_round", answers };
  },
};

export const decideMember: CommandKind<DecideMember, DecideMember<LoggedPart>> = {
  code: 0x86,
  policy: { ...policies.write, handlesLocks: true, commitPhase: "decide" },
  encode(out, { round, anchor, index, request, others, places, part }) {
    encodeName(out, { round, anchor });
    out.u8(index);
    encodeRequest(out, request);
    out.list(others, (out, answer) => {
      encodeMemberAnswer(out, answer);
      encodePlaces(out, answer.places);
    });
    encodePlaces(out, places);
    out.bytes(part);
  },
  decode(reader) {
    const head = { ...decodeName(reader), index: reader.u8(), request: decodeRequest(reader) };
    const others = reader.list(() => ({
      ...decodeMemberAnswer(reader),
      places: decodePlaces(reader),
    }));
    const places = decodePlaces(reader);
    return { kind: "decide_member", ...head, others, places, part: decodePart(reader) };
  },
  footprint: ({ part }) => partFootprint(partOf(part)),
  *apply(command, commit) {
    const { store, version, locks } = commit;
    const { round, index, request } = command;
    const attempt = memberNameOf(round, index);
    const memory = new RequestMemory(store);
    const remembered = request && memory.recall(recordKeyOf(request), request, version);
    const result: AppliedResult = remembered === undefined
      ? yield* runMember(command, commit)
      : { outcome: "decided", isOwn: false, result: remembered };
    yield* locks.remove(attempt, { store, version });
    if (result.outcome !== "decided" || !result.isOwn) return result;
    const answer = { version, result: result.result };
    const id = roundIdOf(round);
    memory.remember(decisionKeyOf(command), { id, fingerprint: id }, { ...answer, attempt });
    if (request !== undefined) memory.remember(recordKeyOf(request), request, answer);
    return { ...result, version };
  },
};

export const settleRound: CommandKind<SettleRound> = {
  code: 0x87,
  policy: policies.settle,
  encode(out, { round, decisions }) {
    out.latin1(round);
    for (const { index, version, isCommitted, result } of decisions) {
      out.u8(index);
      encodeVersion(out, version);
      out.u8(isCommitted ? 1 : 0);
      out.bytesPrefixed(result);
    }
  },
  decode(reader) {
    const round = reader.latin1(roundLength);
    const decisions: MemberDecision[] = [];
    while (reader.remaining > 0) {
      decisions.push({
        index: reader.u8(),
        version: reader.u64(),
        isCommitted: reader.u8() === 1,
        result: reader.bytesPrefixed(),
      });
    }
    return { kind: "settle_round", round, decisions };
  },
  footprint: () => ({ reads: noKeys, writes: noKeys }),
  *apply({ round, decisions }, commit) {
    const { store, locks } = commit;
    const memory = new RequestMemory(store);
    const byName = new Map(decisions.map((one) => [memberNameOf(round, one.index), one]));
    for (const name of locks.membersOf(round)) {
      const decision = byName.get(name);
      const found = decision && (yield* locks.find(name, { store, version: commit.version }));
      // A prepare that arrived twice may hold the keys again, after the commit.
      if (decision && found && decision.version > found.attempt.version) {
        const { version } = decision;
        const writes = found.writes.filter(({ kind }) => kind !== LockKind.request);
        if (decision.isCommitted) yield* commit.settle({ attempt: found.attempt, writes }, version);
        const lock = found.writes.find(({ kind }) => kind === LockKind.request);
        const request = lock?.envelope && decodeRequest(new ByteReader(lock.envelope));
        if (request !== undefined) {
          const result = decodeClientResult(decision.result);
          memory.remember(recordKeyOf(request), request, { version, result, isLate: true });
        }
      }
      yield* locks.remove(name, { store, version: commit.version });
    }
    return commit.committed();
  },
};

/** Returns the round of an attempt that holds locks; undefined if it is not a member of one. */
export function roundOf({ name, requestId }: LockingAttempt): string | undefined {
  const round = name.slice(0, roundLength);
  return roundIdOf(round).every((byte, at) => byte === requestId[at]) ? round : undefined;
}

/** Returns the tree key under which each decision of a round is one version. */
function decisionKeyOf({ round, anchor }: RoundName): string {
  return requestTreeKey(anchor, { id: roundIdOf(round) });
}

/** Returns the tree keys of the records that a command reads. */
export function recordKeysOf(command: PrepareRound<unknown> | DecideMember<unknown>): string[] {
  const members = command.kind === "prepare_round" ? command.members : [command];
  const keys = members.flatMap(({ request }) =>
    request === undefined ? [] : [recordKeyOf(request), batchRecordKeyOf(recordKeyOf(request))]
  );
  return command.kind === "prepare_round" ? keys : [...keys, decisionKeyOf(command)];
}

function recordKeyOf(request: KeyedRequest): string {
  return requestTreeKey(request.firstKey, request);
}

/** Returns all decisions of a round in its home shard. */
export function decisionsOfRound(
  store: Pick<ReadStore, "versions">,
  treeKey: string,
  version: number,
): MemberDecision[] {
  return Array.from(
    decisionsOf(store, treeKey, version),
    (decision) => memberDecisionOf(indexOf(decision), decision),
  );
}

/** Returns a decision as `settle_round` takes it. */
export function memberDecisionOf(
  index: number,
  { version, result }: Pick<Decision, "version" | "result">,
): MemberDecision {
  const out = new ByteWriter(64);
  encodeResult(out, result);
  return { index, version, isCommitted: result.outcome === "committed", result: out.view() };
}

interface Evaluated {
  readonly result: MemberAnswer["result"];
  /** Left out unless it is prepared. */
  readonly keys?: LockedKey[];
}

/** Evaluates the part of a member on the writes of the earlier ones. */
function* evaluateMember(
  { index, part }: MemberPart<LoggedPart>,
  trial: Commit,
  overlay: RoundOverlay,
): Steps<Evaluated> {
  const touched = partFootprint(part);
  const effects = yield* evaluatePart(part, trial);
  if (overlay.isDeferred) return { result: deferred };
  if (effects.notes !== undefined) return { result: unclaimed(effects.notes) };
  const keys = yield* lockedKeys(touched, effects, trial);
  let { result } = effects;
  // These would reveal or keep a version or an expiry that is not known yet.
  const keepsExpiry = keys.some(({ key, kind, envelope }) =>
    kind === LockKind.set && overlay.hasPendingExpiry(key) && envelope !== undefined &&
    !neverExpires(envelope)
  );
  const showsExpiry = result.outcome === "committed" &&
    result.reads.some((read) => read?.expiresAt !== undefined && read.version < 0) &&
    touched.reads.some((key) => overlay.hasPendingExpiry(key));
  const showsVersion = result.outcome === "condition_failed" && (result.current ?? 0) < 0;
  const keepsVersion = overlay.needs.size > 0 &&
    keys.some(({ kind, envelope }) =>
      kind === LockKind.set && envelope !== undefined && countersOf(envelope)?.createdAt === 0
    );
  if (keepsExpiry || showsExpiry || showsVersion || keepsVersion || isTooLarge(index, result)) {
    return { result: deferred };
  }
  if (result.outcome === "committed") {
    // Above the version of the answer, which tells the home shard to fill in the real one.
    const reads = result.reads.map((read) =>
      read !== undefined && read.version < 0
        ? { ...read, version: trial.version - read.version }
        : read
    );
    result = { ...result, reads };
  }
  const dues = yield* expiriesOf(touched.reads, trial);
  const { readsExpireAt = Infinity } = readLockExpiryOf(part, { keys, version: trial.version });
  const validUntil = dues.reduce((earliest, due) => Math.min(earliest, due), readsExpireAt);
  return { result: { outcome: "prepared", result, validUntil }, keys };
}

/** Runs the home part of a member, and writes it if the whole commits. */
function* runMember(
  command: DecideMember<LoggedPart>,
  commit: Commit,
): Steps<AppliedResult> {
  const { round, index, others, places, part } = command;
  const { version, locks } = commit;
  if (locks.isBlocked(partFootprint(part), round, version)) return blocked;
  // Older decisions may be compacted on some replicas. Those of this round are younger than its prepares.
  const isTimely = (answer: MemberAnswer) =>
    answer.version < version && version - answer.version < requestMemoryMicros;
  if (!others.every(isTimely)) return deferred;
  const committed = committedBefore(command, commit);
  if (committed === undefined) return deferred;
  const answers: PartAnswer[] = [];
  let isComplete = true;
  for (const { version: preparedAt, needs, result: answer, places } of others) {
    invariant(answer.outcome === "prepared", "A member is decided once all its parts are prepared");
    if (version >= answer.validUntil) return deferred;
    if (needs.every((need) => committed.has(need))) {
      answers.push({ result: withVersions(answer.result, preparedAt, committed), places });
    } else if (places.checks.length > 0) {
      // The result lists every failed check.
      return deferred;
    } else isComplete = false;
  }
  const effects = yield* evaluatePart(part, commit);
  if (effects.notes !== undefined) return unclaimed(effects.notes);
  const result = joinAnswers([...answers, { result: effects.result, places }], {
    version,
    keyCountMax: Infinity,
  });
  // One failed part is enough to fail the whole. But a clash of claims depends on all parts.
  const needsAll = result.outcome === "committed" || result.outcome === "not_unique";
  if ((needsAll && !isComplete) || isTooLarge(index, result)) return deferred;
  return yield* writeDecided({ result, effects, part }, commit);
}

/** Returns the versions of the committed members that one needs, by index; undefined if a later one is decided. */
function committedBefore(
  command: DecideMember<LoggedPart>,
  { store, version }: Commit,
): Map<number, number> | undefined {
  const committed = new Map<number, number>();
  const oldest = Math.min(...command.others.flatMap(({ needs }) => needs));
  for (const decision of decisionsOf(store, decisionKeyOf(command), version)) {
    // Some replicas may have compacted it.
    if (version - decision.version > requestMemoryMicros) break;
    const index = indexOf(decision);
    if (index >= command.index) return undefined;
    if (decision.result.outcome === "committed") committed.set(index, decision.version);
    if (index <= oldest) break;
  }
  return committed;
}

/** Gives the reads of earlier members' writes the versions at which those have committed. */
function withVersions(
  result: CommandResult,
  preparedAt: number,
  committed: ReadonlyMap<number, number>,
): CommandResult {
  if (result.outcome !== "committed" || result.reads.length === 0) return result;
  const reads = result.reads.map((read) => {
    const version = read && committed.get(read.version - preparedAt - 1);
    return read === undefined || version === undefined ? read : { ...read, version };
  });
  return { ...result, reads };
}

function isTooLarge(index: number, result: CommandResult): boolean {
  if (index === 0 || result.outcome !== "committed") return false;
  let sizeBytes = 0;
  for (const read of result.reads) {
    if (read !== undefined) sizeBytes += read.bytes.length + read.contentType.length;
  }
  for (const number of result.numbers ?? []) {
    if (typeof number === "string") sizeBytes += number.length;
  }
  return sizeBytes > resultSizeBytesMax;
}

/** A member that is not prepared still reserves its keys: in the home shard, its decision evaluates it again. */
function readLocksOf(part: LoggedPart): LockedKey[] {
  const { reads, writes } = partFootprint(part);
  return Array.from(new Set([...reads, ...writes]), (key) => ({ key, kind: LockKind.read }));
}

function requestLock(request: KeyedRequest): LockedKey {
  const out = new ByteWriter(64);
  encodeRequest(out, request);
  return { key: requestLockOf(request), kind: LockKind.request, envelope: out.view() };
}

function unionOf(footprints: readonly Footprint[]): Footprint {
  const union = (list: "reads" | "writes" | "claims") => [
    ...new Set(footprints.flatMap((one) => one[list] ?? noKeys)),
  ];
  const claims = union("claims");
  return { reads: union("reads"), writes: union("writes"), ...claims.length > 0 && { claims } };
}

function memberNameOf(round: string, index: number): string {
  return round + String.fromCharCode(index);
}

function indexOf({ attempt }: Decision): number {
  return attempt.charCodeAt(roundLength);
}

function roundIdOf(round: string): Uint8Array {
  return latin1Bytes(memberNameOf(round, 0));
}

function encodeName(out: ByteWriter, { round, anchor }: RoundName): void {
  invariant(round.length === roundLength, "The name of a round has 15 characters");
  out.latin1(round);
  out.latin1Prefixed(anchor);
}

function decodeName(reader: ByteReader): RoundName {
  return { round: reader.latin1(roundLength), anchor: reader.latin1Prefixed() };
}

function encodeRequest(out: ByteWriter, request: KeyedRequest | undefined): void {
  out.u8(request === undefined ? 0 : 1);
  if (request === undefined) return;
  out.bytes(request.id);
  out.bytes(request.fingerprint);
  out.latin1Prefixed(request.firstKey);
}

function decodeRequest(reader: ByteReader): KeyedRequest | undefined {
  return reader.u8() === 0 ? undefined : {
    id: reader.bytes(identitySizeBytes),
    fingerprint: reader.bytes(identitySizeBytes),
    firstKey: reader.latin1Prefixed(),
  };
}
