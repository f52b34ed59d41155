/**
 * Bodies on their way between nodes. The reader asks for them piece by piece, so that its pace is
 * the sender's.
 *
 * ```
 * http_body   varint id | varint number of the piece, from 1; 0 ends the body
 *     answer  u8 1 | bytes of the piece, or u8 2 at the end, or u8 3 if the body is broken
 * ```
 *
 * Invariants:
 *
 *  1. A piece that is asked for again is the same: a lost answer costs no bytes.
 *  2. A body that its reader has left ends by itself.
 *
 * @module
 */
import { type NodeId, type PeerChannel, retry } from "../../node/mod.ts";
import { ByteReader, ByteWriter, type Clock } from "../../../storage/env/mod.ts";
import type { TimeLimited, Timeouts } from "../exchange/timeouts.ts";
import { RequestError } from "../../formats/errors.ts";

/** Dependencies of {@linkcode PassedBodies}. */
export interface PassedBodiesConfig {
  readonly peers: PeerChannel;
  readonly clock: Clock;
  readonly timeouts: Timeouts;
  /** Time after which the sender ends a body whose reader asks for nothing. */
  readonly idleMs: number;
}

type Body = ReadableStream<Uint8Array<ArrayBuffer>>;

const kind = "http_body";
// On the wire since version 3: never renumber.
const pieceState = 1;
const endState = 2;
const brokenState = 3;

const readMsMax = 10_000;
/** Time for which a reader waits for a lost sender. With the detection of the loss, it stays under 10 s. */
const reconnectMsMax = 6_000;
/** Time after which a body ends that nobody has begun to read, or whose reader is not connected. */
const lostMsMax = 10_000;

/** Sends and reads bodies. */
export class PassedBodies {
  readonly #config: PassedBodiesConfig;
  readonly #sent = new Map<number, SentBody>();
  /** Begins with the time, so that the bodies of an earlier process are not taken for those of this one. */
  #nextId: number;

  constructor(config: PassedBodiesConfig) {
    this.#config = config;
    const { peers, clock } = config;
    this.#nextId = clock.wallMicros();
    peers.handle(kind, (source, question) => this.#answer(source, new ByteReader(question)));
    peers.onPeer({
      down: (nodeId) => {
        const endsAtMs = clock.monotonicMs() + lostMsMax;
        for (const body of this.#sent.values()) {
          if (body.reader === nodeId) body.endsAtMs = endsAtMs;
        }
      },
    });
  }

  /** Number of bodies that other nodes read. */
  get sentCount(): number {
    return this.#sent.size;
  }

  /** Offers a body to another node. @returns The id by which that node reads it. */
  send(reader: NodeId, stream: Body): number {
    const id = this.#nextId++;
    const { clock, timeouts } = this.#config;
    const body = new SentBody(reader, stream, () => this.end(id));
    body.endsAtMs = clock.monotonicMs() + lostMsMax;
    this.#sent.set(id, body);
    timeouts.add(body);
    return id;
  }

  /** Ends a body that this node sends. Harmless if it has ended. */
  end(id: number): void {
    const body = this.#sent.get(id);
    if (body === undefined) return;
    this.#sent.delete(id);
    this.#config.timeouts.remove(body);
    body.cancel();
  }

  /**
   * Returns a body that another node sends.
   *
   * @param options.endsAtClosing Whether it is broken off when this server stops.
   * @param options.caller It ends with the secret of this caller, and with `lastText` then.
   * @param options.onEnd Called once, however it ends.
   */
  receive(
    sender: NodeId,
    id: number,
    options: {
      readonly endsAtClosing: boolean;
      readonly caller?: TimeLimited["caller"];
      readonly lastText?: string;
      onEnd?(): void;
    },
  ): Body {
    const { timeouts } = this.#config;
    const { endsAtClosing, caller, lastText, onEnd } = options;
    let number = 0;
    let hasEnded = false;
    const end = () => {
      hasEnded = true;
      timeouts.remove(limited);
      this.#leave(sender, id);
      onEnd?.();
    };
    const limited: TimeLimited = {
      kind: endsAtClosing ? "passed stream" : "passed body",
      endsAtMs: Infinity,
      onTimeout: (reason) => {
        end();
        if (reason !== "revoked") return controller.error(new Error("The server is stopping"));
        if (lastText !== undefined) controller.enqueue(new TextEncoder().encode(lastText));
        controller.close();
      },
    };
    let controller: ReadableStreamDefaultController<Uint8Array<ArrayBuffer>>;
    return new ReadableStream(
      {
        start: (given) => {
          controller = given;
          timeouts.add(limited, caller);
        },
        pull: async () => {
          const question = encodeQuestion(id, ++number);
          const answer = await this.#read(sender, question, () => hasEnded).catch(() => undefined);
          if (hasEnded) return;
          if (answer?.[0] === pieceState) return controller.enqueue(answer.subarray(1));
          end();
          if (answer?.[0] === endState) controller.close();
          else controller.error(new RequestError("overloaded", "The body was interrupted"));
        },
        cancel: end,
      },
      { highWaterMark: 0 },
    );
  }

  /** Asks for a piece until it is there: a watch may be quiet for long. */
  async #read(
    sender: NodeId,
    question: Uint8Array,
    hasEnded: () => boolean,
  ): Promise<Uint8Array<ArrayBuffer>> {
    const { peers, clock } = this.#config;
    let lostAtMs = Infinity;
    const isClosing = () => {
      const nowMs = clock.monotonicMs();
      lostAtMs = peers.isConnected(sender) ? Infinity : Math.min(lostAtMs, nowMs);
      return hasEnded() || nowMs - lostAtMs >= reconnectMsMax;
    };
    for (;;) {
      const deadlineMs = clock.monotonicMs() + readMsMax;
      try {
        const read = () => peers.call(sender, kind, question, { deadlineMs });
        const answer = await retry(read, { effect: "read", deadlineMs, clock, isClosing });
        return answer as Uint8Array<ArrayBuffer>;
      } catch (error) {
        const isQuiet = clock.monotonicMs() >= deadlineMs && peers.isConnected(sender);
        if (!isQuiet || isClosing()) throw error;
      }
    }
  }

  /** Tells the sender that nobody reads on. If that is lost, the body ends after a while. */
  #leave(sender: NodeId, id: number): void {
    const { peers, clock } = this.#config;
    const deadlineMs = clock.monotonicMs() + readMsMax;
    peers.call(sender, kind, encodeQuestion(id, 0), { deadlineMs }).catch(() => undefined);
  }

  async #answer(reader: NodeId, question: ByteReader): Promise<Uint8Array> {
    const id = question.varint();
    const number = question.varint();
    const body = this.#sent.get(id);
    if (number === 0) this.end(id);
    if (number === 0 || body?.reader !== reader) return Uint8Array.of(brokenState);
    body.endsAtMs = Infinity;
    const piece = await body.piece(number);
    const { clock, peers, idleMs } = this.#config;
    body.endsAtMs = clock.monotonicMs() + (peers.isConnected(reader) ? idleMs : lostMsMax);
    return piece;
  }
}

/** A body that another node reads. */
class SentBody implements TimeLimited {
  endsAtMs = Infinity;
  readonly kind = "passed body";
  readonly onTimeout: () => void;
  readonly reader: NodeId;
  readonly #source: ReadableStreamDefaultReader<Uint8Array<ArrayBuffer>>;
  #number = 0;
  /** The last piece, as an answer. */
  #piece: Promise<Uint8Array> = Promise.resolve(Uint8Array.of(brokenState));

  constructor(reader: NodeId, stream: Body, onTimeout: () => void) {
    this.reader = reader;
    this.#source = stream.getReader();
    this.onTimeout = onTimeout;
  }

  /** Returns the next piece, or the last one again. */
  piece(number: number): Promise<Uint8Array> {
    if (number === this.#number + 1) {
      this.#number = number;
      this.#piece = this.#next();
    }
    return number === this.#number ? this.#piece : Promise.resolve(Uint8Array.of(brokenState));
  }

  cancel(): void {
    this.#source.cancel().catch(() => undefined);
  }

  async #next(): Promise<Uint8Array> {
    try {
      const { done, value } = await this.#source.read();
      if (done) return Uint8Array.of(endState);
      const piece = new Uint8Array(1 + value.length);
      piece[0] = pieceState;
      piece.set(value, 1);
      return piece;
    } catch {
      return Uint8Array.of(brokenState);
    }
  }
}

function encodeQuestion(id: number, number: number): Uint8Array {
  const out = new ByteWriter(16);
  out.varint(id);
  out.varint(number);
  return out.copy();
}
