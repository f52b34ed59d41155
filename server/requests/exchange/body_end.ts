/**
 * Refuses a body that may be the beginning of a cancelled upload.
 *
 * A body without framing (`formats/unframed_body.ts`) is used only if its content shows that it is whole.
 *
 * @module
 */
import { type Clock, runSteps } from "../../../storage/env/mod.ts";
import { RequestError } from "../../formats/errors.ts";
import { isJsonType, isValidJsonInSteps } from "../../formats/json_validity.ts";

/** What a route acts on: any bytes, or an object in JSON or MessagePack. */
export type BodyKind = "bytes" | "message";

/** Returns undefined if no part of a body can make the route change anything that the whole would not. */
export function bodyKindOf(
  { body, traits }: { readonly body?: unknown; readonly traits: { readonly retry: string } },
): BodyKind | undefined {
  if (body === undefined || traits.retry === "always") return undefined;
  return body === "bytes" ? "bytes" : "message";
}

/** Checks that the content of a body without framing proves its end. @throws {RequestError} `length_required`. */
export async function checkBodyEnd(
  bytes: Uint8Array,
  { kind, contentType, clock }: {
    readonly kind: BodyKind;
    readonly contentType: string | null;
    readonly clock: Clock;
  },
): Promise<void> {
  const isWhole = kind === "message"
    // The parser refuses a part of a message, but a route may take none.
    ? bytes.length > 0
    : contentType !== null && isJsonType(contentType) && !endsWithDigit(bytes) &&
      await runSteps(isValidJsonInSteps(bytes), clock);
  if (isWhole) return;
  throw new RequestError(
    "length_required",
    "Cannot tell this body from a cancelled upload, so nothing was changed; " +
      "send Content-Length, or send the body in chunks over HTTP/1.1",
    { header: "Content-Length" },
  );
}

/** A number is the only JSON whose beginning can be another valid value. */
function endsWithDigit(bytes: Uint8Array): boolean {
  const last = bytes.at(-1) ?? 0;
  return last >= 0x30 && last <= 0x39;
}
