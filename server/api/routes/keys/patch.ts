/**
 * `PATCH /v1/kv/{key}` (RFC 5789): changes part of a JSON document.
 *
 * @module
 */
import { runSteps } from "../../../../storage/env/mod.ts";
import type { Exchange } from "../../../requests/exchange/exchange.ts";
import { keyWriteProblems, workerRoute } from "../../../requests/exchange/route.ts";
import { traits } from "../../../requests/exchange/route_traits.ts";
import { commandOfOperation, type Patch } from "../../../node/mod.ts";
import { flag, ttl, unreadable } from "../../../formats/fields.ts";
import { acceptPatch, eitherPatchType, mergeType, patchType } from "../../../formats/forms.ts";
import { written } from "../../../formats/schemas.ts";
import { identityOf, runCommand } from "./commands.ts";
import { checkJobEdits } from "../queues/queue_links.ts";
import { checkedPatch } from "./mutations.ts";
import {
  answerStored,
  answerWritten,
  dateCondition,
  keyOfPath,
  keyPathPrefix,
  readCondition,
} from "./key.ts";
import { reserveValues } from "../../../requests/exchange/measured_reads.ts";
import { answerKeyProblem } from "./remedies.ts";

const jsonType = "application/json";
const representation = /(?:^|,)\s*return\s*=\s*("?)representation\1\s*(?:[;,]|$)/i;

const mergeSchema = { type: "object", additionalProperties: true };
const jsonPatchSchema = {
  type: "array",
  items: {
    type: "object",
    properties: {
      op: { type: "string", enum: ["add", "remove", "replace", "move", "copy", "test"] },
      path: { type: "string" },
      from: { type: "string" },
      value: {},
    },
    required: ["op", "path"],
  },
};
const eitherSchema = { title: "Patch", anyOf: [mergeSchema, jsonPatchSchema] };

/** Route of patches. */
export const patchRoutes = [workerRoute({
  method: "PATCH",
  path: "/v1/kv/{key}",
  operation: "patchKey",
  traits: { ...traits.dataWrite, hasKeyInPath: true, latencySeries: ["write"] },
  workload: "write",
  access: "token",
  tag: "Keys",
  summary: "Change part of a JSON document",
  parameters: {
    upsert: "Create the document if the key does not exist; for a merge patch only",
    ttl: "New time to live; by default, the key keeps its expiry",
  },
  query: { upsert: flag, ttl },
  responseHeaders: ["ETag", "Preference-Applied"],
  headers: ["If-Match", "Idempotency-Key", "Prefer"],
  body: "bytes",
  bodyTypes: {
    [jsonType]: eitherSchema,
    [eitherPatchType]: eitherSchema,
    [mergeType]: mergeSchema,
    [patchType]: jsonPatchSchema,
  },
  answer: {
    anyOf: [written, { description: "The new document, with Prefer: return=representation" }],
  },
  problems: [
    ...keyWriteProblems,
    "key_not_found",
    "not_unique",
    "patch_failed",
    "patch_too_complex",
  ],
  answerProblem: answerKeyProblem,
  async handle(exchange, { upsert: isUpsert = false, ttl: ttlMicros }) {
    const { clock, config: { valueSizeBytesMax: sizeBytesMax } } = exchange.context;
    const key = keyOfPath(exchange, keyPathPrefix, "write");
    const declared = opOf(exchange, isUpsert);
    if (declared === undefined) return answerUnsupported(exchange);
    const given = readCondition(exchange);
    if (given?.kind === "absent") {
      throw unreadable(
        { header: "If-None-Match" },
        "to create a key only if it is absent, use PUT",
      );
    }
    const isReturned = representation.test(exchange.header("prefer") ?? "");
    const body = await exchange.resources.readBody({ sizeBytesMax, code: "value_too_large" });
    const op = opOf(exchange, isUpsert, body) ?? declared;
    const patch = await runSteps(
      checkedPatch({ op, key, patch: body, isReturned, ttlMicros }),
      clock,
    );
    // The stored result has the document only if the first attempt asked for it.
    const request = identityOf(exchange, () => ({
      scope: ["PATCH", keyPathPrefix, key],
      content: [
        op,
        exchange.header("if-match") ?? "",
        String(isReturned),
        ...ttlMicros === undefined ? [] : [String(ttlMicros)],
      ],
      body,
    }));
    if (isReturned) await reserveValues(exchange, { returned: [key], addedBytes: body.length });
    const edits = checkJobEdits(exchange, [patch]);
    if (edits !== undefined) await edits;
    const dated = given === undefined ? await dateCondition(exchange, key) : undefined;
    const command = commandOfOperation({ ...patch, condition: given ?? dated });
    const { version, reads: [value] } = await runCommand(exchange, command, { key, request });
    if (value === undefined) return answerWritten(exchange, version);
    const response = answerStored(exchange, { ...value, version });
    response.headers.append("preference-applied", "return=representation");
    return response;
  },
})];

function opOf(exchange: Exchange, isUpsert: boolean, body?: Uint8Array): Patch["op"] | undefined {
  let type = (exchange.header("content-type") ?? "").split(";", 1)[0].trim().toLowerCase();
  if (type === eitherPatchType || type === jsonType) {
    // Skips white space and a byte order mark.
    const first = body?.find((byte) => byte > 0x20 && byte < 0x80);
    type = first === "[".charCodeAt(0) ? patchType : mergeType;
  }
  if (type === mergeType) return isUpsert ? "merge_upsert" : "merge";
  if (type === patchType && isUpsert) {
    throw unreadable({ parameter: "upsert" }, `it needs a merge patch (${mergeType})`);
  }
  return type === patchType ? "patch" : undefined;
}

function answerUnsupported(exchange: Exchange): Response {
  const response = exchange.problem(
    "unsupported_media_type",
    `Cannot read the patch: its Content-Type must be ${jsonType}, ${mergeType} or ${patchType}`,
    { header: "Content-Type" },
  );
  response.headers.append("accept-patch", acceptPatch);
  return response;
}
