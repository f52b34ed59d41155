/**
 * Reads the body of a call of KV Connect, and refuses what breaks a limit.
 *
 * Deno shows the text of a refusal to the program. Where Deno's own database has the same limit, it is the same text.
 *
 * @module
 */
import { MalformedBytesError } from "../../../storage/env/mod.ts";
import { RequestError } from "../../formats/errors.ts";
import type { Exchange } from "../../requests/exchange/exchange.ts";
import type * as CodecModule from "./codec.ts";

/** The functions that decode requests and encode responses. */
export type Codec = typeof CodecModule;

let loading: Promise<Codec> | undefined;

/** Refuses a call. @throws {RequestError} */
export function refuse(message: string): never {
  throw new RequestError("invalid_request", message);
}

/** Returns the codec. A thread loads it, and the protobuf library, for its first call. */
export function loadCodec(): Promise<Codec> {
  return loading ??= import("./codec.ts");
}

/** Reads the message in a body. Returns it with the codec for the response. @throws {RequestError} */
export async function readMessage<Message>(
  exchange: Exchange,
  read: (bytes: Uint8Array, codec: Codec) => Message,
  sizeBytesMax: number,
): Promise<{ readonly message: Message; readonly codec: Codec }> {
  const bytes = await exchange.resources.readBody({ sizeBytesMax, code: "request_too_large" });
  const codec = await loadCodec();
  try {
    return { message: read(bytes, codec), codec };
  } catch (error) {
    if (!(error instanceof MalformedBytesError)) throw error;
    return refuse(`Cannot read the body as protobuf: ${error.message}`);
  }
}
