/**
 * Reads the body of a call of KV Connect, and refuses what breaks a limit.
 *
 * Deno shows the text of a refusal to the program. Where Deno's own database has the same limit, it is the same text.
 *
 * @module
 */
import { MalformedBytesError } from "../../storage/env/mod.ts";
import { RequestError } from "../wire/errors.ts";
import type { Exchange } from "../middleware/exchange.ts";

/** Refuses a call. @throws {RequestError} */
export function refuse(message: string): never {
  throw new RequestError("invalid_request", message);
}

/** Reads the message in a body. @throws {RequestError} */
export async function readMessage<Message>(
  exchange: Exchange,
  read: (bytes: Uint8Array) => Message,
  sizeBytesMax: number,
): Promise<Message> {
  const bytes = await exchange.resources.readBody({ sizeBytesMax, code: "request_too_large" });
  try {
    return read(bytes);
  } catch (error) {
    if (!(error instanceof MalformedBytesError)) throw error;
    return refuse(`Cannot read the body as protobuf: ${error.message}`);
  }
}
