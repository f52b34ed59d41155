/**
 * HTTP/1.1 on the etcd port, for the JSON gateway and the probes.
 *
 * `node:http` parses it, because `Deno.serve` cannot be given an accepted socket, and joins and splits the chunks of a
 * response. Each request has the interface of an HTTP/2 stream.
 *
 * @module
 */
import { Buffer } from "node:buffer";
import { createServer, type IncomingMessage, type ServerResponse } from "node:http";
import type { Socket } from "node:net";
import { Duplex } from "node:stream";
import type { Http2Options } from "../../transport/etcd_http2/connection.ts";
import type { Field } from "../../transport/etcd_http2/hpack.ts";
import type { Holder } from "../../transport/etcd_http2/memory.ts";
import type { RequestHead } from "../../transport/etcd_http2/request_head.ts";
import type { HttpStream } from "../../transport/etcd_http2/stream.ts";

/** Options of an {@linkcode Http1Connection}. */
export type Http1Options = Pick<Http2Options, "headersMs" | "idleMs" | "memory" | "onStream">;

/** The memory of a pipelined request that waits for its turn, with the largest headers and first part of a body. */
const waitingSizeBytes = 32_768;
const pipelinedCountMax = 128;

/** It never listens. The connections apply their own time limits. */
const parser = createServer(
  { keepAliveTimeout: 0, requireHostHeader: false },
  (request, response) => {
    request.socket.emit("request", new Http1Stream(request, response));
  },
);
// Deno closes the connections of a server that does not listen after each response.
Object.defineProperty(parser, "listening", { value: true });

/** Serves the requests of one socket in order. Its owner passes the input to `receive`, and calls `tick`. */
export class Http1Connection {
  readonly #socket: Socket;
  readonly #options: Http1Options;
  /** Given the socket itself, the parser would read from its handle, without the time limits. */
  readonly #pipe: Duplex;
  readonly #holder: Holder = { shed: () => this.destroy() };
  /** The first is being served. */
  readonly #streams: Http1Stream[] = [];
  #isDraining = false;
  #quietMs = 0;
  /** Input that belongs to no request yet, and its age. */
  #incompleteBytes = 0;
  #incompleteMs = 0;

  constructor(socket: Socket, options: Http1Options) {
    this.#socket = socket;
    this.#options = options;
    this.#pipe = new Duplex({
      read: () => void socket.resume(),
      writev: (parts, done) => this.#write(parts.map(({ chunk }) => chunk), done),
      final: () => socket.destroySoon(),
    });
    this.#pipe.on("request", (stream: Http1Stream) => this.#enqueue(stream));
    for (const side of [socket, this.#pipe]) side.on("close", () => this.destroy());
    parser.emit("connection", this.#pipe);
  }

  receive(chunk: Uint8Array): void {
    if (this.#socket.writableLength === 0) this.#quietMs = 0;
    if (this.#streams.length === 0) this.#incompleteBytes += chunk.length;
    if (!this.#pipe.push(chunk)) this.#socket.pause();
    this.#account();
  }

  /** Applies the time limits. */
  tick(elapsedMs: number): void {
    const { headersMs, idleMs } = this.#options;
    const isWorking = this.#streams.length > 0 && this.#socket.writableLength === 0;
    this.#quietMs = isWorking ? 0 : this.#quietMs + elapsedMs;
    if (this.#incompleteBytes > 0) this.#incompleteMs += elapsedMs;
    if (this.#incompleteMs > headersMs || this.#quietMs > idleMs) this.destroy();
    else this.#account();
  }

  /** Closes the connection after the current request. */
  shutdown(): void {
    this.#isDraining = true;
    if (this.#streams.length === 0) this.#socket.destroySoon();
    else this.#streams[0].response.shouldKeepAlive = false;
  }

  /** Closes the connection at once. */
  destroy(): void {
    this.#socket.destroy();
    this.#pipe.destroy();
    for (const stream of this.#streams.splice(0)) stream.abort();
    this.#account();
  }

  #enqueue(stream: Http1Stream): void {
    if (this.#socket.destroyed || this.#streams.length >= pipelinedCountMax) return this.destroy();
    this.#incompleteBytes = this.#incompleteMs = 0;
    stream.response.on("finish", () => {
      this.#streams.shift();
      if (this.#isDraining) this.#socket.destroySoon();
      else this.#dispatch();
    });
    if (this.#streams.push(stream) === 1) this.#dispatch();
  }

  /** It waits for the parser to finish the current read, which usually has the whole body. */
  #dispatch(): void {
    const [stream] = this.#streams;
    if (stream === undefined) return;
    setImmediate(() => stream.isClosed || this.#options.onStream(stream));
  }

  #write(parts: readonly Uint8Array[], done: () => void): void {
    this.#socket.write(parts.length === 1 ? parts[0] : Buffer.concat(parts), (error) => {
      if (error) return this.destroy();
      this.#quietMs = 0;
      done();
      this.#account();
    });
    this.#account();
  }

  #account(): void {
    const [pipe, streams] = [this.#pipe, this.#streams];
    const sizeBytes = pipe.writableLength + pipe.readableLength +
      Math.min(this.#incompleteBytes, waitingSizeBytes) +
      (streams.length === 0 ? 0 : streams[0].unreadBytes + (streams.length - 1) * waitingSizeBytes);
    this.#options.memory.hold(this.#holder, this.#socket.destroyed ? 0 : sizeBytes);
  }
}

/** The sizes of chunks that are written in several pieces, by their first piece. */
export const chunkSizes: WeakMap<Uint8Array, number> = new WeakMap();

/** One request. Each `write` is one chunk of the response unless `chunkSizes` lists it, and there are no trailers. */
class Http1Stream implements HttpStream {
  readonly head: RequestHead;
  readonly response: ServerResponse;
  isClosed = false;
  onInput: (() => void) | undefined;
  onDrain: (() => void) | undefined;
  onAbort: (() => void) | undefined;
  readonly #request: IncomingMessage;
  #chunkLeftBytes = 0;

  constructor(request: IncomingMessage, response: ServerResponse) {
    this.head = headOf(request);
    this.#request = request.on("readable", () => this.onInput?.());
    this.response = response.on("drain", () => this.onDrain?.());
  }

  get isInputOver(): boolean {
    return this.#request.complete;
  }

  get unreadBytes(): number {
    return this.#request.readableLength;
  }

  read(): Uint8Array<ArrayBuffer> {
    const request = this.#request;
    const bytes = new Uint8Array(this.unreadBytes);
    // Only after a read that finds nothing is further input announced.
    if (bytes.length === 0) return Uint8Array.from(request.read() ?? []);
    // A read above the high-water mark would raise the mark, so that the buffer doubles each time it fills.
    const stepBytes = request.readableHighWaterMark;
    for (let at = 0; at < bytes.length; at += stepBytes) {
      bytes.set(request.read(Math.min(stepBytes, bytes.length - at)), at);
    }
    return bytes;
  }

  respond(status: number, headers: readonly Field[], isLast: boolean): void {
    if (this.isClosed) return;
    this.response.writeHead(status, headers.flat());
    if (isLast) this.end();
    else if (!headers.some(([name]) => name === "content-length")) this.response.flushHeaders();
  }

  write(bytes: Uint8Array): boolean {
    const { response } = this;
    if (this.isClosed) return true;
    const sizeBytes = chunkSizes.get(bytes);
    if (sizeBytes !== undefined && response.chunkedEncoding) {
      response.chunkedEncoding = false;
      response.write(`${sizeBytes.toString(16)}\r\n`);
      this.#chunkLeftBytes = sizeBytes;
    }
    const isWritten = response.write(bytes);
    if (this.#chunkLeftBytes > 0 && (this.#chunkLeftBytes -= bytes.length) === 0) {
      response.write("\r\n");
      response.chunkedEncoding = true;
    }
    return isWritten;
  }

  end(): void {
    if (this.isClosed) return;
    this.response.end();
    // The next request follows the rest of this one's body.
    this.#request.removeAllListeners("readable").on("data", () => {});
    if (!this.isInputOver) this.abort();
    this.isClosed = true;
  }

  reset(): void {
    this.response.destroy();
    this.abort();
  }

  abort(): void {
    if (!this.isClosed) queueMicrotask(() => this.onAbort?.());
    this.isClosed = true;
  }
}

function headOf(
  { method = "", url = "", rawHeaders, headers: { host = "" } }: IncomingMessage,
): RequestHead {
  const headers: Field[] = [];
  for (let at = 0; at < rawHeaders.length; at += 2) {
    headers.push([rawHeaders[at].toLowerCase(), rawHeaders[at + 1]]);
  }
  // The host of an absolute target overrides the header.
  const [, authority = host, path] = /^(?:\w+:\/\/([^/]*))?\/?(.*)/s.exec(url) ?? [];
  return { method, path: `/${path}`, authority, headers, contentLength: undefined };
}
