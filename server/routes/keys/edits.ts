/**
 * Reads the mutations that edit a value: patches, arithmetic on a field, and a set that keeps the TTL.
 *
 * @module
 */
import { finishSteps, type Steps } from "../../../storage/env/mod.ts";
import {
  compacted,
  parseField,
  parseJsonPatch,
  type Patch,
  patchDepthMax,
  PatchError,
  QuerySyntaxError,
  scanPatch,
} from "../../node/mod.ts";
import { readValue, type valueFields } from "../../wire/entries.ts";
import {
  boolean,
  type Field,
  refuseFields,
  textField,
  unreadable,
  type ValuesOf,
} from "../../wire/fields.ts";
import { patchProblem } from "../../wire/patch_problems.ts";

const fieldLengthMax = 512;

/** The last field that was read. Most requests name the same one. */
let known: { readonly text: string; readonly path: readonly string[] } | undefined;

const field: Field<readonly string[]> = textField(
  `a field such as stock or price.net, of at most ${fieldLengthMax} characters and ${patchDepthMax} names; ` +
    "quote names with special characters",
  (text) => {
    if (text === known?.text) return known.path;
    try {
      const path = text.length <= fieldLengthMax ? parseField(text) : 0;
      if (typeof path === "number" || path.length > patchDepthMax) return undefined;
      known = { text, path };
      return path;
    } catch (error) {
      if (error instanceof QuerySyntaxError) return undefined;
      throw error;
    }
  },
);

/** Fields that turn a mutation or an operation of a batch into an edit. */
export const editFields = { field, keepTtl: boolean };

/** @throws {RequestError} if a mutation has an edit's field that its `op` cannot use. */
export function checkEditFields(
  fields: ValuesOf<typeof editFields> & { readonly op: string; readonly ttl?: number },
  where: string,
): void {
  const { op } = fields;
  if (op !== "add" && op !== "min" && op !== "max") refuseFields(fields, where, ["field"]);
  if (op !== "set") refuseFields(fields, where, ["keepTtl"]);
  if (fields.keepTtl && fields.ttl !== undefined) {
    throw unreadable({ field: `${where}.keepTtl` }, "it cannot be combined with ttl");
  }
}

/** Reads a `merge` or a `patch`. Bytes in the place of the value are its JSON text. @throws {RequestError} */
export function readPatch(
  fields: ValuesOf<typeof valueFields> & Pick<Patch, "op">,
  options: { readonly key: string; readonly where: string; readonly sizeBytesMax: number },
): Patch {
  const { op } = fields;
  const { key, where } = options;
  refuseFields(fields, where, ["contentType", "ttl", "window"]);
  const { bytes } = readValue({ ...fields, contentType: "application/json" }, options);
  return finishSteps(checkedPatch({ op, key, patch: bytes }, `${where}.value`));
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
    return { ...given, patch: compacted(json) };
  } catch (error) {
    if (!(error instanceof PatchError)) throw error;
    const { reason, message, operation } = error;
    throw patchProblem({ key: given.key, reason, message, operation }, field ? { field } : {});
  }
}
