/**
 * Calls of one kind that leave for one node in one turn, as one item of a frame. So are their answers.
 *
 * ```
 * 7 run_many     u64 incarnation | varint length, kind of call | parts
 * 8 answer_many  u64 incarnation | u8 0 | parts
 * part           varint number of the call | varint tag | varint length, body
 * tag            of a call: milliseconds left; of an answer: 3 answer, 4 failure
 * ```
 *
 * Only the way is shared. Each part is a call with its own number, deadline and outcome (`calls.ts`). An
 * answer leaves in the turn in which it is ready, so a call that waits holds no other back.
 *
 * Invariants:
 *
 *  1. Parts leave in the turn in which they came, and those of one kind in their order.
 *  2. A part that has no company leaves as a plain call or answer.
 *  3. An item of many is too small for the bulk lane.
 *
 * @module
 */
import { ByteReader, type ByteWriter } from "../../storage/env/mod.ts";
import type { NodeId } from "../raft/types.ts";
import { bulkItemSizeBytes } from "./frames.ts";

/** Far fewer than a receiver remembers as missing: later calls may overtake them. */
const partCountMax = 512;
/** Three varints, and a share of the head. */
const partOverheadBytes = 32;

/** Everything that the parts of an item have in common. */
export interface ManyHead {
  /** The process that calls. */
  readonly incarnation: number;
  /** The kind of the calls; empty for answers. */
  readonly kind: string;
}

/** A call, or its answer. */
export interface Part {
  readonly number: number;
  /** Milliseconds left for a call; the kind of item for an answer. */
  readonly tag: number;
  readonly body: Uint8Array;
}

/** Calls or answers that travel together. */
export interface Many extends ManyHead {
  readonly parts: readonly Part[];
}

interface OpenMany extends Many {
  readonly parts: Part[];
  sizeBytes: number;
}

/** Gathers parts by target and head. */
export class ManyGatherer {
  readonly #send: (target: NodeId, many: Many) => void;
  readonly #waiting = new Map<NodeId, OpenMany[]>();

  constructor(send: (target: NodeId, many: Many) => void) {
    this.#send = send;
  }

  /** Adds a part that is too small for the bulk lane. Its body must not change until it is sent. */
  add(target: NodeId, { incarnation, kind }: ManyHead, part: Part): void {
    const all = this.#waiting.getOrInsert(target, []);
    const sizeBytes = part.body.length + partOverheadBytes;
    const at = all.findIndex((many) => many.kind === kind && many.incarnation === incarnation);
    if (at >= 0) {
      const many = all[at];
      if (many.parts.length < partCountMax && many.sizeBytes + sizeBytes < bulkItemSizeBytes) {
        many.parts.push(part);
        many.sizeBytes += sizeBytes;
        return;
      }
      all.splice(at, 1);
      this.#send(target, many);
    }
    all.push({ incarnation, kind, parts: [part], sizeBytes });
  }

  /** Sends all that has gathered. */
  flush(): void {
    if (this.#waiting.size === 0) return;
    const waiting = [...this.#waiting];
    this.#waiting.clear();
    for (const [target, all] of waiting) for (const many of all) this.#send(target, many);
  }
}

/** Appends the body of an item of many. */
export function encodeMany(out: ByteWriter, { incarnation, kind, parts }: Many): void {
  out.u64(incarnation);
  out.latin1Prefixed(kind);
  for (const { number, tag, body } of parts) {
    out.varint(number);
    out.varint(tag);
    out.bytesPrefixed(body);
  }
}

/** Reads the body of an item of many. The parts are views of it. @throws {MalformedBytesError} */
export function decodeMany(bytes: Uint8Array): Many {
  const reader = new ByteReader(bytes);
  const incarnation = reader.u64();
  const kind = reader.latin1Prefixed();
  const parts: Part[] = [];
  while (reader.remaining > 0) {
    parts.push({ number: reader.varint(), tag: reader.varint(), body: reader.bytesPrefixed() });
  }
  return { incarnation, kind, parts };
}
