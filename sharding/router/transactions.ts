/**
 * Transactions over several shards: all or nothing, at one version.
 *
 * The leader of the shard with the first key, its **home**, coordinates:
 *
 * ```
 * prepare   in the other shards: evaluate their parts, and lock their keys
 * decide    at home: run the home part and remember the answer, which is the decision. The client is answered
 * settle    in the other shards: the new values take their place, at the version of the decision
 * ```
 *
 * The first attempt prepares all shards at once, and waits for nobody: if another transaction holds a key, it lets
 * all go. From the second attempt on it prepares one shard after the other, home too, in the order of their
 * numbers, and waits for keys. So nobody waits in a ring.
 *
 * A command that takes claims (`indexes/claims.ts`) has parts in their shards and in those of their owners. An
 * attempt that finds other claims or owners than planned is given up, and the next one knows better.
 *
 * A shard whose locks are not settled after a while asks home for the **outcome** of their attempt: it runs, has
 * committed, or never will. Only the leader that runs an attempt can commit it, so the last answer is final.
 *
 * | lost                                  | ends by                                                         |
 * | ------------------------------------- | --------------------------------------------------------------- |
 * | the leader of home, before it decides | the outcome: never. The asking node starts again                |
 * | the leader of home, after that        | the outcome: committed. The asking node finds the answer there  |
 * | the leader of another shard           | a new attempt                                                   |
 * | a message to settle                   | the outcome                                                     |
 *
 * Invariants:
 *
 *  1. An attempt commits once, in the log of its home, under the leader and in the term in which it began.
 *  2. Nothing follows before every shard that was asked to prepare has answered, or failed.
 *  3. The name of an attempt is never used twice. It begins with the id of its home's group.
 *  4. All or nothing rests on no lease and no clock.
 *
 * @module
 */
import {
  buggify,
  ByteReader,
  type ByteWriter,
  type Clock,
  invariant,
  latin1Decode,
  type Logger,
  PeriodicTask,
  type Random,
} from "../../storage/env/mod.ts";
import { ReadTask } from "../../storage/mod.ts";
import { ConsensusError, type Feature } from "../../consensus/mod.ts";
import { ShardError } from "../shard/model/errors.ts";
import {
  decodeCommand,
  decodeHead,
  encodeCommand,
  footprint,
  freesRoom,
  type StepCommand,
} from "../shard/commands/command.ts";
import type { AppliedResult, CommandResult } from "../shard/model/command_result.ts";
import type { Attempt } from "../shard/commands/across.ts";
import {
  claimingPart,
  type CommandPart,
  cutTransaction,
  declarationPart,
  emptyPart,
  keyedPart,
  linkParts,
  type PartAnswer,
  rangeDeletionPart,
} from "../shard/commands/part.ts";
import type { RequestIdentity } from "../shard/api/database.ts";
import type { Declare } from "../shard/commands/declare.ts";
import {
  answerMsMax,
  isRetryable,
  isUncertain,
  resharding,
  toShardError,
} from "../shard/model/failures.ts";
import { firstKey, type Footprint, noKeys, probeInSlices } from "../shard/commands/footprint.ts";
import { type GroupCalls, type GroupView, jsonKind } from "../shard/rpc/group_calls.ts";
import {
  claimantsSizeBytesMax,
  type ClaimNote,
  ClaimPlan,
  firstTooLarge,
  lockedKeyOf,
} from "../shard/model/claim_plan.ts";
import type { AcrossShards, Leader, Offer } from "../shard/replica/leader.ts";
import type { ShardMap } from "../shard/model/shard_map.ts";
import type { Replica } from "../shard/replica/replica.ts";
import { commitOf, identitySizeBytes, requestTreeKey } from "../shard/model/request_memory.ts";
import { valueWriter } from "../shard/model/value.ts";
import { lockCountMax } from "../shard/model/lock_limit.ts";

/** A shard, as transactions use it. */
export interface TransactionShard {
  readonly leader: Pick<Leader, "runStep" | "decide">;
  readonly replica: Pick<
    Replica,
    "locks" | "store" | "newestVersion" | "catalog" | "tenure" | "readPolicy"
  >;
  readonly group: GroupView & {
    readonly term: number;
    confirmByQuorum(options: { readonly deadlineMs: number }): Promise<void>;
    whenCaughtUp(options: { readonly deadlineMs: number }): Promise<void> | undefined;
  };
}

/** A shard that need not be on this node. */
export interface SpannedShard {
  readonly leader: Pick<Leader, "runStep">;
  /** Its group, as far as this node has heard of it. */
  readonly group: GroupView;
  /** Its replica on this node. */
  readonly local?: TransactionShard;
}

/** Dependencies of {@linkcode Transactions}. */
export interface TransactionsConfig {
  readonly map: ShardMap;
  readonly calls: Pick<GroupCalls, "handle" | "atLeaderOnce" | "retry">;
  readonly clock: Clock;
  readonly random: Random;
  readonly logger: Logger;
  /** Says which member is not known to support a feature; undefined if all are. */
  whyUnconfirmed?(feature: Feature): string | undefined;
}

/** Counts of transactions over several shards that this node has coordinated. They only rise. */
export interface TransactionCounts {
  readonly committedCount: number;
  /** Attempts that were given up. */
  readonly givenUpCount: number;
  /** Attempts of lost coordinators that were settled here. */
  readonly orphanCount: number;
}

/** A command, cut by shard. */
interface Plan {
  /** All shards when it was cut. Their places count here. */
  readonly shards: readonly SpannedShard[];
  readonly home: number;
  /** The replica of the home on this node. */
  readonly here: TransactionShard;
  readonly parts: ReadonlyMap<number, CommandPart>;
  readonly touched: Footprint;
  readonly request: RequestIdentity;
  readonly firstKey: string;
  readonly writer: string;
  readonly hasClaims?: true;
}

/** A running attempt. */
interface Running {
  readonly plan: Plan;
  readonly attempt: Attempt;
  readonly term: number;
  readonly deadlineMs: number;
  /** Shards that may hold locks. */
  readonly asked: Set<number>;
}

type Unclaimed = Extract<AppliedResult, { readonly outcome: "unclaimed" }>;

interface OutcomeQuestion {
  /** Name and request as hexadecimal digits. */
  readonly name: string;
  readonly requestId: string;
  /** One number a character. */
  readonly firstKey: readonly number[];
}

/** -1 while the attempt runs, 0 if it never commits, else the version of its commit. */
const outcomeKind = jsonKind<OutcomeQuestion, number>("outcome");
const runs = -1;
const never = 0;

const settleMsMax = 10_000;
const pauseMsMax = 20;
/** An ordered attempt takes a commit per shard in a row. Over more shards, only repeated conflicts justify that. */
const narrowPartCountMax = 64;
const wideConflictCountMax = 2;
/** Time after which a lock is looked after. */
const orphanMs = 200;
/** Of a request whose client has given no identity: only nodes ask with it. */
const noFingerprint = new Uint8Array(identitySizeBytes);
const noTouch: Footprint = { reads: noKeys, writes: noKeys };

/** Largest command that is planned and sent in one turn of the event loop. */
const smallSizeBytesMax = 262_144;
/** A transaction with more claim notes yields between the stages of an attempt. */
const smallNoteCountMax = 2_048;

/** Runs transactions over several shards, and looks after their locks. */
export class Transactions implements AcrossShards {
  readonly #config: TransactionsConfig;
  #map: ShardMap;
  #shards: readonly SpannedShard[] = [];
  /** Names of attempts that this node may commit. */
  readonly #running = new Set<string>();
  /**
   * Locking attempts in the shards that this node leads, by shard and name, and since when they are known;
   * `Infinity` while their outcome is asked for.
   */
  readonly #seenAtMs = new Map<string, number>();
  readonly #background = new Set<Promise<void>>();
  readonly #task: PeriodicTask;
  #counts = { committedCount: 0, givenUpCount: 0, orphanCount: 0 };

  constructor(config: TransactionsConfig) {
    this.#config = config;
    this.#map = config.map;
    this.#task = new PeriodicTask({
      clock: config.clock,
      // A declaration locks every shard, and its participants must not flood the coordinator with inquiries.
      periodMs: () => Math.max(orphanMs, this.#shards.length),
      run: () => this.#lookAfterLocks(),
    });
  }

  get counts(): TransactionCounts {
    return this.#counts;
  }

  /** Answers other nodes for some shards from now on, and looks after their locks. @param shards In their order. */
  use(map: ShardMap, shards: readonly SpannedShard[]): void {
    this.#map = map;
    this.#shards = shards;
    for (const { local: shard } of shards) {
      if (shard === undefined) continue;
      this.#config.calls.handle(
        outcomeKind,
        shard.group,
        (question, options) => this.#outcomeOf(shard, question, options.deadlineMs),
      );
    }
    this.#task.start();
  }

  /** Returns an identity for a command without one. Its decision is remembered under it. */
  drawIdentity(): RequestIdentity {
    return { id: this.#config.random.bytes(identitySizeBytes), fingerprint: noFingerprint };
  }

  /** Stops. Resolves once nothing is running. */
  async stop(): Promise<void> {
    this.#task.stop();
    await Promise.all(this.#background);
  }

  spans({ reads, writes, range, isDeclaration }: Footprint, groupId?: number): boolean {
    const map = this.#map;
    if (map.count === 1) return false;
    if (isDeclaration === true) return true;
    if (range !== undefined) {
      const [only, home] = [map.deletingShardOf(range), map.shardOf("")];
      // A part of a range over all shards comes to the home of that range, wherever its own keys are.
      return only === undefined || (only !== home && this.#shards[home].group.groupId === groupId);
    }
    const keys = reads.length === 0 ? writes : writes.length === 0 ? reads : [...reads, ...writes];
    if (keys.length < 2) return false;
    const shard = map.shardOf(keys[0]);
    return keys.some((key) => map.shardOf(key) !== shard);
  }

  async run(
    command: Uint8Array,
    { deadlineMs, notes = [] }: Parameters<AcrossShards["run"]>[1],
  ): Promise<CommandResult> {
    const { clock, random } = this.#config;
    // Encoding, cutting and sending each copy the whole command.
    const isLarge = command.length > smallSizeBytesMax;
    if (isLarge) await clock.yield();
    let plan = this.#plan(command, { outlastsExpiry: false });
    if (isLarge) await clock.yield();
    const claims = new ClaimPlan();
    // The home shard cannot see old values in other shards. Those shards tell their own notes.
    claims.amend(notes.filter((note) => {
      const shard = this.#map.shardOf(lockedKeyOf(note));
      return shard === plan.home || !plan.parts.has(shard);
    }));
    // An attempt that waits for nobody would only be in the way of others.
    let isOrdered = plan.shards.some(({ local }) => local?.replica.locks.isBlocked(plan.touched));
    let contended: ShardError | undefined;
    let conflictCount = 0;
    for (;; isOrdered = true) {
      const isWide = plan.parts.size > narrowPartCountMax || buggify("transaction_wide");
      if (isWide) isOrdered = conflictCount >= wideConflictCountMax;
      const { checks } = claims;
      if (checks.length > smallNoteCountMax) await clock.yield();
      const claiming = this.#withClaims(plan, checks);
      if (checks.length > smallNoteCountMax) await clock.yield();
      const result = await this.#attempt(claiming, { deadlineMs, isOrdered });
      if (!(result instanceof ShardError)) {
        if (result.outcome !== "unclaimed") return result;
        if (clock.monotonicMs() >= deadlineMs - answerMsMax) throw contention();
        claims.amend(result.notes);
        if (result.failure !== undefined) await this.#declare(result.failure, deadlineMs);
        continue;
      }
      this.#counts.givenUpCount++;
      if (result.code === "contended") conflictCount++;
      if (result.code === "contended") contended = result;
      if (clock.monotonicMs() >= deadlineMs - answerMsMax) throw contended ?? result;
      // Perhaps a key has expired. The first attempt goes without: to tell all expiries costs room in the log.
      const mayOutlast = result === contended && plan.touched.range !== undefined &&
        this.#config.whyUnconfirmed?.("outlastingParts") === undefined;
      if (mayOutlast) {
        plan = { ...plan, parts: this.#plan(command, { outlastsExpiry: true }).parts };
      }
      if (isOrdered || result !== contended) await clock.sleep(1 + random.below(pauseMsMax));
    }
  }

  #plan(command: Uint8Array, options: { readonly outlastsExpiry: boolean }): Plan {
    const map = this.#map;
    const reader = new ByteReader(command);
    // Its keys may have been in one shard when it came, before a split.
    const { request = this.drawIdentity(), kind: { code }, hasCondition, ...head } = decodeHead(
      reader,
    );
    const whole = decodeCommand(command, 0, command.length).command;
    const writer = whole.kind === "put"
      ? valueWriter(whole.value, 0, whole.value.length)
      : head.writer;
    const touched = footprint(whole);
    const first = firstKey(touched);
    const keyCount = touched.reads.length + touched.writes.length;
    checkKeyCount(Math.max(keyCount, touched.range?.keyCountMax ?? 0));
    const home = map.shardOf(first);
    const body = () => reader.bytes(reader.remaining);
    const parts = touched.range !== undefined
      ? this.#inAllShards(
        (touched.isDeclaration ? declarationPart : rangeDeletionPart)(body(), options),
      )
      : whole.kind === "transaction"
      ? cutTransaction(reader, (key) => map.shardOf(key))
      : whole.kind === "link"
      ? linkParts(reader, (key) => map.shardOf(key))
      : new Map().set(
        home,
        whole.kind === "claim" ? emptyPart : keyedPart(body(), { code, hasCondition }),
      );
    const shards = this.#shards;
    const here = shards[home].local;
    if (here === undefined) throw resharding();
    return { shards, home, here, parts, touched, request, firstKey: first, writer };
  }

  /** Returns a plan whose parts have checks of claims. */
  #withClaims(plan: Plan, checks: readonly ClaimNote[]): Plan {
    if (checks.length === 0) return plan;
    const { reads, writes } = plan.touched;
    checkKeyCount(new Set([...reads, ...writes, ...checks.map(lockedKeyOf)]).size);
    if (firstTooLarge(checks) !== -1) {
      const message = "Cannot run: the keys are too long for so many new values of unique " +
        `indexes. Their claims take more than ${claimantsSizeBytesMax} bytes`;
      throw new ShardError("request_too_large", message);
    }
    const parts = new Map(plan.parts);
    for (const [shard, some] of Map.groupBy(checks, (one) => this.#map.shardOf(lockedKeyOf(one)))) {
      parts.set(shard, claimingPart(parts.get(shard) ?? emptyPart, some));
    }
    return { ...plan, parts, hasClaims: true };
  }

  /** Commits a declaration, on the way to the commit of a command. */
  async #declare(declaration: Declare["declaration"], deadlineMs: number): Promise<void> {
    const options = { isStep: false, isRemembered: true };
    const offer = offerOf(
      { kind: "declare", declaration },
      { request: this.drawIdentity() },
      options,
    );
    await runBefore(this.#shards[this.#map.shardOf("")], offer, deadlineMs);
  }

  #inAllShards(part: CommandPart): Map<number, CommandPart> {
    return new Map(this.#shards.map((_, shard) => [shard, part]));
  }

  /**
   * Attempts a transaction once. Returns the failure if another attempt may do better.
   *
   * @throws {ShardError} @throws {ConsensusError}
   */
  async #attempt(
    plan: Plan,
    { deadlineMs, isOrdered }: { readonly deadlineMs: number; readonly isOrdered: boolean },
  ): Promise<CommandResult | Unclaimed | ShardError> {
    const { group, replica } = plan.here;
    // The caller sends it again, and it is cut anew.
    if (plan.shards !== this.#shards || replica.tenure.cededAt > 0) throw resharding();
    // A candidate would keep its term, while the leader before it says that this attempt never commits.
    if (!group.isLeader) {
      throw new ConsensusError("not_leader", "Cannot coordinate: the leader may have changed");
    }
    const bytes = this.#config.random.bytes(identitySizeBytes);
    new DataView(bytes.buffer, bytes.byteOffset).setUint32(0, group.groupId);
    const name = latin1Decode(bytes, 0, bytes.length);
    const attempt = { name, requestId: plan.request.id, firstKey: plan.firstKey };
    const running = { plan, attempt, deadlineMs, term: group.term, asked: new Set<number>() };
    this.#running.add(name);
    let decided: AppliedResult;
    try {
      const answers = await this.#prepare(running, isOrdered);
      decided = "outcome" in answers ? answers : await this.#decide(running, answers);
    } catch (error) {
      if (isUncertain(error)) {
        // Its entry may still be applied: until then the attempt runs, and others settle it.
        this.#inBackground(this.#forgetOnceDecided(group, name));
        throw error;
      }
      this.#end(running, never);
      const failure = toShardError(error);
      if (isRetryable(error) && group.isLeader && failure instanceof ShardError) return failure;
      throw error;
    }
    if (decided.outcome !== "decided") {
      this.#end(running, never);
      return decided.outcome === "unclaimed" ? decided : contention();
    }
    const { result, isOwn } = decided;
    const hasCommitted = isOwn && result.outcome === "committed";
    this.#end(running, hasCommitted ? result.version : never);
    if (hasCommitted) this.#counts.committedCount++;
    return result;
  }

  /**
   * Prepares the parts of the other shards. Returns their answers, or the reason for another attempt.
   *
   * @throws {ShardError} if a shard cannot answer. Nothing is committed then.
   */
  async #prepare(
    running: Running,
    isOrdered: boolean,
  ): Promise<{ answers: PartAnswer[]; validUntil: number } | AppliedResult> {
    const { plan: { parts, home } } = running;
    const shards = [...parts.keys()].sort((left, right) => left - right);
    const others = shards.filter((shard) => shard !== home);
    const prepared = new Map<number, AppliedResult>();
    const prepare = async (shard: number) => {
      prepared.set(shard, await this.#prepareOne(running, shard, isOrdered));
    };
    if (isOrdered) {
      for (const shard of shards) await prepare(shard);
    } else {
      // Sending copies a part, so each large one starts in its own event-loop iteration.
      let turn: Promise<void> | undefined;
      const prepareInTurn = (shard: number) => {
        if ((parts.get(shard)?.bytes.length ?? 0) <= smallSizeBytesMax) return prepare(shard);
        turn = Promise.resolve(turn).then(() => this.#config.clock.yield());
        return turn.then(() => prepare(shard));
      };
      // All of them have answered, or failed, before anything else is done.
      const ends = await Promise.allSettled(others.map(prepareInTurn));
      for (const end of ends) if (end.status === "rejected") throw end.reason;
    }
    const notes = [...prepared.values()].flatMap((one) => "notes" in one ? one.notes : []);
    if (notes.length > 0) return { outcome: "unclaimed", notes };
    let validUntil = Infinity;
    const answers: PartAnswer[] = [];
    for (const shard of others) {
      const result = prepared.get(shard);
      const places = parts.get(shard)?.places;
      if (result?.outcome !== "prepared" || places === undefined) return { outcome: "blocked" };
      answers.push({ result: result.result, places });
      validUntil = Math.min(validUntil, result.validUntil);
    }
    return { answers, validUntil };
  }

  #prepareOne(
    { plan, attempt, deadlineMs, asked }: Running,
    shard: number,
    isPatient: boolean,
  ): Promise<AppliedResult> {
    const part = plan.parts.get(shard)?.bytes;
    invariant(part !== undefined, "A shard that prepares has a part");
    asked.add(shard);
    const command: StepCommand = { kind: "prepare", attempt, isPatient, part };
    const offer = offerOf(command, { ...plan, request: undefined }, { isImpatient: !isPatient });
    return runBefore(plan.shards[shard], offer, deadlineMs);
  }

  /** Has the home shard decide. */
  #decide(
    { plan, attempt, term, deadlineMs }: Running,
    { answers, validUntil }: {
      readonly answers: readonly PartAnswer[];
      readonly validUntil: number;
    },
  ): Promise<AppliedResult> {
    const { leader, replica } = plan.here;
    const part = plan.parts.get(plan.home);
    invariant(part !== undefined, "The home shard has a part");
    const { places, bytes } = part;
    const command: StepCommand = {
      kind: "decide",
      attempt,
      validUntil,
      others: answers,
      places,
      part: bytes,
    };
    const offer = offerOf(command, plan);
    const probing = offer.probe(replica, this.#config.clock);
    const decide = () => leader.decide(offer, { term, deadlineMs });
    return probing instanceof Promise ? probing.then(decide) : decide();
  }

  /** Ends an attempt that this node will not commit any more, and has all shards settle it. */
  #end({ attempt: { name }, plan, asked }: Running, version: number): void {
    this.#running.delete(name);
    for (const shard of asked) {
      // What home held went with the decision.
      if (shard === plan.home && version !== never) continue;
      if (plan.hasClaims && buggify("claim_settle_lost")) continue;
      this.#inBackground(this.#settle(plan.shards[shard], name, version));
    }
  }

  /** Settles an attempt in a shard. If that fails, its leader asks for the outcome. */
  async #settle(
    { leader }: Pick<SpannedShard, "leader">,
    name: string,
    version: number,
  ): Promise<void> {
    const command: StepCommand = { kind: "settle", name, version };
    const offer = offerOf(command, {}, { isRemembered: true });
    const deadlineMs = this.#config.clock.monotonicMs() + settleMsMax;
    await leader.runStep(offer, { deadlineMs });
  }

  async #forgetOnceDecided(home: TransactionShard["group"], name: string): Promise<void> {
    await home.whenCaughtUp({ deadlineMs: Infinity });
    this.#running.delete(name);
  }

  #inBackground(work: Promise<void>): void {
    const ended = work.catch((error) => {
      if (this.#task.isStopped) return;
      this.#config.logger.log("info", "transaction_left", { reason: String(error) });
    }).finally(() => this.#background.delete(ended));
    this.#background.add(ended);
  }

  /** Answers what became of an attempt whose home this node leads. */
  async #outcomeOf(
    { group, replica }: TransactionShard,
    { name, requestId, firstKey }: OutcomeQuestion,
    deadlineMs: number,
  ): Promise<number> {
    const { term } = group;
    const attempt = textOf(name);
    const key = String.fromCharCode(...firstKey);
    const treeKey = requestTreeKey(key, { id: Uint8Array.fromHex(requestId) });
    // Nothing may wait between the checks below and the read of the decision.
    using task = new ReadTask();
    if (replica.readPolicy?.isSlow === true) {
      await task.prefetch(
        [{ treeKey, attempt }],
        (one) => commitOf(replica.store, one, replica.newestVersion),
      );
    }
    // After a suspension that nobody has noticed, a lease lets it deny what a later leader runs.
    await group.confirmByQuorum({ deadlineMs });
    // It forgets its attempts with the leadership, though the next leader may commit their entries.
    if (!group.isLeader || group.term !== term) {
      throw new ConsensusError("not_leader", "The outcome is unknown: the leader may have changed");
    }
    // Its targets, which have larger ids, may run the attempt. A merge waits for the outcomes of all others.
    const homeId = parseInt(name.slice(0, 8), 16);
    if (replica.tenure.cededAt > 0 && homeId > group.groupId) throw resharding();
    if (this.#running.has(attempt)) return runs;
    // Not the version of before: it may have been decided since.
    return commitOf(replica.store, { treeKey, attempt }, replica.newestVersion) ?? never;
  }

  /** Settles the attempts that hold keys in the shards of this node for too long. */
  #lookAfterLocks(): void {
    const { clock } = this.#config;
    const nowMs = clock.monotonicMs();
    const held = new Set<string>();
    for (const { local: shard } of this.#shards) {
      if (shard === undefined) continue;
      const { group, replica: { locks } } = shard;
      if (!group.isLeader || locks.size === 0) continue;
      for (const { name, firstKey, requestId } of locks.attempts) {
        const id = `${group.groupId} ${name}`;
        held.add(id);
        const sinceMs = this.#seenAtMs.get(id) ?? nowMs;
        this.#seenAtMs.set(id, sinceMs);
        if (nowMs - sinceMs < orphanMs) continue;
        this.#seenAtMs.set(id, Infinity);
        const settling = this.#settleOrphan(shard, { name, firstKey, requestId });
        // Asked again only after as long.
        this.#inBackground(settling.finally(() => this.#seenAtMs.set(id, clock.monotonicMs())));
      }
    }
    for (const id of this.#seenAtMs.keys()) if (!held.has(id)) this.#seenAtMs.delete(id);
  }

  async #settleOrphan(
    shard: TransactionShard,
    { name, firstKey, requestId }: Attempt,
  ): Promise<void> {
    const { calls, clock } = this.#config;
    const question: OutcomeQuestion = {
      name: hexOf(name),
      requestId: requestId.toHex(),
      firstKey: [...firstKey].map((character) => character.charCodeAt(0)),
    };
    const options = { deadlineMs: clock.monotonicMs() + settleMsMax, effect: "read" } as const;
    const outcome = await calls.retry(() => {
      // Home may be split or merged meanwhile.
      const { group } = this.#shards[this.#map.shardOf(firstKey)];
      return calls.atLeaderOnce({ kind: outcomeKind, group, question }, options);
    }, options);
    if (outcome === runs) return;
    await this.#settle(shard, name, outcome);
    this.#counts.orphanCount++;
  }
}

/** Runs what comes before a decision. */
async function runBefore(
  { leader }: SpannedShard,
  offer: Offer,
  deadlineMs: number,
): Promise<AppliedResult> {
  try {
    return await leader.runStep(offer, { deadlineMs });
  } catch (error) {
    // Prepared or not, it will not be committed.
    if (!isUncertain(error)) throw error;
    const message = "Cannot commit: a shard has not responded in time";
    throw new ShardError("deadline_exceeded", message, { cause: error });
  }
}

function contention(): ShardError {
  return new ShardError(
    "contended",
    "Cannot commit: other transactions have locked one of the keys",
  );
}

function checkKeyCount(count: number): void {
  if (count <= lockCountMax) return;
  const message = `Cannot run: a cross-shard transaction is limited to ${lockCountMax} keys`;
  throw new ShardError("request_too_large", message);
}

/** Returns a step as its shard's leader takes it. */
function offerOf(
  command: StepCommand | Declare,
  context: { readonly request?: RequestIdentity; readonly writer?: string },
  options: Partial<Pick<Offer, "isImpatient" | "isRemembered" | "isStep">> = {},
): Offer {
  const touched = command.kind === "settle" ? noTouch : footprint(command);
  const { request, writer } = context;
  return {
    encode: (out: ByteWriter) =>
      encodeCommand(out, command, { request, writer, valueSizeBytesMax: 0 }),
    touched,
    probe: (replica, clock) => probeInSlices(touched, { request, replica, clock }),
    isRemembered: false,
    freesRoom: freesRoom(command, touched),
    isStep: true,
    isUrgent: command.kind === "decide" || command.kind === "settle",
    ...options,
  };
}

function hexOf(text: string): string {
  return Uint8Array.from(text, (character) => character.charCodeAt(0)).toHex();
}

function textOf(hex: string): string {
  const bytes = Uint8Array.fromHex(hex);
  return latin1Decode(bytes, 0, bytes.length);
}
