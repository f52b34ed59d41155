/**
 * Holds frames with large responses while their connection's queue is full.
 *
 * Raft repeats a lost message, and a call that cannot be sent fails at once. But nobody notices a dropped response, so
 * its caller would wait until the deadline. One batch of reads can produce more responses than the queue takes.
 *
 * @module
 */
import type { Clock, Timer } from "../../storage/env/mod.ts";
import type { NodeId } from "../raft/types.ts";
import { itemKinds, readFrame } from "./frames.ts";

interface Held {
  readonly target: NodeId;
  readonly frame: Uint8Array;
  readonly expiresAtMs: number;
}

/** Returns false if the queue is still full. */
type Send = (target: NodeId, frame: Uint8Array) => boolean;

const bufferBytesDefault = 4 * 1_048_576;
const bufferCountMax = 16;
const heldMsMax = 30_000;
const retryMs = 10;

/** The frames that one node has yet to send. */
export class HeldResponses {
  readonly #clock: Clock;
  readonly #send: Send;
  readonly #sizeBytesMax: number;
  #held: Held[] = [];
  #timer: Timer | undefined;

  /** @param bufferBytes The size of the transport's buffers, which follows the memory limit. */
  constructor(clock: Clock, send: Send, bufferBytes: number = bufferBytesDefault) {
    this.#sizeBytesMax = bufferCountMax * bufferBytes;
    this.#clock = clock;
    this.#send = send;
  }

  /** Copies a frame to send it later. Returns false if it has no response, or too much is held. */
  hold(target: NodeId, frame: Uint8Array): boolean {
    const heldBytes = this.#held.reduce((sum, one) => sum + one.frame.length, 0);
    if (heldBytes + frame.length > this.#sizeBytesMax) return false;
    const kinds = new Set<number>();
    readFrame(frame, ({ kind }) => void kinds.add(kind));
    if (!kinds.has(itemKinds.answer)) return false;
    const expiresAtMs = this.#clock.monotonicMs() + heldMsMax;
    this.#held.push({ target, frame: new Uint8Array(frame), expiresAtMs });
    this.#schedule();
    return true;
  }

  /** Drops the frames for a node whose connection is lost. Its calls have failed. */
  discard(nodeId: NodeId): void {
    this.#held = this.#held.filter(({ target }) => target !== nodeId);
  }

  close(): void {
    this.#timer?.cancel();
    this.#held = [];
  }

  #schedule(): void {
    this.#timer ??= this.#clock.setTimer(retryMs, () => {
      this.#timer = undefined;
      const nowMs = this.#clock.monotonicMs();
      const full = new Set<NodeId>();
      this.#held = this.#held.filter(({ target, frame, expiresAtMs }) => {
        if (!full.has(target) && this.#send(target, frame)) return false;
        full.add(target);
        return nowMs < expiresAtMs;
      });
      if (this.#held.length > 0) this.#schedule();
    });
  }
}
