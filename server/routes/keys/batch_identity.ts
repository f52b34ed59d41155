/**
 * The identities of the operations of a batch with an `Idempotency-Key`.
 *
 * They follow from the first key of the batch and from each operation's position. Both are taken from the body as it
 * was sent: what a node accepts changes with its settings and the caller's permissions, and a retry must not.
 *
 * @module
 */
import { ignoring, type Steps } from "../../../storage/env/mod.ts";
import type { Exchange } from "../../middleware/exchange.ts";
import type { RequestIdentity } from "../../node/mod.ts";
import { OversizedItemError } from "../../wire/body_survey.ts";
import { RequestError } from "../../wire/errors.ts";
import { readFields } from "../../wire/fields.ts";
import { shortJsonMembers } from "../../wire/json_survey.ts";
import { checkKey, keyFields, readKey } from "../../wire/keys.ts";
import { keySizeBytesMax } from "../../wire/limits.ts";
import { shortPackedMembers } from "../../wire/message_pack_survey.ts";
import { identityInSteps } from "./commands.ts";

/** The body of a batch. */
export interface BatchBody {
  readonly form: string;
  readonly bytes: Uint8Array;
  /** The operations as they were sent. */
  readonly items: readonly unknown[];
}

/** Fits the longest key, in base64 and with every character escaped. */
const memberSizeBytesMax = 16 * keySizeBytesMax;

/** Returns the identity of a batch; undefined without an `Idempotency-Key`. */
export function* identityOfBatch(
  exchange: Exchange,
  { form, bytes, items: [first] }: BatchBody,
): Steps<RequestIdentity | undefined> {
  if (exchange.header("idempotency-key") === null) return undefined;
  if (first instanceof OversizedItemError) {
    const membersOf = form === "json" ? shortJsonMembers : shortPackedMembers;
    first = yield* membersOf(bytes.subarray(first.start, first.end), memberSizeBytesMax);
  }
  const scope = ["POST", "/v1/batch", ignoring(RequestError, () => keyOf(Object(first))) ?? ""];
  return yield* identityInSteps(exchange, () => ({ scope, content: [form], body: bytes }));
}

/** Returns the key, or the prefix of the queue, that an operation names. @throws {RequestError} */
function keyOf({ op, queue, key, keyBase64 }: Readonly<Record<string, unknown>>): string {
  if (op === "enqueue") return checkKey(readName("key", queue).replace(/\/?$/, "/"));
  return key === undefined ? readName("keyBase64", keyBase64) : readName("key", key);
}

function readName(field: keyof typeof keyFields, given: unknown): string {
  return readKey(readFields(keyFields, { [field]: given ?? "" }), "");
}
