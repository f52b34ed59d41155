/**
 * Writes the body of a batch.
 *
 * A document goes as JSON if the server would store it unchanged. The server then only validates its bytes, which
 * takes about half as long as parsing and decoding base64.
 *
 * @module
 */
import { Buffer } from "node:buffer";
import { withoutRoleType } from "../../queues/formats/role_type.ts";
import { isStoredVerbatim } from "../../formats/batch_json.ts";
import type { Change } from "./changes.ts";

/** An operation of `POST /v1/batch`, in which `document` stands for the JSON of `value`. */
export interface BatchOperation {
  readonly op: string;
  readonly document?: Uint8Array;
}

/** The server may parse a larger document, for which it needs more memory than for base64. */
const documentSizeBytesMax = 16_384;

/** Returns the operation that applies a change at the least cost. */
export function batchOperationOf({ operation, document }: Change): BatchOperation {
  if (operation.op !== "set" || document === undefined) return operation;
  if (document.length > documentSizeBytesMax || !isStoredVerbatim(document)) return operation;
  const { op, key, keyBase64, ttl, lease } = operation;
  const sent = { op, key, keyBase64, ttl, lease, document };
  return sent;
}

export function batchBody(operations: readonly BatchOperation[]): Uint8Array<ArrayBuffer> {
  const parts: Uint8Array[] = [];
  let text = '{"operations":[';
  for (const [index, operation] of operations.entries()) {
    if (index > 0) text += ",";
    const { document } = operation;
    if (document === undefined) text += JSON.stringify(withoutRoleType(operation));
    else {
      const fields = JSON.stringify({ ...operation, document: undefined });
      parts.push(Buffer.from(`${text}${fields.slice(0, -1)},"value":`), document);
      text = "}";
    }
  }
  return Buffer.concat([...parts, Buffer.from(`${text}]}`)]);
}
