/**
 * The messages between simulated nodes, one by one: faults wait for a step of a transaction, and make single
 * messages late. None is lost.
 *
 * @module
 */
import type { NodeId } from "../../../../consensus/mod.ts";
import { type FrameItem, itemKinds, readFrame } from "../../../../consensus/peers/frames.ts";
import { decodeMany, encodeMany } from "../../../../consensus/peers/many.ts";
import { readMessage } from "../../../../consensus/peers/message_codec.ts";
import {
  decodePacket,
  encodePacket,
  isPacket,
  packetTypes,
} from "../../../../consensus/peers/relay_wire.ts";
import { decodeCommand } from "../../../../sharding/shard/commands/command.ts";
import { ByteReader, ByteWriter } from "../../../../storage/env/mod.ts";
import type { Tap } from "../sim_network.ts";

/** A message between two nodes. */
export interface Passing {
  readonly source: NodeId;
  readonly target: NodeId;
  /** The kind of a raft message, of a call, or of the command that a call runs. An answer has that of its call. */
  readonly name: string;
  readonly form: "raft" | "call" | "answer" | "ping" | "relay";
  /** 0 if it is about no group. */
  readonly groupId: number;
}

/** Returns by how much a message is late. */
export type Delay = (message: Passing) => number;

type Way = Pick<Passing, "source" | "target">;
type Subject = Pick<Passing, "name" | "groupId">;

/** Calls whose bodies begin with the id of a group. */
const groupCalls: ReadonlySet<string> = new Set([
  "run",
  "read_index",
  "versions",
  "outcome",
  "round_outcome",
]);
const noSubject: Subject = { name: "", groupId: 0 };

/** Reads all frames of a network. */
export class Traffic {
  readonly #delays = new Set<Delay>();
  /** Calls without an answer, by their nodes and numbers. */
  readonly #open = new Map<string, Subject>();

  /** Asks a function about each message, until the result is disposed. The longest delay counts. */
  delay(delay: Delay): Disposable {
    this.#delays.add(delay);
    return { [Symbol.dispose]: () => void this.#delays.delete(delay) };
  }

  readonly tap: Tap = (frame, way) => {
    if (isPacket(frame)) return this.#tapPacket(frame, way);
    const frames = new Map<number, ByteWriter>();
    readFrame(frame, (item) => {
      for (const [lateMs, body] of this.#cut(item, way)) {
        const out = frames.get(lateMs) ?? new ByteWriter(frame.length);
        frames.set(lateMs, out);
        if (out.length === 0) out.u8(item.version);
        out.u8(item.kind);
        out.u32(body.length);
        out.bytes(body);
      }
    });
    return [...frames].map(([lateMs, out]) => ({ frame: out.view(), lateMs }));
  };

  /** Reads relayed messages once, on their first hop, as messages between the ends of their route. */
  #tapPacket(frame: Uint8Array, way: Way): ReturnType<Tap> {
    const packet = decodePacket(frame);
    const { type, route, payload } = packet;
    if (type !== packetTypes.data || route[0] !== way.source) {
      return [{ frame, lateMs: this.#lateMs({ ...way, form: "relay", ...noSubject }) }];
    }
    return this.tap(payload, { source: route[0], target: route[route.length - 1] })
      .map(({ frame, lateMs }) => ({ frame: encodePacket({ ...packet, payload: frame }), lateMs }));
  }

  /** Returns the body of an item with its delay. The parts of an item of many may each have their own. */
  #cut(item: FrameItem, way: Way): (readonly [lateMs: number, body: Uint8Array])[] {
    if (item.kind !== itemKinds.runMany && item.kind !== itemKinds.answerMany) {
      return [[this.#lateMs(this.#read(item, way)), item.body]];
    }
    const many = decodeMany(item.body);
    const byDelay = Map.groupBy(many.parts, ({ number, body }) => {
      const call = `${many.incarnation} ${number}`;
      return this.#lateMs(
        item.kind === itemKinds.runMany
          ? this.#called(call, way, subjectOf(many.kind, new ByteReader(body)))
          : this.#answered(call, way),
      );
    });
    return [...byDelay].map(([lateMs, parts]) => {
      const out = new ByteWriter();
      encodeMany(out, { ...many, parts });
      return [lateMs, out.view()];
    });
  }

  #lateMs(message: Passing): number {
    return Math.max(0, ...[...this.#delays].map((delay) => delay(message)));
  }

  #read({ kind, body }: FrameItem, { source, target }: Way): Passing {
    const reader = new ByteReader(body);
    if (kind === itemKinds.ping || kind === itemKinds.pong) {
      return { source, target, form: "ping", ...noSubject };
    }
    if (kind === itemKinds.raft) {
      const groupId = reader.varint();
      const { kind: name } = readMessage(reader);
      return { source, target, form: "raft", name, groupId };
    }
    const call = `${reader.u64()} ${reader.varint()}`;
    if (kind !== itemKinds.call) return this.#answered(call, { source, target });
    const [name, _leftMs] = [reader.latin1Prefixed(), reader.varint()];
    return this.#called(call, { source, target }, subjectOf(name, reader));
  }

  #called(call: string, { source, target }: Way, subject: Subject): Passing {
    this.#open.set(`${source} ${target} ${call}`, subject);
    return { source, target, form: "call", ...subject };
  }

  #answered(call: string, { source, target }: Way): Passing {
    const id = `${target} ${source} ${call}`;
    const subject = this.#open.get(id) ?? noSubject;
    this.#open.delete(id);
    return { source, target, form: "answer", ...subject };
  }
}

/** Reads the body of a call. */
function subjectOf(name: string, reader: ByteReader): Subject {
  if (!groupCalls.has(name)) return { name, groupId: 0 };
  const groupId = reader.varint();
  if (name !== "run") return { name, groupId };
  const bytes = reader.bytes(reader.remaining);
  // Faults are aimed at the steps of a round as at those of a single attempt.
  const { kind } = decodeCommand(bytes, 0, bytes.length).command;
  return { name: kind.replace(/_round$/, ""), groupId };
}
