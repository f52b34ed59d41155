/**
 * Parses the headers that all routes accept, and bodies in JSON or MessagePack.
 *
 * @module
 */
import { type Database, isAbandoned } from "../../node/mod.ts";
import { RequestError } from "../../formats/errors.ts";
import { duration, type Field, ruleBroken, textField } from "../../formats/fields.ts";
import { formOfBody } from "../../formats/forms.ts";
import { decodeBody } from "../../formats/json_steps.ts";
import { timeoutMsMax } from "../../formats/limits.ts";
import { unpackMessage } from "../../formats/message_pack.ts";
import { whyForeign } from "../../formats/sessions.ts";
import { parseVersionstamp } from "../../formats/times.ts";

/** A body in JSON or MessagePack. */
export interface Message {
  readonly form: "json" | "msgpack";
  readonly bytes: Uint8Array;
  /** The value that the bytes state. */
  readonly value: unknown;
}

const sessionHeader = textField("the Ankylo-Session of an earlier response", parseVersionstamp);
const timeoutHeader = duration(1, timeoutMsMax);

/** Returns the version of `Ankylo-Session`. @throws {RequestError} `invalid_request`, `version_abandoned`. */
export function parseSession(
  text: string,
  { abandoned, site }: Pick<Database, "abandoned" | "site">,
): number {
  const version = readHeader("Ankylo-Session", sessionHeader, text);
  const error = site && foreignSessionError(text, version, site);
  if (error !== undefined) throw error;
  if (isAbandoned(abandoned, version)) throw sessionAbandoned();
  return version;
}

/** Returns the error for a session that a linked site cannot have returned. */
export function foreignSessionError(
  text: string,
  version: number,
  site: NonNullable<Database["site"]>,
): RequestError | undefined {
  const reason = whyForeign(text, version, site);
  if (reason === undefined) return undefined;
  const message = `${reason}, or start a new session with 20 zeros`;
  return new RequestError("version_abandoned", message, { header: "Ankylo-Session" });
}

/** Returns the error for a session whose version a restore has discarded. */
export function sessionAbandoned(): RequestError {
  const message = "The session is no longer valid: a restore has undone writes that it observed; " +
    "start a new one with 20 zeros";
  return new RequestError("version_abandoned", message, { header: "Ankylo-Session" });
}

/** Returns the milliseconds of `Ankylo-Timeout`. @throws {RequestError} `invalid_request`. */
export function parseTimeout(text: string): number {
  return readHeader("Ankylo-Timeout", timeoutHeader, text);
}

/** Parses a body. @throws {RequestError} `invalid_request`, `unsupported_media_type`. */
export function parseMessage(
  bytes: Uint8Array,
  contentType: string | null,
  parseJson: (text: string) => unknown,
): Message {
  const form = formOfBody(contentType);
  if (form !== "json") return { form, bytes, value: unpackMessage(bytes) };
  const text = decodeBody(bytes);
  try {
    return { form, bytes, value: parseJson(text) };
  } catch (error) {
    const reason = error instanceof Error ? error.message : String(error);
    throw new RequestError("invalid_request", `Cannot read the body as JSON: ${reason}`);
  }
}

function readHeader<Value>(name: string, field: Field<Value>, text: string): Value {
  const value = field.parse(text);
  if (value === undefined) throw ruleBroken({ header: name }, field);
  return value;
}
