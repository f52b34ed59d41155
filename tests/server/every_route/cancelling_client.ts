/**
 * Sends requests on raw connections, and cancels each at a random point.
 *
 * @module
 */
import { Buffer } from "node:buffer";
import { setImmediate } from "node:timers/promises";
import type { Random } from "../../../storage/env/mod.ts";
import {
  DATA,
  encode,
  END_HEADERS,
  END_STREAM,
  type Frame,
  HEADERS,
  RawClient,
  RESET,
  SETTINGS,
} from "../raw_http2.ts";
import type { GeneratedRequest } from "./vocabulary.ts";

export const cancelPoints = ["in the request", "during the work", "in the response"] as const;
export const cancelMethods = ["HTTP/1.1 close", "HTTP/2 close", "HTTP/2 reset"] as const;

export interface Cancellation {
  readonly port: number;
  readonly point: typeof cancelPoints[number];
  readonly method: typeof cancelMethods[number];
  readonly random: Random;
}

const frameSizeBytesMax = 16_384;
const cancelCode = 8;

/** Returns the connection, which is still open after a reset. */
export async function sendAndCancel(
  request: GeneratedRequest,
  { port, point, method, random }: Cancellation,
): Promise<RawClient> {
  const isHttp2 = method !== "HTTP/1.1 close";
  const client = await (isHttp2 ? RawClient.http2(port) : RawClient.open(port));
  const length = request.body?.length ?? 0;
  const sentBytes = point === "in the request" ? random.below(Math.max(1, length)) : length;
  client.socket.write((isHttp2 ? http2Bytes : http1Bytes)(request, sentBytes));
  if (point === "in the response") {
    // The client grants no flow-control credit, so a large HTTP/2 response cannot be complete.
    await client.until(() =>
      client.socket.destroyed ||
      (isHttp2
        ? client.frames.some(({ type }) => type === HEADERS || type === RESET)
        : client.received.length > 0)
    );
    if (!isHttp2) client.socket.pause();
  }
  // The node runs on this event loop.
  for (let left = random.below(2 ** random.below(7)); left > 0; left--) await setImmediate();
  if (method !== "HTTP/2 reset") client.socket.destroy();
  else client.send({ type: RESET, stream: 1, payload: Buffer.of(0, 0, 0, cancelCode) });
  return client;
}

function http1Bytes(request: GeneratedRequest, sentBytes: number): Buffer {
  const { method, target, headers, body = Buffer.of() } = request;
  const lines = Object.entries({ host: "127.0.0.1", "content-length": body.length, ...headers })
    .map(([name, value]) => `${name}: ${value}\r\n`);
  const head = `${method} ${target} HTTP/1.1\r\n${lines.join("")}\r\n`;
  return Buffer.concat([Buffer.from(head), body.subarray(0, sentBytes)]);
}

function http2Bytes(request: GeneratedRequest, sentBytes: number): Buffer {
  const { method, target, headers, body } = request;
  const head = { ":method": method, ":scheme": "http", ":authority": "127.0.0.1", ":path": target };
  const fields = Object.entries({ ...head, ...headers })
    .flatMap(([name, value]) => [0, ...hpackString(name.toLowerCase()), ...hpackString(value)]);
  const flags = END_HEADERS | (body === undefined ? END_STREAM : 0);
  const frames: Frame[] = [{ type: HEADERS, flags, stream: 1, payload: Buffer.from(fields) }];
  for (let start = 0; start < sentBytes; start += frameSizeBytesMax) {
    const payload = body?.subarray(start, Math.min(sentBytes, start + frameSizeBytesMax));
    frames.push({ type: DATA, stream: 1, payload });
  }
  if (sentBytes === body?.length) frames.push({ type: DATA, flags: END_STREAM, stream: 1 });
  // The acknowledgement of the server's settings puts its larger window into effect.
  return encode({ type: SETTINGS, flags: 1 }, ...frames);
}

/** Encodes ASCII text of up to 16 KiB. */
function hpackString(text: string): number[] {
  const rest = text.length - 127;
  return [...rest < 0 ? [text.length] : [127, 128 | rest & 127, rest >> 7], ...Buffer.from(text)];
}
