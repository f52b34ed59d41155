/**
 * Frames of a channel: all items for one node in one turn.
 *
 * ```
 * frame   u8 version of the protocol | items
 * item    u8 kind | u32 length | body
 * 1 raft    varint group | message (message_codec.ts)
 * 2 call    identity | varint length, kind of call | varint milliseconds left, 0 for no response | body
 * 3 answer  identity of the call | body
 * 4 failure identity of the call | code, text, details (calls.ts)
 * 5 ping    u64 microseconds of the sender's monotonic clock
 * 6 pong    the same | u64 wall clock | u64 time of the cluster, 0 for none; nothing without clocks
 * 7 run_many, 8 answer_many  many calls of one kind, and many answers (many.ts)
 * 9 relay   a packet of a tunnel (relay_wire.ts), which never reaches the channel
 * identity  u64 incarnation of the caller | varint number
 * ```
 *
 * Invariants:
 *
 *  1. All items of a frame are encoded in the version that the frame names.
 *  2. A frame that grows past `frameSizeBytesMax` is sent at once.
 *
 * @module
 */
import type { Clock, Timer } from "../../storage/env/mod.ts";
import { ByteReader, ByteWriter } from "../../storage/env/mod.ts";
import type { NodeId } from "../raft/types.ts";
import type { Lane } from "./transport.ts";

// On the wire since version 1: never renumber.
export const itemKinds = {
  raft: 1,
  call: 2,
  answer: 3,
  failure: 4,
  ping: 5,
  pong: 6,
  runMany: 7,
  answerMany: 8,
  relay: 9,
} as const;

/** Size from which on an item takes the bulk lane. */
export const bulkItemSizeBytes = 65_536;

const frameSizeBytesMax = 1_048_576;
const frameSizeBytesStart = 1_024;
/** Longest wait of a piggybacked item. */
export const piggybackMs = 100;

/** An item of a received frame. */
export interface FrameItem {
  readonly kind: number;
  /** A view of the frame. */
  readonly body: Uint8Array;
  readonly version: number;
}

/** A frame to which items are still added. */
export interface Gathering {
  readonly target: NodeId;
  readonly lane: Lane;
  readonly version: number;
  readonly out: ByteWriter;
  /** Numbers of the calls in it: they fail if the frame is not sent. */
  readonly callNumbers: readonly number[];
}

/** Target, lane and kind of an item. */
export interface ItemTarget {
  readonly target: NodeId;
  readonly lane: Lane;
  readonly kind: number;
  /** Set for calls only. */
  readonly callNumbers?: readonly number[];
  /** Set if it waits for the next frame to its target, instead of causing one. */
  readonly isPiggybacked?: boolean;
}

/** Dependencies of a {@linkcode FrameGatherer}. */
export interface FrameGathererConfig {
  readonly clock: Clock;
  /** Size of the largest buffer that is reused. */
  readonly keptSizeBytesMax?: number;
  versionOf(target: NodeId): number;
  /** Is called before the frames of a turn leave. It may add items. */
  beforeFlush?(): void;
  /** Sends a frame. The frame is valid during the call only, unless it is transferred. */
  send(frame: Uint8Array, gathering: Gathering, isTransferred: boolean): void;
}

/** Gathers items by target and lane, and sends them at the end of the turn. */
export class FrameGatherer {
  readonly #config: FrameGathererConfig;
  /** One map a lane: a key of two parts would cost a string each time. */
  readonly #waiting: Record<Lane, Map<NodeId, OpenGathering>> = {
    control: new Map(),
    bulk: new Map(),
  };
  /** The frames that leave with the next flush. */
  #due: OpenGathering[] = [];
  #piggybackTimer: Timer | undefined;
  #isScheduled = false;
  /** Arranges a call of `flush`. */
  scheduleFlush: () => void = () => this.#config.clock.defer(() => this.flush());

  constructor(config: FrameGathererConfig) {
    this.#config = config;
  }

  /**
   * Adds an item.
   *
   * @param write Writes the body in the given version of the protocol. It must not add items itself.
   */
  add(item: ItemTarget, write: (out: ByteWriter, version: number) => void): void {
    const gathering = this.#gathering(item.target, item.lane);
    const { out, version } = gathering;
    if (out.length === 0) out.u8(version);
    out.u8(item.kind);
    const lengthAt = out.reserve(4);
    write(out, version);
    out.u32At(lengthAt, out.length - lengthAt - 4);
    if (item.callNumbers !== undefined) gathering.callNumbers.push(...item.callNumbers);
    if (out.length >= frameSizeBytesMax) this.#send(gathering);
    else if (item.isPiggybacked !== true) this.#markDue(gathering);
    else this.#piggybackTimer ??= this.#config.clock.setTimer(piggybackMs, () => this.flushAll());
  }

  /** Has the frames leave at the end of this turn. */
  schedule(): void {
    if (this.#isScheduled) return;
    this.#isScheduled = true;
    this.scheduleFlush();
  }

  /** Sends all frames now, except those with only piggybacked items. */
  flush(): void {
    if (!this.#isScheduled) return;
    this.#config.beforeFlush?.();
    this.#isScheduled = false;
    const due = this.#due;
    this.#due = [];
    for (const gathering of due) gathering.isDue = false;
    for (const gathering of due) if (gathering.lane === "control") this.#send(gathering);
    for (const gathering of due) if (gathering.lane === "bulk") this.#send(gathering);
  }

  /** Sends all frames now. */
  flushAll(): void {
    this.#piggybackTimer?.cancel();
    this.#piggybackTimer = undefined;
    this.flush();
    for (const gathering of this.#waiting.control.values()) this.#send(gathering);
    for (const gathering of this.#waiting.bulk.values()) this.#send(gathering);
  }

  /** Drops the items for a lost node. Its next connection may use another protocol version. */
  discard(target: NodeId): void {
    for (const waiting of Object.values(this.#waiting)) {
      waiting.get(target)?.out.clear();
      waiting.delete(target);
    }
  }

  #markDue(gathering: OpenGathering): void {
    if (gathering.isDue) return;
    gathering.isDue = true;
    this.#due.push(gathering);
    this.schedule();
  }

  #gathering(target: NodeId, lane: Lane): OpenGathering {
    const waiting = this.#waiting[lane];
    let gathering = waiting.get(target);
    if (gathering === undefined) {
      gathering = newGathering(target, lane);
      waiting.set(target, gathering);
    }
    if (gathering.out.length === 0) gathering.version = this.#config.versionOf(target);
    return gathering;
  }

  #send(gathering: OpenGathering): void {
    const { out } = gathering;
    if (out.length === 0) return;
    // The memory of a very large frame is not reused, so the transport need not copy it.
    const isTransferred =
      out.buffer.length > (this.#config.keptSizeBytesMax ?? 2 * frameSizeBytesMax);
    this.#config.send(out.view(), gathering, isTransferred);
    if (isTransferred) gathering.out = new ByteWriter(frameSizeBytesStart);
    else out.clear();
    if (gathering.callNumbers.length > 0) gathering.callNumbers = [];
  }
}

/**
 * Calls `take` for each item of a frame, in order.
 *
 * @throws {MalformedBytesError} `take` has been called for the items before the bad one.
 */
export function readFrame(frame: Uint8Array, take: (item: FrameItem) => void): void {
  const reader = new ByteReader(frame);
  const version = reader.u8();
  while (reader.remaining > 0) {
    const kind = reader.u8();
    const body = reader.bytes(reader.u32());
    take({ kind, body, version });
  }
}

interface OpenGathering extends Gathering {
  version: number;
  out: ByteWriter;
  isDue: boolean;
  callNumbers: number[];
}

function newGathering(target: NodeId, lane: Lane): OpenGathering {
  const out = new ByteWriter(frameSizeBytesStart);
  return { target, lane, version: 0, out, isDue: false, callNumbers: [] };
}
