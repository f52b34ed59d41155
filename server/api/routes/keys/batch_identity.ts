/**
 * The identities of the operations of a batch with an `Idempotency-Key`.
 *
 * They follow from the first key of the batch and from each operation's position. Both are taken from the body as it
 * was sent: what a node accepts changes with its settings, and a retry must not.
 *
 * @module
 */
import { ignoring, invariant, type Steps } from "../../../../storage/env/mod.ts";
import type { Exchange } from "../../../requests/exchange/exchange.ts";
import type { RequestIdentity } from "../../../node/mod.ts";
import { OversizedItemError } from "../../../formats/body_survey.ts";
import { RequestError } from "../../../formats/errors.ts";
import { readFields } from "../../../formats/fields.ts";
import { shortJsonMembers } from "../../../formats/json_survey.ts";
import { checkKey, keyFields, readKey } from "../../../formats/keys.ts";
import { keySizeBytesMax } from "../../../formats/limits.ts";
import { shortPackedMembers } from "../../../formats/message_pack_survey.ts";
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
  body: BatchBody,
): Steps<RequestIdentity | undefined> {
  if (exchange.header("idempotency-key") === null) return undefined;
  const scope = scopeOf(yield* namedKeyOf(body, 0));
  return yield* identityInSteps(
    exchange,
    () => ({ scope, content: [body.form], body: body.bytes }),
  );
}

/** Returns the identity that a batch would have if its first item named `key`. */
export function* withFirstKey(
  exchange: Exchange,
  { request, key }: { readonly request: RequestIdentity; readonly key: string },
): Steps<RequestIdentity> {
  const other = yield* identityInSteps(exchange, () => ({ scope: scopeOf(key), content: [] }));
  invariant(other !== undefined, "The batch has an idempotency key");
  return { ...request, id: other.id };
}

/** Returns the key, or the prefix of the queue, that an item names, even a refused one. Empty if it names none. */
export function* namedKeyOf({ form, bytes, items }: BatchBody, at: number): Steps<string> {
  let item = items[at];
  if (item instanceof OversizedItemError) {
    const membersOf = form === "json" ? shortJsonMembers : shortPackedMembers;
    item = yield* membersOf(bytes.subarray(item.start, item.end), memberSizeBytesMax);
  }
  return ignoring(RequestError, () => keyOf(Object(item))) ?? "";
}

function scopeOf(firstKey: string): string[] {
  return ["POST", "/v1/batch", firstKey];
}

/** @throws {RequestError} */
function keyOf({ op, queue, key, keyBase64 }: Readonly<Record<string, unknown>>): string {
  if (op === "enqueue") return checkKey(readName("key", queue).replace(/\/?$/, "/"));
  return key === undefined || key === null
    ? readName("keyBase64", keyBase64)
    : readName("key", key);
}

function readName(field: keyof typeof keyFields, given: unknown): string {
  return readKey(readFields(keyFields, { [field]: given ?? "" }), "");
}
