/**
 * A gRPC connection to an etcd port on loopback, and a minimal reader of Protocol Buffers.
 *
 * @module
 */
import { ok } from "node:assert/strict";
import { Buffer } from "node:buffer";
import { grpcFrame } from "./grpc_messages.ts";

/** The size of the flag and the length before each message. */
export const grpcPrefixSizeBytes = 5;

/** One HTTP/2 connection. `fetch` hides trailers, so an error shows as a missing message. */
export class GrpcConnection implements Disposable {
  readonly #url: string;
  readonly #client: Deno.HttpClient;
  readonly #closed = new AbortController();

  /** @param ca The server's CA, if it uses TLS. */
  constructor(port: number, ca?: string) {
    this.#url = `${ca ? "https" : "http"}://127.0.0.1:${port}`;
    this.#client = Deno.createHttpClient({ http1: false, http2: true, caCerts: ca ? [ca] : [] });
  }

  /** Makes a unary call, such as `KV/Put` or `v3lockpb.Lock/Lock`. @throws if it fails. */
  async call(method: string, request: Uint8Array): Promise<Uint8Array> {
    const response = await this.#post(method, Uint8Array.from(grpcFrame(request)));
    const body = await response.bytes();
    ok(body.length > 0, `${method} ended without a message`);
    return body.subarray(grpcPrefixSizeBytes);
  }

  /** Sends requests on a stream that stays open, and reads its messages. It ends only by throwing. */
  async stream(
    method: string,
    requests: readonly Uint8Array[],
    onMessage: (message: Uint8Array) => void,
  ): Promise<never> {
    const body = new ReadableStream<Uint8Array>({
      start: (controller) => controller.enqueue(Buffer.concat(requests.map(grpcFrame))),
    });
    let pending: Uint8Array[] = [];
    let missingBytes = 0;
    for await (const bytes of (await this.#post(method, body)).body ?? []) {
      pending.push(bytes);
      missingBytes -= bytes.length;
      if (missingBytes > 0) continue;
      const rest = Buffer.concat(pending);
      let start = 0;
      while (start + grpcPrefixSizeBytes <= rest.length) {
        const end = start + grpcPrefixSizeBytes + rest.readUInt32BE(start + 1);
        missingBytes = end - rest.length;
        if (missingBytes > 0) break;
        onMessage(
          new Uint8Array(rest.buffer, rest.byteOffset + start, end - start).subarray(
            grpcPrefixSizeBytes,
          ),
        );
        start = end;
      }
      pending = [rest.subarray(start)];
    }
    throw new Error(`The server ended the stream of ${method}`);
  }

  [Symbol.dispose](): void {
    this.#closed.abort();
    this.#client.close();
  }

  async #post(method: string, body: BodyInit): Promise<Response> {
    const path = method.includes(".") ? method : `etcdserverpb.${method}`;
    const response = await fetch(`${this.#url}/${path}`, {
      method: "POST",
      headers: { "content-type": "application/grpc", te: "trailers" },
      body,
      client: this.#client,
      signal: this.#closed.signal,
    });
    const { status, headers } = response;
    const code = headers.get("grpc-status") ?? "0";
    ok(
      response.ok && code === "0",
      `${method} failed with HTTP ${status}, gRPC ${code}: ${headers.get("grpc-message")}`,
    );
    return response;
  }
}

/** Returns the values of a field, in a message of varints and bytes. Varints beyond 2^53 are inexact. */
function fieldValues(message: Uint8Array, field: number): (number | Uint8Array)[] {
  const values: (number | Uint8Array)[] = [];
  let offset = 0;
  const readVarint = (): number => {
    let value = 0;
    for (let scale = 1;; scale *= 128) {
      const byte = message[offset++];
      value += (byte & 127) * scale;
      if ((byte & 128) === 0) return value;
    }
  };
  while (offset < message.length) {
    const tag = readVarint();
    const value = readVarint();
    const isBytes = (tag & 7) === 2;
    if (tag >> 3 === field) values.push(isBytes ? message.subarray(offset, offset + value) : value);
    if (isBytes) offset += value;
  }
  return values;
}

/** Returns an integer field, which is omitted if it is 0. */
export function integerField(message: Uint8Array, field: number): number {
  return Number(fieldValues(message, field)[0] ?? 0);
}

/** Returns the values of a field of bytes or messages. */
export function bytesFields(message: Uint8Array, field: number): Uint8Array[] {
  return fieldValues(message, field) as Uint8Array[];
}
