/**
 * Applies a key's schema to `merge` and `patch`.
 *
 * A schema validates only whole documents, so the client reads the document and predicts the result. It then replaces
 * the values in the patch with the schema's output for them. It adds no condition and no other field, so concurrent
 * patches still do not conflict, and the fields of other writers stay. `schema_upserts.ts` covers new documents.
 *
 * @module
 */
import { isPlain } from "../arguments/rules.ts";
import type { Connection } from "../connection/connection.ts";
import { isObject } from "../documents/documents.ts";
import { documentOf } from "../documents/mutations.ts";
import type { Content, KeyMutation, Operation, Write } from "../types/operation_types.ts";
import { isOfQueue, operations, schemaUseOf } from "../keys/operations.ts";
import { find } from "../documents/patches.ts";
import { checkPredicted, needsLaterCheck, predicted, withSchemaAdvice } from "./schema_checks.ts";
import { creationJsonOf, type Encoded, formOf } from "./schema_upserts.ts";
import { jsonOf, jsonWith, warnOfMismatch } from "./schema_writes.ts";
import { isSameValue, outputOf, schemaError, schemaOf } from "./schemas.ts";
import type { StandardSchemaV1 } from "../types.ts";
import { nameOf, type Shown } from "../core/wire.ts";
import { uncheckedJsonOf } from "../keys/writes.ts";

/** The document that a patch applies to. */
interface PatchContext {
  readonly connection: Connection;
  read(): Promise<Content | undefined>;
  /** True if a later write of the same commit may repair an invalid result. */
  isFollowed?(): boolean;
}

/** The server's limit for one request. */
const readCountMax = 1_000;

/** Returns true for a merge or patch of a key with a schema. */
export function isTypedPatch(operation: Operation): operation is Write<"merge" | "patch"> {
  return schemaUseOf(operation) === "patch" && schemaOf(operation.key) !== undefined;
}

/** Returns a typed patch as JSON. @throws {AnkyloError} `invalid` if it would make a valid document invalid. */
export async function patchJsonOf(
  operation: Write<"merge" | "patch">,
  context: PatchContext,
): Promise<Encoded> {
  const { connection } = context;
  const json = uncheckedJsonOf(operation, connection.json);
  const before = await context.read().catch(withSchemaAdvice);
  connection.json.exact(before?.value, nameOf(operation.key));
  const mayCreate = operation.op === "merge" && operation.upsert && !("ifMatch" in operation);
  const create = mayCreate ? await creationJsonOf(operation, json, connection) : undefined;
  const isCreated = create !== undefined && !before;
  const update = await adaptedJsonOf(operation, { ...context, json, before, isCreated });
  return create ? { key: nameOf(operation.key), create, update, exists: !!before } : update;
}

/** Encodes the writes of one commit. A typed patch takes the earlier writes of its key into account. */
export class CommitEncoder {
  readonly #connection: Connection;
  readonly #writes = new Map<string, Promise<Encoded>[]>();
  /** The keys that the commit has deleted (false) or given a value (true) so far. */
  readonly #presence = new Map<string, boolean>();
  /** For each key with a typed patch: its content before the latest one, and the number of writes before that. */
  #bases: Map<string, { content: Promise<Content | undefined>; count: number }> | undefined;
  /** Keys that are read next, together. */
  #next: { readonly keys: string[]; readonly found: Promise<(Shown | null)[]> } | undefined;

  constructor(connection: Connection) {
    this.#connection = connection;
  }

  /** Returns the next write as JSON. */
  encode(operation: Write): Promise<Encoded> {
    const connection = this.#connection;
    if (isOfQueue(operation)) return jsonOf(operation, connection);
    const key = nameOf(operation.key);
    const writes = this.#writes.get(key) ?? [];
    const count = writes.length;
    const exists = this.#presence.get(key);
    const { result } = operations[operation.op];
    if (result !== "touched") this.#presence.set(key, result !== "deleted");
    const json = isTypedPatch(operation)
      ? patchJsonOf(operation, {
        connection,
        read: () => this.#contentAfter(key, writes),
        isFollowed: () => writes.length > count + 1,
      }).then((encoded) => exists === undefined ? encoded : formOf(encoded, exists))
      : needsLaterCheck(operation)
      ? this.#predictedJson(operation, writes)
      : jsonOf(operation, connection);
    if (writes.push(json) === 1) this.#writes.set(key, writes);
    return json;
  }

  async #predictedJson(operation: Write, writes: readonly Promise<Encoded>[]): Promise<string> {
    const [{ key }, count] = [operation, writes.length];
    const json = uncheckedJsonOf(operation, this.#connection.json);
    const before = await this.#contentAfter(nameOf(key), writes).catch(withSchemaAdvice);
    // A later write may repair the result.
    if (writes.length === count + 1) await checkPredicted(this.#connection, { key, json, before });
    return json;
  }

  #contentAfter(key: string, writes: readonly Promise<Encoded>[]): Promise<Content | undefined> {
    const base = (this.#bases ??= new Map()).get(key);
    const content = Promise.all([base?.content ?? this.#read(key), ...writes.slice(base?.count)])
      .then(([before, ...mutations]) =>
        mutations.reduce(
          (content, json) => predicted(content, this.#connection.json.parse(formOf(json))),
          before,
        )
      );
    this.#bases.set(key, { content, count: writes.length });
    return content;
  }

  async #read(key: string): Promise<Content | undefined> {
    if (!this.#next || this.#next.keys.length === readCountMax) {
      const keys: string[] = [];
      const found = Promise.resolve().then(async () => {
        this.#next = undefined;
        const request = {
          kind: "data",
          path: "/v1/txn",
          body: JSON.stringify({ reads: keys }),
          key,
          options: {},
        } as const;
        return (await this.#connection.call<{ reads: (Shown | null)[] }>(request)).reads;
      });
      this.#next = { keys, found };
    }
    const { keys, found } = this.#next;
    const at = keys.push(key) - 1;
    return (await found)[at] ?? undefined;
  }
}

/** Returns a patch with the schema's output for its values. `isCreated` says that a `set` stores the rest. */
async function adaptedJsonOf(
  operation: Write<"merge" | "patch">,
  context: PatchContext & {
    readonly json: string;
    readonly before: Content | undefined;
    readonly isCreated: boolean;
  },
): Promise<string> {
  const { connection, json, before, isCreated } = context;
  const schema = schemaOf(operation.key) as StandardSchemaV1;
  const resultOf = (json: string) => {
    const after = predicted(before, connection.json.parse(json));
    return after && documentOf(after);
  };
  const document = resultOf(json);
  // The server reports why the patch does not apply.
  if (document === undefined) return json;
  const result = await schema["~standard"].validate(structuredClone(document));
  if (!result.issues && isSameValue(result.value, document)) return json;
  const earlier = before && await outputOf(schema, documentOf(before));
  if (result.issues) {
    if (context.isFollowed?.()) return json;
    const error = schemaError(nameOf(operation.key), result.issues);
    if (earlier || !before) throw error;
    // An old document may need several patches before it is valid.
    connection.warnings.report({ code: "schema_mismatch", message: error.message });
    return json;
  }
  const { value: patch } = connection.json.parse<KeyMutation<"merge" | "patch">>(json);
  const adapt = operation.op === "merge" ? adaptedMerge : adaptedPatch;
  const adapted = jsonWith(operation, adapt(patch, result.value), connection);
  const stored = adapted && resultOf(adapted);
  const again = stored === undefined ? undefined : await outputOf(schema, stored);
  const isSafe = adapted !== undefined && again && isSameValue(again.value, result.value);
  if (!isCreated && (!isSafe || !isSameValue(stored, result.value))) {
    const cause = "a patch stores the schema's output only for the fields that it names; " +
      "use set() to store all of it";
    warnOfMismatch(connection, operation, cause);
  }
  return isSafe ? adapted : json;
}

/** Returns a merge patch with the output's values. A field that the schema strips is left out. */
function adaptedMerge(patch: unknown, output: unknown): unknown {
  if (!isObject(patch) || !isPlain(output)) return output;
  return Object.fromEntries(
    Object.entries(patch).flatMap(([name, given]) => {
      const value = find(output, [name]);
      if (value !== undefined) return [[name, adaptedMerge(given, value)]];
      return given === null ? [[name, null]] : [];
    }),
  );
}

/** Returns a JSON Patch with the output's values. The caller verifies it, because later operations can move them. */
function adaptedPatch(patch: unknown, output: unknown): unknown {
  return (patch as readonly { readonly op: string; readonly path: string }[]).flatMap((step) => {
    if (step.op !== "add" && step.op !== "replace") return [step];
    const names = step.path.split("/").slice(1)
      .map((name) => name.replaceAll("~1", "/").replaceAll("~0", "~"));
    const parent = find(output, names.slice(0, -1));
    const value = names.at(-1) === "-" && Array.isArray(parent)
      ? parent.at(-1)
      : find(output, names);
    return value === undefined ? [] : [{ ...step, value }];
  });
}
