/**
 * The errors of writes that would bypass an index or change a value silently. Each says how to express the intent.
 *
 * @module
 */
import { RequestError } from "./errors.ts";
import { keyDetails, keyShown } from "./keys.ts";

const explanations = {
  json_as_text:
    "the value is a JSON object inside text, bytes or a string, which the index on its prefix cannot read; " +
    "send the object itself as application/json (ankylo put -t json), or store opaque text under another prefix",
  append_breaks_json:
    "append adds bytes, and the value would not be valid JSON; to extend an array, use a JSON Patch: " +
    '[{"op":"add","path":"/-","value":...}]. Store lines of JSON as application/x-ndjson',
  append_to_deno_value:
    "append adds bytes, which would corrupt a value of Deno KV; set the whole value",
  linked_field_add:
    "the key is linked, and concurrent additions to a field in several clusters would not be summed; " +
    "give the prefix a home, or keep the counter in a key of its own",
  linked_version_compare:
    "the key is linked, and a write from another cluster resets its version; compare mod_revision, " +
    "or give the prefix a home",
  drops_expiry: "that version had a TTL; give keepTtl: true to keep its expiry, a new ttl, " +
    "or keepTtl: false to make the key permanent",
  version_expired:
    "that version has expired; give a ttl, or keepTtl: false to make the key permanent",
  detaches_lease:
    "a revert would detach the key from its lease, or from that of the old version; give keepLease: false " +
    "to detach it, or keepLease: true to attach it to the old version's lease if that had one",
} as const;

/** The `reason` of such an error. */
export type ValueRefusal = keyof typeof explanations;

/** Returns whether the reason of a refusal is one of these. */
export function isValueRefusal(reason: string): reason is ValueRefusal {
  return Object.hasOwn(explanations, reason);
}

/** Returns the error for a write of a key. */
export function valueRefusal(reason: ValueRefusal, key: string): RequestError {
  const message = `Cannot write ${keyShown(key)}: ${explanations[reason]}`;
  return new RequestError("refused", message, { reason, ...keyDetails(key) });
}
