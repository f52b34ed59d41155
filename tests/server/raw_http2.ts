/**
 * HTTP/2 frames by hand. The runtime's `node:http2` can abort the process.
 *
 * @module
 */
import { Buffer } from "node:buffer";
import { once } from "node:events";
import { connect, type Socket } from "node:net";

export const preface = Buffer.from("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n");
export const [DATA, HEADERS, RESET, SETTINGS, PING, GOAWAY, CONTINUATION] = [0, 1, 3, 4, 6, 7, 9];
export const [PRIORITY, PUSH, WINDOW] = [2, 5, 8];
export const [END_STREAM, END_HEADERS] = [1, 4];

export interface Frame {
  readonly type: number;
  readonly flags?: number;
  readonly stream?: number;
  readonly payload?: Uint8Array;
}

export function encode(...frames: readonly Frame[]): Buffer {
  return Buffer.concat(frames.flatMap(({ type, flags = 0, stream = 0, payload = Buffer.of() }) => {
    const header = Buffer.of(0, 0, 0, type, flags, 0, 0, 0, 0);
    header.writeUIntBE(payload.length, 0, 3);
    header.writeUInt32BE(stream, 5);
    return [header, payload];
  }));
}

/** Returns the complete frames in some bytes. */
export function decode(bytes: Buffer): Required<Frame>[] {
  const frames = [];
  for (let rest = bytes; rest.length >= 9;) {
    const end = 9 + rest.readUIntBE(0, 3);
    if (end > rest.length) break;
    const [type, flags, stream] = [rest[3], rest[4], rest.readUInt32BE(5)];
    frames.push({ type, flags, stream, payload: rest.subarray(9, end) });
    rest = rest.subarray(end);
  }
  return frames;
}

/** Encodes short fields as HPACK literals. */
export function fields(given: Record<string, string>): Buffer {
  const text = (value: string) => String.fromCharCode(value.length) + value;
  return Buffer.from(Object.entries(given).map(([n, v]) => `\0${text(n)}${text(v)}`).join(""));
}

export function okTrailers(stream: number): Required<Frame> {
  const payload = fields({ "grpc-status": "0" });
  return { type: HEADERS, flags: END_STREAM | END_HEADERS, stream, payload };
}

/** Returns a gRPC request without a body. */
export function call(stream: number, path: string, more: Record<string, string> = {}): Frame {
  const payload = fields({
    ...{ ":method": "POST", ":scheme": "http", ":authority": "127.0.0.1", ":path": path },
    ...{ "content-type": "application/grpc", ...more },
  });
  return { type: HEADERS, flags: END_STREAM | END_HEADERS, stream, payload };
}

/** A connection that collects all that it receives. */
export class RawClient {
  readonly socket: Socket;
  readonly closed: Promise<unknown>;
  received = Buffer.of();
  #wake = () => {};

  constructor(socket: Socket) {
    this.socket = socket;
    this.closed = new Promise((resolve) => socket.on("close", resolve));
    socket.on("error", () => {}).on("close", () => this.#wake()).on("data", (chunk: Buffer) => {
      this.received = Buffer.concat([this.received, chunk]);
      this.#wake();
    });
  }

  static async open(port: number, first?: string | Uint8Array): Promise<RawClient> {
    const client = new RawClient(connect(port, "127.0.0.1"));
    await once(client.socket, "connect");
    if (first !== undefined) client.socket.write(first);
    return client;
  }

  static http2(port: number, ...frames: readonly Frame[]): Promise<RawClient> {
    return RawClient.open(port, Buffer.concat([preface, encode({ type: SETTINGS }, ...frames)]));
  }

  get frames(): Required<Frame>[] {
    return decode(this.received);
  }

  send(...frames: readonly Frame[]): void {
    this.socket.write(encode(...frames));
  }

  /** @throws if the connection closes first. */
  async until(isMet: () => boolean): Promise<void> {
    while (!isMet()) {
      if (this.socket.destroyed) throw new Error(`Closed after: ${this.received}`);
      await new Promise<void>((resolve) => this.#wake = resolve);
    }
  }

  /** Waits for the end of a response, and returns its frames. */
  async response(id: number): Promise<Required<Frame>[]> {
    const own = () => this.frames.filter(({ stream }) => stream === id);
    await this.until(() => own().some(({ type, flags }) => type === RESET || flags & END_STREAM));
    return own();
  }

  /** Waits for the end of a response, and returns its body. */
  async text(id: number): Promise<string> {
    const data = (await this.response(id)).filter(({ type }) => type === DATA);
    return Buffer.concat(data.map(({ payload }) => payload)).toString();
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.socket.destroy();
    await this.closed;
  }
}
