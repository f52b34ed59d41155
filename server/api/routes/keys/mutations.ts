/**
 * Parses the mutations of a transaction and the operations of a batch.
 *
 * They have the same fields, except that only a batch has `get`, `ifMatch` and `ifNoneMatch`, and only a transaction
 * has `append`. `queue_enqueue.ts` parses `enqueue` and `ack`.
 *
 * @module
 */
import { finishSteps, ignoring, type Steps } from "../../../../storage/env/mod.ts";
import {
  type BatchOperation,
  compacted,
  type Condition,
  type FieldArithmetic,
  Mark,
  mayAttach,
  type Mutation,
  parseField,
  parseJsonPatch,
  type Patch,
  patchDepthMax,
  PatchError,
  payloadSizeOf,
  QuerySyntaxError,
  scanPatch,
} from "../../../node/mod.ts";
import { readValue, valueFields } from "../../../formats/entries.ts";
import {
  boolean,
  type Field,
  omittedIfNull,
  readFields,
  refuseFields,
  required,
  textField,
  ttl,
  unreadable,
  type ValuesOf,
  word,
} from "../../../formats/fields.ts";
import { keyFields, readKey } from "../../../formats/keys.ts";
import { lease } from "../../../formats/leases.ts";
import { numberText } from "../../../formats/numbers.ts";
import { patchProblem } from "../../../formats/patch_problems.ts";
import { parseConditionVersion } from "../../../formats/times.ts";
import { type Ack, type Cancel, type Enqueue, isEnqueue } from "../queues/queue_enqueue.ts";

const fieldLengthMax = 512;

/** The last field that was read. Most requests name the same one. */
let known: { readonly text: string; readonly path: readonly string[] } | undefined;

const field: Field<readonly string[]> = textField(
  `a field such as stock or price.net, of at most ${fieldLengthMax} characters and ${patchDepthMax} names; ` +
    "quote names with special characters",
  (text) => {
    if (text === known?.text) return known.path;
    return ignoring(QuerySyntaxError, () => {
      const path = text.length <= fieldLengthMax ? parseField(text) : 0;
      if (typeof path === "number" || path.length > patchDepthMax) return undefined;
      known = { text, path: path.map(String) };
      return known.path;
    });
  },
);

const sharedFields = omittedIfNull({
  ...keyFields,
  ...valueFields,
  field,
  keepTtl: boolean,
  upsert: boolean,
  ttl,
  window: ttl,
  lease,
});

/** The fields of a mutation in a transaction. */
export const mutationFields = {
  op: opField(
    ["set", "delete", "add", "min", "max", "append", "touch", "merge", "patch"],
    ["enqueue", "ack", "cancel"],
  ),
  ...sharedFields,
};

/** The fields of an operation in a batch. */
export const operationFields = {
  op: opField(
    ["get", "set", "delete", "add", "min", "max", "touch", "merge", "patch"],
    ["enqueue"],
  ),
  ...sharedFields,
  ifMatch: textField<Condition>("* or a versionstamp", (given) => {
    if (given === "*") return { kind: "exists" };
    const version = parseConditionVersion(given);
    return version === undefined ? undefined : { kind: "version", versions: [version] };
  }),
  ifNoneMatch: word("*"),
};

type MutationFields = ValuesOf<typeof mutationFields>;
type OperationFields = ValuesOf<typeof operationFields>;
type AnyFields = Omit<OperationFields, "op"> & {
  readonly op: MutationFields["op"] | OperationFields["op"];
};
type Arithmetic = Extract<Mutation, { readonly op: "add" | "min" | "max" }>;

/** The key of an operation, and its path in the body. */
interface Target {
  readonly key: string;
  readonly where: string;
}

const fieldOps = { add: "field_add", min: "field_min", max: "field_max" } as const;
const conditionNames = ["ifMatch", "ifNoneMatch"];
const namesOfValue = ["value", "valueBase64", "contentType"];
const namesRefusedByDelete = [...namesOfValue, "ttl", "window", "ifNoneMatch"];
const namesRefusedByGet = [...namesRefusedByDelete, "ifMatch"];
const namesRefusedByTouch = [...conditionNames, ...namesOfValue, "window"];
const namesRefusedByArithmetic = [...conditionNames, "valueBase64", "contentType"];

/** Parses a mutation of a transaction. @throws {RequestError} for the first invalid field, by its path. */
export function readMutation(given: unknown, where: string, sizeBytesMax: number): Mutation {
  return parse(readFields(mutationFields, given, where), where, sizeBytesMax);
}

/** Parses an operation of a batch. @throws {RequestError} for the first invalid field, by its path. */
export function readOperation(given: unknown, where: string, sizeBytesMax: number): BatchOperation {
  return parse(readFields(operationFields, given, where), where, sizeBytesMax);
}

/** Returns the bytes of payload that parsing an operation has produced. */
export function parsedSizeOf(
  operation: Mutation | BatchOperation | Cancel | Enqueue | Ack,
): number {
  return isEnqueue(operation) ? operation.value.bytes.length : payloadSizeOf(operation);
}

/**
 * Returns a patch without white space, so that it adds none to the document.
 *
 * @param field Its place in the body, unless it is the body.
 * @throws {RequestError} if no document could take it.
 */
export function* checkedPatch(given: Patch, field?: string): Steps<Patch> {
  try {
    const json = scanPatch(given);
    if (given.op === "patch") yield* parseJsonPatch(json);
    if (given.op !== "patch" && json.bytes[json.start] !== Mark.objectStart) {
      throw new PatchError(
        "malformed",
        "a merge patch must be a JSON object that is not encoded twice; to replace the value, set it, and to change an array, use a JSON Patch",
      );
    }
    return { ...given, patch: compacted(json) };
  } catch (error) {
    if (!(error instanceof PatchError)) throw error;
    const { reason, message, operation } = error;
    throw patchProblem({ key: given.key, reason, message, operation }, field ? { field } : {});
  }
}

function parse(fields: MutationFields, where: string, sizeBytesMax: number): Mutation;
function parse(fields: OperationFields, where: string, sizeBytesMax: number): BatchOperation;
function parse(fields: AnyFields, where: string, sizeBytesMax: number): Mutation | BatchOperation {
  const { op, ttl: ttlMicros, ifMatch, ifNoneMatch, lease } = fields;
  const key = readKey(fields, where);
  if (!(op in fieldOps)) refuseFields(fields, where, ["field"]);
  if (op !== "set") refuseFields(fields, where, ["keepTtl"]);
  if (op !== "merge") refuseFields(fields, where, ["upsert"]);
  if (fields.keepTtl && ttlMicros !== undefined) {
    throw unreadable({ field: `${where}.keepTtl` }, "it cannot be combined with ttl");
  }
  if (op === "get" || !mayAttach({ op })) refuseFields(fields, where, ["lease"]);
  switch (op) {
    case "get":
      refuseFields(fields, where, namesRefusedByGet);
      return { op, key };
    case "delete":
      refuseFields(fields, where, namesRefusedByDelete);
      return withCondition({ op, key }, ifMatch);
    case "set":
    case "append": {
      refuseFields(fields, where, ["window"]);
      if (ifMatch !== undefined && ifNoneMatch !== undefined) {
        throw unreadable({ field: `${where}.ifNoneMatch` }, "it cannot be combined with ifMatch");
      }
      const value = {
        ...readValue(fields, { where, sizeBytesMax }),
        ttlMicros,
        ...lease && { lease },
      };
      const condition: Condition | undefined = ifNoneMatch ? { kind: "absent" } : ifMatch;
      return withCondition({ op: fields.keepTtl ? "overwrite" : op, key, value }, condition);
    }
    case "merge":
    case "patch": {
      refuseFields(fields, where, ["ifNoneMatch", "contentType", "window"]);
      // Bytes in the place of the value are its JSON text.
      const json = { ...fields, contentType: "application/json" };
      const { bytes } = readValue(json, { where, sizeBytesMax });
      const patch: Patch = {
        op: fields.upsert ? "merge_upsert" : op,
        key,
        patch: bytes,
        ttlMicros,
      };
      return withCondition(finishSteps(checkedPatch(patch, `${where}.value`)), ifMatch);
    }
    case "touch":
      refuseFields(fields, where, namesRefusedByTouch);
      if (ttlMicros === undefined) throw unreadable({ field: `${where}.ttl` }, "it is missing");
      return { op, key, ttlMicros };
    case "add":
    case "min":
    case "max":
      return parseArithmetic({ ...fields, op }, { key, where });
  }
}

/** @param others Operations that are parsed elsewhere. An error lists them too. */
function opField<Op extends string>(
  ops: readonly Op[],
  others: readonly string[],
): Field<Op> & { readonly isRequired: true } {
  return required({ ...word(...ops), rule: word(...ops, ...others).rule });
}

function withCondition(mutation: Mutation, condition: Condition | undefined): Mutation {
  return condition === undefined ? mutation : Object.assign(mutation, { condition });
}

function parseArithmetic(
  fields: AnyFields & Pick<Arithmetic, "op">,
  { key, where }: Target,
): Arithmetic | FieldArithmetic {
  const { op, field, value, ttl: ttlMicros, window: windowMicros } = fields;
  refuseFields(fields, where, namesRefusedByArithmetic);
  const digits = numberText(value);
  if (digits === undefined) {
    throw unreadable({ field: `${where}.value` }, "it must be a number");
  }
  if (ttlMicros !== undefined && windowMicros !== undefined) {
    throw unreadable({ field: `${where}.window` }, "it cannot be combined with ttl");
  }
  if (field?.length) return { op: fieldOps[op], key, field, digits, ttlMicros, windowMicros };
  const operand = typeof value === "number"
    ? { operand: value }
    : { operand: Number(digits), digits };
  if (windowMicros === undefined) return { op, key, ...operand, ttlMicros };
  return { op, key, ...operand, windowMicros };
}
