/**
 * gRPC calls over `fetch`, which sees the status of a refusal but no trailers.
 *
 * @module
 */
import { ok } from "node:assert/strict";
import { Buffer } from "node:buffer";
import { framed, frameHeadSizeBytes, frameSizeOf } from "../../../../server/api/etcd/call.ts";
import {
  decodeMessage,
  encodeMessage,
  type MessageName,
} from "../../../../server/api/etcd/messages.ts";
import type { Json } from "../../../conformance/caller.ts";

export { latin1Bytes as bytesOf } from "../../../../storage/env/mod.ts";

/** The start of a response. */
export interface GrpcResponse {
  /** 0 unless the call was refused. */
  readonly code: number;
  /** Returns the first message, and ends the call. */
  first(name: MessageName): Promise<Json>;
}

/** One connection. */
export class GrpcClient {
  readonly #client = Deno.createHttpClient({ http1: false, http2: true });
  readonly #url: string;
  readonly #token: string;

  constructor(url: string, token = "") {
    this.#url = url;
    this.#token = token;
  }

  /** Sends one message. */
  async send(
    method: string,
    [name, fields]: readonly [MessageName, object],
    { signal, headers }: { signal?: AbortSignal; headers?: Record<string, string> } = {},
  ): Promise<GrpcResponse> {
    const response = await fetch(`${this.#url}/${method}`, {
      method: "POST",
      body: framed([encodeMessage(name, fields)]),
      headers: { "content-type": "application/grpc", token: this.#token, ...headers },
      client: this.#client,
      signal,
    });
    const code = Number(response.headers.get("grpc-status"));
    if (code !== 0) await response.body?.cancel();
    return { code, first: (name) => firstMessage(response, name) };
  }

  [Symbol.dispose](): void {
    this.#client.close();
  }
}

async function firstMessage({ body, headers }: Response, name: MessageName): Promise<Json> {
  let bytes = Buffer.alloc(0);
  for await (const chunk of body ?? []) {
    bytes = Buffer.concat([bytes, chunk]);
    const end = frameSizeOf(bytes) ?? Infinity;
    if (end <= bytes.length) {
      return decodeMessage(name, bytes.subarray(frameHeadSizeBytes, end), false);
    }
  }
  ok(false, `The call has no message: ${headers.get("grpc-message")}`);
}
