/**
 * Compares the value of a record with the one that the cluster has.
 *
 * @module
 */
import { Buffer } from "node:buffer";
import { withoutRoleType } from "../../queues/formats/role_type.ts";
import { contentJson } from "../../formats/entries.ts";
import { parseExactJson } from "../../formats/exact_json.ts";
import type { ImportOperation } from "./import_line.ts";
import type { OperationResult } from "./sender.ts";

/** Tells whether the result of a get has the value that an operation writes. */
export function isStoredValue(operation: ImportOperation, found: OperationResult): boolean {
  const { contentType } = withoutRoleType(operation);
  const bytes = Buffer.from(operation.valueBase64, "base64");
  // A batch embeds text and JSON in its response, so the expected value is rendered the same way.
  return found.valueBase64 !== undefined
    ? found.valueBase64 === bytes.toBase64()
    : JSON.stringify(found.value) === JSON.stringify(
      (parseExactJson(
        `{${contentJson({ bytes, contentType, version: 0, expiresAt: undefined })}}`,
      ) as OperationResult)
        .value,
    );
}
