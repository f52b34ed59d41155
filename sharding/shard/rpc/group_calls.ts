/**
 * Calls about Raft groups between the nodes of a cluster, each with the id of its group.
 *
 * ```
 * body of a call   varint group id | question
 * ```
 *
 * Most kinds are for the leader of the group. `atLeader` finds it, on this node or another, and
 * repeats by the rule of `retry.ts`. A node that does not lead the group answers `not_leader`, and
 * passes nothing on.
 *
 * Invariants:
 *
 *  1. Only the part of the named group on a node answers a call.
 *  2. A call that may be repeated is given up once another node leads. The old leader may be
 *     paused, and its connection look sound for seconds. Any other call waits: its answer may be on
 *     the way.
 *
 * @module
 */
import {
  ConsensusError,
  type NodeId,
  PeerCallError,
  type PeerChannel,
} from "../../../consensus/mod.ts";
import {
  ByteReader,
  type ByteWriter,
  type Clock,
  noteRequest,
  writePooled,
} from "../../../storage/env/mod.ts";
import { toCallError } from "../model/failures.ts";
import type { PeerBudget } from "./peer_budget.ts";
import { type CallEffect, retry, retryAfter } from "./retry.ts";

/** The leader of a group, as this node knows it. */
export interface LeaderView {
  readonly leaderId: NodeId | undefined;
  /** Adds an observer, until the returned function is called. */
  observe(observer: { readonly roleChanged: () => void }): () => void;
}

/** A group, as calls about it need it. */
export interface GroupView extends LeaderView {
  readonly groupId: number;
  readonly isLeader: boolean;
}

/** Translates a value to bytes and back. */
export interface Codec<Value> {
  encode(value: Value): Uint8Array;
  /** @throws {MalformedBytesError} */
  decode(bytes: Uint8Array): Value;
}

/** A kind of call about a group. */
export interface CallKind<Question, Answer> {
  /** On the wire: never rename. */
  readonly name: string;
  readonly question: Codec<Question>;
  readonly answer: Codec<Answer>;
  /** Set if members that do not lead the group answer too. */
  readonly isForMembers?: boolean;
  /** Set if the calls of a turn travel to their node as one. The bytes of an answer must never change. */
  readonly isGathered?: boolean;
  /** Set if other nodes send no response. `Answer` must be `void`. */
  readonly isNotification?: boolean;
}

/** A question to a group. */
export interface GroupCall<Question, Answer> {
  readonly kind: CallKind<Question, Answer>;
  readonly group: GroupView;
  readonly question: Question;
  /** The group ID and the question, if `encodeQuestion` has encoded them already. */
  readonly body?: Uint8Array;
  /** Set if it must not queue behind bulk traffic, because its transaction holds locks. */
  readonly isUrgent?: boolean;
  /** Set if it may wait briefly for a frame that leaves anyway. */
  readonly isBackground?: boolean;
}

/** Encodes a question directly into the body of its call, which saves a copy. */
export function encodeQuestion(
  groupId: number,
  source: { encode(out: ByteWriter): void },
): { readonly question: Uint8Array; readonly body: Uint8Array } {
  let headSizeBytes = 0;
  const body = writePooled((out) => {
    const start = out.length;
    out.varint(groupId);
    headSizeBytes = out.length - start;
    source.encode(out);
  });
  return { question: body.subarray(headSizeBytes), body };
}

/** Options of a call to the leader. */
export interface LeaderCallOptions {
  readonly effect: CallEffect;
  /** See `RetryOptions`. */
  readonly onDoubt?: () => void;
  /** On the monotonic clock. */
  readonly deadlineMs: number;
}

/**
 * Answers calls of one kind about one group. The caller gets its failure as `toCallError`
 * translates it.
 */
export type GroupCallHandler<Question, Answer> = (
  question: Question,
  options: { readonly deadlineMs: number },
  /** The caller, unless it is this node. */
  source?: NodeId,
) => Promise<Answer>;

/** Dependencies of {@linkcode GroupCalls}. */
export interface GroupCallsConfig {
  readonly nodeId: NodeId;
  readonly channel: PeerChannel;
  readonly clock: Clock;
  readonly budget?: PeerBudget;
  isClosing(): boolean;
}

interface Registered {
  readonly group: GroupView;
  readonly handler: GroupCallHandler<unknown, unknown>;
}

/** The calls about groups of one node: those that it makes, and those that it answers. */
export class GroupCalls {
  /** Memory for the requests of other nodes. Only a small node bounds it. */
  readonly budget?: PeerBudget;
  readonly #config: GroupCallsConfig;
  /** By kind, then by group. */
  readonly #handlers = new Map<string, Map<number, Registered>>();

  constructor(config: GroupCallsConfig) {
    this.#config = config;
    this.budget = config.budget;
  }

  get clock(): Clock {
    return this.#config.clock;
  }

  /** Registers the handler of a kind of call for a group on this node. */
  handle<Question, Answer>(
    kind: CallKind<Question, Answer>,
    group: GroupView,
    handler: GroupCallHandler<Question, Answer>,
  ): void {
    let handlers = this.#handlers.get(kind.name);
    if (handlers === undefined) {
      this.#handlers.set(kind.name, handlers = new Map());
      this.#config.channel.handle(
        kind.name,
        (source, body, options) => this.#answer(kind, body, options, source),
      );
    }
    handlers.set(group.groupId, { group, handler: handler as Registered["handler"] });
  }

  /** Forgets the handlers of a group that has left this node. */
  forget(groupId: number): void {
    for (const handlers of this.#handlers.values()) handlers.delete(groupId);
  }

  /**
   * Calls the leader of a group until it answers or the deadline passes.
   *
   * @throws {ShardError} as `retry` does.
   * @throws {PeerCallError} `refused`, `invalid`: the handler refused it.
   */
  atLeader<Question, Answer>(
    call: GroupCall<Question, Answer>,
    options: LeaderCallOptions,
  ): Promise<Answer> {
    return this.retry(() => this.atLeaderOnce(call, options), options);
  }

  /** Calls the leader of a group once: an attempt for `retry`, which translates its failure. */
  async atLeaderOnce<Question, Answer>(
    call: GroupCall<Question, Answer>,
    { effect, deadlineMs }: LeaderCallOptions,
  ): Promise<Answer> {
    const { kind, group, question } = call;
    const { leaderId } = group;
    if (group.isLeader) {
      try {
        return await this.#handlerOf(kind, group.groupId)(question, { deadlineMs });
      } catch (error) {
        // As it comes from another node.
        throw toCallError(error);
      }
    }
    if (leaderId === undefined || leaderId === this.#config.nodeId) {
      throw new ConsensusError("not_leader", "Cannot call: no leader is known");
    }
    const answer = this.atNode(leaderId, call, { deadlineMs });
    return await (effect === "once" ? answer : untilReplaced(group, leaderId, answer));
  }

  /**
   * Calls a named node once.
   *
   * @throws {ConsensusError} @throws {PeerCallError} As `PeerChannel.call` does.
   */
  async atNode<Question, Answer>(
    nodeId: NodeId,
    { kind, group, question, body, isUrgent, isBackground }: GroupCall<Question, Answer>,
    { deadlineMs }: { readonly deadlineMs: number },
  ): Promise<Answer> {
    if (body === undefined) {
      const bytes = kind.question.encode(question);
      body = writePooled((out) => {
        out.varint(group.groupId);
        out.bytes(bytes);
      });
    }
    const { channel } = this.#config;
    const { isGathered, isNotification } = kind;
    const options = { deadlineMs, isGathered, isNotification, isUrgent, isBackground };
    const answer = await channel.call(nodeId, kind.name, body, options);
    return isNotification === true ? undefined as Answer : kind.answer.decode(answer);
  }

  /** Repeats a call to other nodes; see `retry.ts`. */
  retry<Answer>(attempt: () => Promise<Answer>, options: LeaderCallOptions): Promise<Answer> {
    const { effect, deadlineMs, onDoubt } = options;
    const { clock, isClosing } = this.#config;
    return retry(attempt, { effect, deadlineMs, onDoubt, clock, isClosing });
  }

  /** As `retry`, for a caller whose own first attempt has failed. */
  retryAfter<Answer>(
    failure: unknown,
    attempt: () => Promise<Answer>,
    { effect, deadlineMs, onDoubt }: LeaderCallOptions,
  ): Promise<Answer> {
    const { clock, isClosing } = this.#config;
    return retryAfter(failure, attempt, { effect, deadlineMs, onDoubt, clock, isClosing });
  }

  /** Not async: that would keep the body in memory until the response. */
  #answer<Question, Answer>(
    kind: CallKind<Question, Answer>,
    body: Uint8Array,
    options: { readonly deadlineMs: number },
    source: NodeId,
  ): Promise<Uint8Array> {
    noteRequest(this.clock);
    try {
      const reader = new ByteReader(body);
      const handler = this.#handlerOf(kind, reader.varint());
      const question = kind.question.decode(reader.bytes(reader.remaining));
      return encodeAnswer(kind.answer, handler(question, options, source));
    } catch (error) {
      return Promise.reject(toCallError(error));
    }
  }

  /**
   * Returns the handler of a group, if its member on this node may answer.
   *
   * @throws {PeerCallError} `not_leader`.
   */
  #handlerOf<Question, Answer>(
    { name, isForMembers }: CallKind<Question, Answer>,
    groupId: number,
  ): GroupCallHandler<Question, Answer> {
    const registered = this.#handlers.get(name)?.get(groupId);
    if (registered !== undefined && (isForMembers === true || registered.group.isLeader)) {
      return registered.handler as GroupCallHandler<Question, Answer>;
    }
    const reason = `this node does not lead group ${groupId}`;
    throw new PeerCallError("not_leader", `Cannot serve ${name}: ${reason}`);
  }
}

async function encodeAnswer<Answer>(
  codec: Codec<Answer>,
  answer: Promise<Answer>,
): Promise<Uint8Array> {
  try {
    return codec.encode(await answer);
  } catch (error) {
    throw toCallError(error);
  }
}

/** Returns a kind of call whose question and answer are JSON. */
export function jsonKind<Question, Answer>(
  name: string,
  options: Pick<CallKind<Question, Answer>, "isForMembers" | "isNotification"> = {},
): CallKind<Question, Answer> {
  return {
    name,
    question: { encode: packBody, decode: unpackBody },
    // JSON knows no undefined.
    answer: { encode: (answer) => packBody(answer ?? null), decode: unpackBody },
    ...options,
  };
}

/**
 * Waits for the answer of a leader, but no longer than it leads.
 *
 * @throws {ConsensusError} `outcome_unknown` once another node leads.
 */
export async function untilReplaced<Answer>(
  group: LeaderView,
  leaderId: NodeId,
  answer: Promise<Answer>,
): Promise<Answer> {
  const replaced = Promise.withResolvers<never>();
  const stop = group.observe({
    roleChanged: () => {
      // Nobody may lead for a moment, and the old leader answer yet.
      if (group.leaderId === undefined || group.leaderId === leaderId) return;
      const message = `Cannot wait for node ${leaderId}: node ${group.leaderId} leads now`;
      replaced.reject(new ConsensusError("outcome_unknown", message));
    },
  });
  try {
    return await Promise.race([answer, replaced.promise]);
  } finally {
    stop();
  }
}

const encoder = new TextEncoder();
const decoder = new TextDecoder();

/** Returns a value as the bytes of its JSON. */
export function packBody(body: unknown): Uint8Array {
  return encoder.encode(JSON.stringify(body));
}

/** Reads a body. @throws {PeerCallError} `invalid` if it is not JSON. */
export function unpackBody<Body>(bytes: Uint8Array): Body {
  try {
    return JSON.parse(decoder.decode(bytes)) as Body;
  } catch {
    throw new PeerCallError("invalid", "Cannot read the request: it is not JSON");
  }
}
