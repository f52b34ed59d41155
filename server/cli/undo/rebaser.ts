/**
 * Summarizes values for the replay of a key, and computes the values that keep the merged writes of other tokens or sites.
 *
 * @module
 */
import { createHash } from "node:crypto";
import { type Content, withEdit, withIncrement, withLostFields } from "../../node/lifecycle.ts";
import type { Rebaser, ValueSummary } from "./key_replay.ts";

type EncodedContent = NonNullable<ValueSummary["content"]>;

/** Returns a text that is equal for equal bytes and content types. */
export function digestOf({ contentType, valueBase64 }: EncodedContent): string {
  return createHash("sha256").update(`${contentType}\n${valueBase64}`).digest("base64");
}

/** @param read Returns the content of a version of the key. */
export function rebaserOf(read: (version: number) => EncodedContent): Rebaser {
  const contentOf = ({ content, version }: ValueSummary): Content => {
    const { valueBase64, contentType } = content ?? read(version);
    return { bytes: Uint8Array.fromBase64(valueBase64), contentType };
  };
  const summaryOf = (like: ValueSummary, result: Content | undefined): ValueSummary | undefined => {
    if (result === undefined) return undefined;
    const content = { valueBase64: result.bytes.toBase64(), contentType: result.contentType };
    return { ...like, digest: digestOf(content), content };
  };
  return {
    add: (value, increment, current) =>
      summaryOf(value ?? current, withIncrement(value && contentOf(value), increment)),
    edit: (value, { from, to, mayOverlap }) =>
      summaryOf(
        value,
        withEdit(contentOf(value), { from: contentOf(from), to: contentOf(to), mayOverlap }),
      ),
    take: (value, { fields, winner }) =>
      summaryOf(
        value,
        withLostFields(contentOf(value), {
          fields: contentOf(fields),
          winner: winner && contentOf(winner),
        }),
      ),
  };
}
