/**
 * Calls to a node that holds a shard, about its data. Any holder answers: it has the shard's leader close the
 * version first, if it must.
 *
 * ```
 * question   MessagePack: the newest version that the asker knows to be given, and the question itself
 * answer     MessagePack: the holder's closed version, the versions that a restore discarded, and the answer itself
 *            or, if that is large, its number and size: the asker fetches it in pieces (`rest`)
 * ```
 *
 * So no frame is large, however large a commit is. A node asks itself in the same way, without any bytes.
 *
 * A cancellable question ends with an id, which a later `cancel_read` call names.
 *
 * @module
 */
import { Packr } from "npm:msgpackr@2.1.6/index-no-eval";
import { type NodeId, PeerCallError } from "../../consensus/mod.ts";
import { type Clock, type Reservation, type Timer } from "../../storage/env/mod.ts";
import type { LinkedSite } from "../shard/conflicts/site.ts";
import type { AbandonedSpan } from "../shard/model/abandoned_span.ts";
import { ShardError } from "../shard/model/errors.ts";
import { resharding, toCallError } from "../shard/model/failures.ts";
import { type FenceStage, fenceStageOf, precedes } from "../shard/model/fence_stage.ts";
import type { ShardCall } from "../shard/reads/dispatcher.ts";
import type { CallKind, Codec, GroupCalls, GroupView } from "../shard/rpc/group_calls.ts";
import { withSpareMarks } from "./byte_order_marks.ts";
import type { RoutedShard } from "./routed_shard.ts";

/** A call to a replica that may use everything the router knows of its shard. */
export type HolderKind<Question, Answer> = ShardCall<Question, Answer, RoutedShard>;

/** Options of a call to a holder. */
export interface HolderCallOptions {
  readonly deadlineMs: number;
  /** Called periodically during a long call. An error that it throws cancels the call. */
  onStep?(sizeBytes: number): void;
}

/** An answer, and what its holder has closed. */
export interface HolderAnswer<Answer> {
  readonly closedVersion: number;
  /** Set only in a restored cluster. */
  readonly abandoned?: AbandonedSpan;
  /** Set once the cluster has had a link. */
  readonly site?: LinkedSite;
  /** Set if the shard was ever fenced. */
  readonly stage?: FenceStage;
  readonly answer: Answer;
}

/** Dependencies of {@linkcode HolderCalls}. */
export interface HolderCallsConfig {
  readonly nodeId: NodeId;
  readonly calls: Pick<GroupCalls, "handle" | "atNode" | "budget">;
  /** The calls are about this group on the wire: every node has it. */
  readonly metaGroup: GroupView;
  readonly oracle: { readonly known: number; heard(version: number): void };
  readonly clock: Clock;
  /** Returns a shard that may be read on this node. */
  shardOf(groupId: number): RoutedShard | undefined;
}

/** A call to the holder of a shard. */
export interface HolderCall<Question, Answer> {
  readonly kind: HolderKind<Question, Answer>;
  readonly groupId: number;
  readonly question: Question;
}

type Asked = readonly [groupId: number, given: number, question: unknown, id?: string];
/** Bytes of the answer, or the number and the size of a large one. */
type Told = Uint8Array | readonly [number: number, sizeBytes: number];

/** An answer that waits to be fetched. */
interface Kept {
  readonly bytes: Uint8Array;
  readonly grant?: Reservation;
  timer?: Timer;
}

const packr = new Packr({
  useRecords: false,
  mapsAsObjects: true,
  variableMapSize: true,
  useBigIntExtension: true,
});
const pieceSizeBytes = 1_048_576;
/** An answer above this size and this part of its pool is fetched, so that the node reads at the pace of the asker. */
const pushed = { sizeBytes: 65_536, poolRatio: 1 / 128 };
/** Time for which a large answer waits for the next piece to be fetched. */
const keptMs = 10_000;
/** After this time it stops counting, so that a lost asker holds up no other reads. */
const countedMs = 2_000;
const restKind = kindOf<readonly [number: number, start: number], Uint8Array>("rest");
const cancelKind = kindOf<string, boolean>("cancel_read");
const cancelPollMs = 100;

/** The calls to holders that a node makes, and those that it answers. */
export class HolderCalls {
  /** The ID of the newest write fence that another node has reported. */
  fenceId = 0;
  readonly #config: HolderCallsConfig;
  readonly #large = new Map<number, Kept>();
  /** Ids of the cancellable calls that run on this node. Removing one cancels it. */
  readonly #running = new Set<string>();
  #lastNumber: number;
  #isStopped = false;

  constructor(config: HolderCallsConfig) {
    this.#config = config;
    // No number of an earlier process comes again.
    this.#lastNumber = config.clock.wallMicros();
    config.calls.handle(restKind, config.metaGroup, (asked) => Promise.resolve(this.#piece(asked)));
    config.calls.handle(
      cancelKind,
      config.metaGroup,
      (id) => Promise.resolve(this.#running.delete(id)),
    );
  }

  /** Answers a kind of call from now on. */
  serve<Question, Answer>(kind: HolderKind<Question, Answer>): void {
    const { calls, metaGroup, oracle } = this.#config;
    const budget = kind.returnsValues === true ? calls.budget : undefined;
    calls.handle(kindOf<Asked, Told>(kind.name), metaGroup, async (asked, options, source) => {
      const [groupId, given, question, id] = asked;
      oracle.heard(given);
      const limited = budget && kind.limitPage?.(question as Question, budget.poolSizeBytes);
      const call = { kind, groupId, question: (limited ?? question) as Question };
      if (budget === undefined || source === undefined) {
        const bytes = packed().encode(await this.#answer(call, options, id));
        return bytes.length <= pieceSizeBytes ? bytes : this.#announce({ bytes });
      }
      const demand = { pool: kind.name, group: { groupId }, sizeBytes: 0, returnsValues: true };
      const grant = await budget.acquire({ ...demand, source, deadlineMs: options.deadlineMs });
      let isKept = false;
      try {
        const bytes = packed().encode(await this.#answer(call, options, id));
        budget.noteResponse(grant, bytes.length);
        const pushedBytes = Math.max(pushed.sizeBytes, pushed.poolRatio * budget.poolSizeBytes);
        isKept = bytes.length > Math.min(pushedBytes, pieceSizeBytes);
        return isKept ? this.#announce({ bytes, grant }) : bytes;
      } finally {
        if (!isKept) budget.release(grant);
      }
    });
  }

  /** Calls a holder once. @throws {ConsensusError} @throws {PeerCallError} */
  ask<Question, Answer>(
    nodeId: NodeId,
    call: HolderCall<Question, Answer>,
    options: HolderCallOptions,
  ): Promise<HolderAnswer<Answer>> {
    const { deadlineMs, onStep } = options;
    if (onStep === undefined) return this.#ask(nodeId, call, options);
    const { calls, clock, metaGroup: group, nodeId: own } = this.#config;
    const id = `${own}/${++this.#lastNumber}`;
    return new Promise((resolve, reject) => {
      const poll = () => {
        if (this.#isStopped) return;
        try {
          onStep(0);
          timer = clock.setTimer(cancelPollMs, poll);
        } catch (error) {
          reject(error);
          if (nodeId === own) return void this.#running.delete(id);
          // If this fails, the deadline ends the work.
          calls.atNode(nodeId, { kind: cancelKind, group, question: id }, options).catch(() => {});
        }
      };
      let timer = clock.setTimer(cancelPollMs, poll);
      this.#ask(nodeId, call, { deadlineMs, id }).finally(() => timer.cancel()).then(
        resolve,
        reject,
      );
    });
  }

  async #ask<Question, Answer>(
    nodeId: NodeId,
    call: HolderCall<Question, Answer>,
    options: { readonly deadlineMs: number; readonly id?: string },
  ): Promise<HolderAnswer<Answer>> {
    const { calls, metaGroup: group, oracle } = this.#config;
    const { id } = options;
    if (nodeId === this.#config.nodeId) return await this.#answer(call, options, id);
    const plain = [call.groupId, oracle.known, call.question] as const;
    const question: Asked = id === undefined ? plain : [...plain, id];
    const kind = kindOf<Asked, Told>(call.kind.name);
    const told = await calls.atNode(nodeId, { kind, group, question }, options);
    if (told instanceof Uint8Array) return this.#decode(told);
    const [number, sizeBytes] = told;
    const bytes = new Uint8Array(sizeBytes);
    for (let start = 0; start < sizeBytes; start += pieceSizeBytes) {
      const rest = { kind: restKind, group, question: [number, start] as const };
      bytes.set(await calls.atNode(nodeId, rest, options), start);
    }
    return this.#decode(bytes);
  }

  #decode<Answer>(bytes: Uint8Array): HolderAnswer<Answer> {
    const response: HolderAnswer<Answer> = packr.unpack(bytes);
    this.fenceId = Math.max(this.fenceId, response.stage?.id ?? 0);
    return response;
  }

  /** Forgets all large answers. */
  stop(): void {
    this.#isStopped = true;
    for (const { timer } of this.#large.values()) timer?.cancel();
    this.#large.clear();
  }

  async #answer<Question, Answer>(
    { kind, groupId, question }: HolderCall<Question, Answer>,
    { deadlineMs }: { readonly deadlineMs: number },
    id: string | undefined,
  ): Promise<HolderAnswer<Answer>> {
    const { shardOf, clock } = this.#config;
    if (id !== undefined) this.#running.add(id);
    const onStep = id === undefined ? undefined : () => {
      if (!this.#running.has(id)) {
        throw new ShardError("deadline_exceeded", "Cannot finish the read: it was cancelled");
      }
    };
    try {
      const shard = shardOf(groupId);
      if (shard === undefined) throw resharding();
      const before = fenceStageOf(shard.replica);
      const answer = await kind.answer(question, { shard, clock, deadlineMs, onStep });
      const { closedVersion, abandoned, site } = shard.replica;
      const stage = fenceStageOf(shard.replica);
      // It may have read at a version that it had closed behind the fence.
      if (stage?.phase === "following" && precedes(before, stage)) throw resharding();
      const known = { ...abandoned && { abandoned }, ...site && { site }, ...stage && { stage } };
      return { closedVersion, ...known, answer };
    } catch (error) {
      throw toCallError(error);
    } finally {
      if (id !== undefined) this.#running.delete(id);
    }
  }

  #announce(kept: Kept): Told {
    this.#keep(++this.#lastNumber, kept);
    return [this.#lastNumber, kept.bytes.length];
  }

  #keep(number: number, kept: Kept): void {
    if (this.#isStopped) return;
    const { clock, calls } = this.#config;
    kept.timer = clock.setTimer(countedMs, () => {
      if (kept.grant !== undefined) calls.budget?.release(kept.grant);
      kept.timer = clock.setTimer(keptMs - countedMs, () => this.#forget(number, kept));
    });
    this.#large.set(number, kept);
  }

  #forget(number: number, { grant }: Kept): void {
    this.#large.delete(number);
    if (grant !== undefined) this.#config.calls.budget?.release(grant);
  }

  #piece([number, start]: readonly [number, number]): Uint8Array {
    const kept = this.#large.get(number);
    if (kept === undefined) throw new PeerCallError("not_leader", "Cannot continue the response");
    const { bytes, timer } = kept;
    timer?.cancel();
    if (start + pieceSizeBytes < bytes.length) this.#keep(number, kept);
    else this.#forget(number, kept);
    return bytes.subarray(start, start + pieceSizeBytes);
  }
}

function kindOf<Question, Answer>(name: string): CallKind<Question, Answer> {
  return {
    name,
    question: questionCodec(),
    answer: packed(),
    isForMembers: true,
    isGathered: true,
  };
}

/** Returns the codec of questions, which may contain field names as Unicode text. */
export function questionCodec<Question>(): Codec<Question> {
  const { encode, decode } = packed<Question>();
  return {
    encode(question) {
      const bytes = encode(question);
      const mayHaveMark = bytes.includes(0xef) && bytes.includes(0xbb) && bytes.includes(0xbf);
      return mayHaveMark ? encode(withSpareMarks(question) as Question) : bytes;
    },
    decode,
  };
}

/** Returns a codec whose results the caller may keep. */
function packed<Value>(): Codec<Value> {
  return {
    encode: (value) => new Uint8Array(packr.pack(value)),
    decode: (bytes) => packr.unpack(new Uint8Array(bytes)),
  };
}
