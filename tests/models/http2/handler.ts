/**
 * A request handler of the HTTP/2 model. It acts only when told to, within the contract of `HttpStream`.
 *
 * @module
 */
import { ok } from "node:assert/strict";
import type { HttpStream } from "../../../server/transport/etcd_http2/stream.ts";
import { bodyPart, checkBodyPart } from "./body.ts";

/** The error code CANCEL, which the server itself never sends. */
export const cancelCode = 8;

/** The application's side of one stream. */
export class Handler {
  readonly id: number;
  readonly stream: HttpStream;
  readBytes = 0;
  writtenBytes = 0;
  /** True from a write that returned false until `onDrain`. */
  isBlocked = false;
  /** True if the handler has read the entire request. */
  hasReadAll = false;
  hasEnded = false;
  wasAborted = false;
  #hasResponded = false;

  constructor(stream: HttpStream) {
    this.id = Number(stream.head.path.slice(1));
    this.stream = stream;
    stream.onDrain = () => this.isBlocked = false;
    stream.onAbort = () => {
      ok(!this.wasAborted, `Stream ${this.id} was aborted twice`);
      this.wasAborted = true;
    };
  }

  /** True while the stream counts against the connection's limit. */
  get isCounted(): boolean {
    return !this.stream.isClosed || !this.#hasResponded;
  }

  read(): void {
    this.hasReadAll ||= this.stream.isInputOver && !this.stream.isClosed;
    const bytes = this.stream.read();
    checkBodyPart(this.id, this.readBytes, bytes);
    this.readBytes += bytes.length;
  }

  /** Reads all further input as it arrives. */
  readEagerly(): void {
    this.stream.onInput = () => this.read();
    this.read();
  }

  write(sizeBytes: number): void {
    if (this.isBlocked || this.hasEnded) return;
    if (!this.#hasResponded) this.stream.respond(200, [], false);
    this.#hasResponded = true;
    this.isBlocked = !this.stream.write(bodyPart(this.id, this.writtenBytes, sizeBytes));
    this.writtenBytes += sizeBytes;
  }

  end({ hasTrailers }: { readonly hasTrailers: boolean }): void {
    if (this.hasEnded) return;
    if (this.#hasResponded) this.stream.end(hasTrailers ? [["grpc-status", "0"]] : []);
    else this.stream.respond(200, [], true);
    this.hasEnded = this.#hasResponded = true;
  }
}
