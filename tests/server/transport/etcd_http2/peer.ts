/**
 * An `Http2Connection` without a socket or a clock.
 *
 * @module
 */
import { Buffer } from "node:buffer";
import { Duplex } from "node:stream";
import { setImmediate } from "node:timers/promises";
import {
  Http2Connection,
  type Http2Options,
} from "../../../../server/transport/etcd_http2/connection.ts";
import { ConnectionError } from "../../../../server/transport/etcd_http2/frames.ts";
import { MemoryAccount, MemoryBudget } from "../../../../server/transport/etcd_http2/memory.ts";
import type { HttpStream } from "../../../../server/transport/etcd_http2/stream.ts";
import {
  call,
  DATA,
  decode,
  encode,
  END_HEADERS,
  type Frame,
  GOAWAY,
  preface,
  RESET,
  SETTINGS,
  WINDOW,
} from "../../raw_http2.ts";

export const greeting: Buffer = Buffer.concat([preface, encode({ type: SETTINGS })]);

/** Returns the headers of a request whose body follows. */
export function open(stream: number, more?: Record<string, string>): Frame {
  return { ...call(stream, "/", more), flags: END_HEADERS };
}

/** Returns a frame whose payload is zeros. */
export function zeros(type: number, stream: number, length: number, flags = 0): Frame {
  return { type, stream, flags, payload: Buffer.alloc(length) };
}

export function windowUpdate(stream: number, value: number): Frame {
  return {
    type: WINDOW,
    stream,
    payload: Uint8Array.of(value >> 24, value >> 16, value >> 8, value),
  };
}

export function setting(id: number, value: number): Frame {
  return {
    type: SETTINGS,
    payload: Uint8Array.of(0, id, value >> 24, value >> 16, value >> 8, value),
  };
}

/** The client of a connection. By default, no request is answered. */
export class Peer {
  readonly streams: HttpStream[] = [];
  readonly frames: Required<Frame>[] = [];
  readonly budget: MemoryBudget;
  readonly connection: Http2Connection;
  /** Writes to the client complete once this has resolved. */
  reading: Promise<void> = Promise.resolve();
  readonly socket: Duplex = new Duplex({
    read() {},
    write: (chunk: Buffer, _encoding, done) => {
      for (const frame of decode(chunk)) this.frames.push(frame);
      this.reading.then(() => done(), done);
    },
  });

  constructor(options: Partial<Http2Options> & { budget?: MemoryBudget; first?: Uint8Array } = {}) {
    this.budget = options.budget ?? new MemoryBudget(2 ** 30);
    this.connection = new Http2Connection(this.socket, {
      streamCountMax: 100,
      headersMs: 10_000,
      idleMs: 60_000,
      memory: new MemoryAccount(this.budget, () => {}),
      onStream: (stream) => this.streams.push(stream),
      onStreamLimit() {},
      onError(error) {
        if (!(error instanceof ConnectionError)) throw error;
      },
      ...options,
    });
    this.connection.receive(options.first ?? greeting);
  }

  /** The stream and code of each RST_STREAM and GOAWAY. */
  get errors(): number[][] {
    return this.frames.filter(({ type }) => type === RESET || type === GOAWAY)
      .map(({ type, stream, payload }) => [stream, payload[type === RESET ? 3 : 7]]);
  }

  /** Sends frames in one read, and waits for all that follows from them. */
  async send(...frames: readonly Frame[]): Promise<void> {
    if (frames.length > 0) this.connection.receive(encode(...frames));
    await setImmediate();
  }

  body(id: number): Buffer {
    const own = this.frames.filter(({ type, stream }) => type === DATA && stream === id);
    return Buffer.concat(own.map(({ payload }) => payload));
  }
}

/** Returns a handler that responds with so many bytes. */
export function responding(sizeBytes: number): (stream: HttpStream) => void {
  return (stream) => {
    stream.respond(200, [], false);
    stream.write(new Uint8Array(sizeBytes));
    stream.end([]);
  };
}
