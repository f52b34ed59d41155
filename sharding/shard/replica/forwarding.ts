/**
 * Sends commands to a shard's leader on another node.
 *
 * ```
 * run            command as the log has it      answer: result (command_result.ts)
 * run_sequence   (varint length, command)*      answer: (u8 0 result | 1 failure as JSON, varint length, body)*
 * ```
 *
 * A sequence has consecutive writes of a batch to one key. The leader runs them in order, and starts none after one has
 * failed. It answers those with `not_leader`, so that the sender repeats them in their turn.
 *
 * @module
 */
import { PeerCallError } from "../../../consensus/mod.ts";
import { ByteReader, type ByteWriter, writePooled } from "../../../storage/env/mod.ts";
import type { Footprint } from "../commands/footprint.ts";
import { type AppliedResult, decodeResult, encodeResult } from "../model/command_result.ts";
import { toCallError } from "../model/failures.ts";
import {
  type CallKind,
  encodeQuestion,
  type GroupCalls,
  type GroupView,
  type LeaderCallOptions,
  packBody,
  unpackBody,
} from "../rpc/group_calls.ts";
import {
  appendCommand,
  isSingleKeyWrite,
  type KeyOrder,
  markQueued,
  type OrderedCommand,
} from "./command_order.ts";

/** The route to the leader of a shard. */
export interface LeaderRoute {
  readonly calls: Pick<GroupCalls, "atLeaderOnce" | "leaderSupports" | "clock">;
  readonly group: GroupView;
}

/** A command to forward. */
interface Forwarded extends KeyOrder {
  encode(out: ByteWriter): void;
  readonly touched: Footprint;
  readonly isStep?: boolean;
}

type Outcome = AppliedResult | PeerCallError;

/** Answer to a request whose identity came with another command. Results begin with another byte. */
const mismatch = 0;
/** A sequence takes no more commands once it has reached one of these. */
const sequenceCountMax = 256;
const sequenceSizeBytesMax = 262_144;

export const runKind: CallKind<Uint8Array, AppliedResult> = {
  name: "run",
  isGathered: true,
  question: { encode: (command) => command, decode: (bytes) => bytes },
  answer: {
    encode: (result) =>
      writePooled((out) => {
        if (result.outcome === "request_mismatch") out.u8(mismatch);
        else encodeResult(out, result);
      }),
    decode: (bytes) =>
      bytes.length === 1 && bytes[0] === mismatch
        ? { outcome: "request_mismatch" }
        : decodeResult(new ByteReader(bytes)),
  },
};

export const sequenceKind: CallKind<readonly Uint8Array[], readonly Outcome[]> = {
  name: "run_sequence",
  question: {
    encode: (commands) => writePooled((out) => commands.forEach((one) => out.bytesPrefixed(one))),
    decode: (bytes) => readAll(bytes, (reader) => reader.bytesPrefixed()),
  },
  answer: { encode: encodeOutcomes, decode: (bytes) => readAll(bytes, readOutcome) },
};

/** Sends a command once. The previous command on its key must be decided. */
export function forward(
  command: Forwarded,
  route: LeaderRoute,
  options: LeaderCallOptions,
): Promise<AppliedResult> {
  const { calls, group } = route;
  // Most keys occur once in a batch, so the first write to a key does not wait for others.
  if (command.before !== undefined && calls.leaderSupports(group, "writeSequences")) {
    const result = new Sequence(route, options).add(command);
    if (result !== undefined) return result;
  }
  const { question, body } = encodeQuestion(group.groupId, command);
  // A transaction holds keys elsewhere: it begins anew once another node leads, and does not wait.
  const effect = command.isStep === true ? "idempotent" : options.effect;
  const call = { kind: runKind, group, question, body, isUrgent: command.isStep };
  return calls.atLeaderOnce(call, { deadlineMs: options.deadlineMs, effect });
}

/** Adds a command to the call of the previous one. Returns undefined if `lane` is no call that can take it. */
export function forwardWith(lane: object, command: Forwarded): Promise<AppliedResult> | undefined {
  return lane instanceof Sequence ? lane.add(command) : undefined;
}

/** Runs a sequence on the leader. */
export function serveSequence(
  commands: readonly Uint8Array[],
  run: (command: Uint8Array, order: KeyOrder) => Promise<AppliedResult>,
): Promise<Outcome[]> {
  let last: OrderedCommand | undefined;
  return Promise.all(commands.map((command) => {
    const { own, result } = appendCommand(last, (order) => run(command, order), notStarted);
    last = own;
    return result.catch((error) => {
      const failure = toCallError(error);
      if (failure instanceof PeerCallError) return failure;
      throw failure;
    });
  }));
}

/** Returns the failure of a command of a sequence that its sender has to repeat. */
export function notStarted(): PeerCallError {
  return new PeerCallError("not_leader", "Cannot run: an earlier write to the key was delayed");
}

/** A call that gathers commands until the end of the event-loop iteration. */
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

  add(command: Forwarded): Promise<AppliedResult> | undefined {
    if (!this.#isOpen || !isSingleKeyWrite(command.touched)) return undefined;
    const bytes = writePooled((out) => command.encode(out));
    const count = this.#commands.push(bytes);
    this.#sizeBytes += bytes.length;
    this.#isOpen = count < sequenceCountMax && this.#sizeBytes < sequenceSizeBytesMax;
    const result = (this.#outcomes ??= this.#send()).then((outcomes) => {
      const outcome = outcomes[count - 1];
      if (outcome instanceof PeerCallError) throw outcome;
      return outcome;
    });
    if (command.own !== undefined) markQueued(command.own, this, result);
    return result;
  }

  async #send(): Promise<readonly Outcome[]> {
    const { calls, group } = this.#route;
    await new Promise<void>((resolve) => calls.clock.defer(resolve));
    this.#isOpen = false;
    // Another node may lead by now.
    if (!calls.leaderSupports(group, "writeSequences")) throw notStarted();
    const call = { kind: sequenceKind, group, question: this.#commands };
    return await calls.atLeaderOnce(call, this.#options);
  }
}

function encodeOutcomes(outcomes: readonly Outcome[]): Uint8Array {
  const bodies = outcomes.map((one) =>
    one instanceof PeerCallError
      ? packBody([one.code, one.message, one.details])
      : runKind.answer.encode(one)
  );
  return writePooled((out) =>
    bodies.forEach((body, at) => {
      out.u8(outcomes[at] instanceof PeerCallError ? 1 : 0);
      out.bytesPrefixed(body);
    })
  );
}

function readOutcome(reader: ByteReader): Outcome {
  const isFailure = reader.u8() === 1;
  const body = reader.bytesPrefixed();
  return isFailure
    ? new PeerCallError(...unpackBody<ConstructorParameters<typeof PeerCallError>>(body))
    : runKind.answer.decode(body);
}

function readAll<Item>(bytes: Uint8Array, read: (reader: ByteReader) => Item): Item[] {
  const reader = new ByteReader(bytes);
  const items: Item[] = [];
  while (reader.remaining > 0) items.push(read(reader));
  return items;
}
