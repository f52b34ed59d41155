/**
 * Both sides of forwarding: a follower sends an encoded command to its shard's leader, which proposes the same bytes.
 *
 * Consecutive writes of a batch to one key travel in one call, a _sequence_. The leader runs them in order, and starts
 * none after one has failed. It answers those with `not_leader`, so that the sender retries them.
 *
 * @module
 */
import { PeerCallError } from "../../../consensus/mod.ts";
import { type Clock, type Deadline, writePooled } from "../../../storage/env/mod.ts";
import {
  commandPolicyOf,
  decodeCommand,
  footprint,
  freesRoom,
  rewriteKindOf,
} from "../commands/command.ts";
import { probeInSlices } from "../commands/footprint.ts";
import { checkKept } from "../model/abandoned_span.ts";
import type { AppliedResult } from "../model/command_result.ts";
import { toCallError } from "../model/failures.ts";
import {
  encodeQuestion,
  type GroupCalls,
  type GroupView,
  type LeaderCallOptions,
} from "../rpc/group_calls.ts";
import { withinBudget } from "./forwarded_admission.ts";
import { type Outcome, runKind, sequenceKind } from "./forwarding_format.ts";
import { KeyQueue, type Turn } from "./key_queue.ts";
import { checkTerm, type DataGroup } from "./leadership.ts";
import { isSingleKeyWrite, type Offer } from "./offer.ts";
import type { Proposer } from "./proposer.ts";
import type { Replica } from "./replica.ts";

/** Cumulative numbers of commands. */
export interface ForwardingCounts {
  /** Sent to other nodes. */
  forwardedCount: number;
  /** Received from other nodes. */
  servedCount: number;
  /** Retried while another node was the leader. */
  retriedCount: number;
}

/** The route to the leader of a shard. */
export interface LeaderRoute {
  readonly calls: Pick<GroupCalls, "atLeaderOnce" | "clock">;
  readonly group: GroupView;
  readonly counts?: ForwardingCounts;
}

/** Dependencies of {@linkcode ForwardedCommands}. */
export interface ForwardedCommandsConfig {
  readonly group: DataGroup;
  readonly replica: Replica;
  readonly calls: GroupCalls;
  readonly clock: Clock;
  readonly proposer: Pick<Proposer, "propose">;
  readonly counts: ForwardingCounts;
}

/** A sequence takes no more commands once it has reached one of these. */
const sequenceCountMax = 256;
const sequenceSizeBytesMax = 262_144;

/** Sends a command to the leader, once. If it has a turn, that must have come. */
export function forward(
  offer: Offer,
  route: LeaderRoute,
  deadlineMs: number,
): Promise<AppliedResult> {
  const { calls, group, counts } = route;
  const { turn, isStep } = offer;
  const options = callOptionsOf(offer, deadlineMs);
  if (turn?.hasSuccessors() && group.leaderId !== undefined) {
    const sequence = new Sequence(route, options);
    const result = sequence.add(offer);
    if (result !== undefined) {
      turn.openPipeline((next) => sequence.add(next));
      return result;
    }
  }
  if (counts !== undefined && group.leaderId !== undefined) counts.forwardedCount++;
  const { question, body } = encodeQuestion(group.groupId, offer);
  const call = { kind: runKind, group, question, body, isUrgent: isStep };
  // An idempotent call stops waiting when the leader changes. So must a step, which holds locks in other shards.
  return calls.atLeaderOnce(call, isStep ? { deadlineMs, effect: "idempotent" } : options);
}

/** Returns the options under which a command is sent and retried. */
export function callOptionsOf(
  { isRemembered, onDoubt }: Offer,
  deadlineMs: number,
): LeaderCallOptions {
  return { deadlineMs, effect: isRemembered ? "idempotent" : "once", onDoubt };
}

/** The leader's side: runs the commands that other nodes send to one shard. */
export class ForwardedCommands {
  readonly #config: ForwardedCommandsConfig;

  constructor(config: ForwardedCommandsConfig) {
    this.#config = config;
  }

  /** Registers the handlers, which are called only while this node leads. */
  listen(): void {
    const { calls, group } = this.#config;
    const runOne = async (bytes: Uint8Array, { deadlineMs }: Deadline): Promise<AppliedResult> =>
      await this.#run(this.#receive(bytes), deadlineMs);
    const runSequence = (commands: readonly Uint8Array[], options: Deadline): Promise<Outcome[]> =>
      this.#runSequence(commands, options.deadlineMs);
    calls.handle(runKind, group, withinBudget(calls.budget, group, runOne));
    calls.handle(sequenceKind, group, withinBudget(calls.budget, group, runSequence));
  }

  /** Counts a command, and rebuilds the sender's offer from its bytes. */
  #receive(bytes: Uint8Array, turn?: Turn<Offer>): Offer {
    this.#config.counts.servedCount++;
    const { command, request } = decodeCommand(bytes, 0, bytes.length);
    const touched = footprint(command);
    const { commitPhase, isForwardedAsStep } = commandPolicyOf(command);
    return {
      encode: (out) => out.bytes(bytes),
      touched,
      probe: (replica, clock) => probeInSlices(touched, { request, replica, clock }),
      isRemembered: request !== undefined,
      isForwarded: true,
      freesRoom: freesRoom(command, touched),
      rewriteKind: rewriteKindOf(command),
      isStep: isForwardedAsStep,
      isImpatient: "isPatient" in command && !command.isPatient,
      isUrgent: commitPhase === "settle",
      turn,
    };
  }

  #run(offer: Offer, deadlineMs: number): Promise<AppliedResult> {
    const { proposer } = this.#config;
    const { past } = offer.touched;
    return past === undefined
      ? proposer.propose(offer, deadlineMs)
      : this.#checkVersion(past.version, deadlineMs).then(() =>
        proposer.propose(offer, deadlineMs)
      );
  }

  /** Checks the version at which a command reads an old value. */
  async #checkVersion(version: number, deadlineMs: number): Promise<void> {
    const { replica, group } = this.#config;
    // The probe rejects a future version, which a deposed leader cannot judge.
    const isAhead = version > replica.newestVersion;
    if (isAhead && !group.holdsLease()) await group.confirmRead({ deadlineMs });
    // A sender without shards may not know yet that a restore has abandoned it.
    checkKept(replica.abandoned, version);
  }

  #runSequence(commands: readonly Uint8Array[], deadlineMs: number): Promise<Outcome[]> {
    const { clock, group } = this.#config;
    const { term } = group;
    // All results leave together, and must reach the sender in time even if the commands run one by one.
    const lastStartMs = (clock.monotonicMs() + deadlineMs) / 2;
    const queue = new KeyQueue<Offer>(notStarted);
    const runInTurn = async (bytes: Uint8Array, turn: Turn<Offer>): Promise<AppliedResult> => {
      const offer = this.#receive(bytes, turn);
      if (!turn.mayStart()) {
        const pipelined = await turn.wait(offer);
        if (pipelined !== undefined) return pipelined;
        checkTerm(group, term);
        if (clock.monotonicMs() > lastStartMs) throw notStarted();
      }
      return await this.#run(offer, deadlineMs);
    };
    return Promise.all(
      commands.map((bytes) => queue.run((turn) => runInTurn(bytes, turn)).catch(toOutcome)),
    );
  }
}

/** The sender's side of a sequence: gathers commands until the end of the event-loop iteration. */
class Sequence {
  readonly #route: LeaderRoute;
  readonly #options: LeaderCallOptions;
  readonly #commands: Uint8Array[] = [];
  #outcomes: Promise<readonly Outcome[]> | undefined;
  #sizeBytes = 0;
  #isOpen = true;

  constructor(route: LeaderRoute, options: LeaderCallOptions) {
    this.#route = route;
    this.#options = options;
  }

  /** Returns the result of a command, or undefined if this call cannot take it. */
  add(offer: Offer): Promise<AppliedResult> | undefined {
    if (!this.#isOpen || !isSingleKeyWrite(offer.touched)) return undefined;
    const bytes = writePooled(offer.encode);
    const count = this.#commands.push(bytes);
    this.#sizeBytes += bytes.length;
    this.#isOpen = count < sequenceCountMax && this.#sizeBytes < sequenceSizeBytesMax;
    if (this.#route.counts !== undefined) this.#route.counts.forwardedCount++;
    this.#outcomes ??= this.#send();
    return this.#outcomes.then((outcomes) => {
      const outcome = outcomes[count - 1];
      if (outcome instanceof PeerCallError) throw outcome;
      return outcome;
    });
  }

  async #send(): Promise<readonly Outcome[]> {
    const { calls, group } = this.#route;
    await new Promise<void>((resolve) => calls.clock.defer(resolve));
    this.#isOpen = false;
    if (group.leaderId === undefined) throw notStarted();
    const call = { kind: sequenceKind, group, question: this.#commands };
    return await calls.atLeaderOnce(call, this.#options);
  }
}

/** Returns the failure of a command of a sequence that its sender has to retry. */
function notStarted(): PeerCallError {
  return new PeerCallError("not_leader", "Cannot run: an earlier write to the key was delayed");
}

/** Returns a failure as it travels to the sender. Rethrows a bug. */
function toOutcome(error: unknown): Outcome {
  const failure = toCallError(error);
  if (failure instanceof PeerCallError) return failure;
  throw failure;
}
