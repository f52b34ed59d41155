/**
 * Predicts which values the cluster refuses because they hide a JSON object from an index.
 *
 * @module
 */
import { Buffer } from "node:buffer";
import { bytesOfText } from "../../node/values.ts";
import type { ServerCalls } from "../support/server_calls.ts";
import type { Change } from "./changes.ts";
import type { ClusterRules } from "./cluster_rules.ts";
import type { ImportOperation } from "./import_line.ts";
import type { OperationResult } from "./sender.ts";

/** A change that sets a value. */
export type SetChange = Change & { readonly operation: ImportOperation };

export const indexedTextReason =
  "json_as_text: the value is a JSON object inside text, bytes or a string, which the index on its " +
  "prefix cannot read; import the object itself as application/json, or use another prefix";

/** The start of the base64 of a JSON object or array. */
const documentStart = /^(?:e[w-z\d+/]|W[w-z\d+/])/;

/** Returns the changes that would be refused. */
export async function indexedTextAmong(
  changes: readonly SetChange[],
  { indexes, client }: Pick<ClusterRules, "indexes"> & { readonly client: ServerCalls },
): Promise<SetChange[]> {
  const suspects = changes.filter(({ id, operation: { contentType, valueBase64 } }) =>
    indexes.some((index) => index.covers(id)) &&
    !(contentType === "application/json" && documentStart.test(valueBase64))
  );
  if (suspects.length === 0) return [];
  const { holdsTextObject, isWholeValue, parseIndexFields } = await import("../../node/mod.ts");
  const reading = indexes.filter(({ fields }) =>
    parseIndexFields(bytesOfText(fields)).some(({ field }) =>
      typeof field !== "number" && !isWholeValue(field)
    )
  );
  const found = suspects.filter(({ id, operation: { contentType, valueBase64 } }) =>
    reading.some((index) => index.covers(id)) &&
    holdsTextObject(id, { contentType, bytes: Buffer.from(valueBase64, "base64") })
  );
  // A value from before the index may be written again.
  const { isStoredValue } = await import("./stored_value.ts");
  const stored = await client.getMany<OperationResult>(found.map(({ id }) => id));
  return found.filter(({ operation }, at) =>
    stored[at]?.contentType !== operation.contentType || !isStoredValue(operation, stored[at])
  );
}
