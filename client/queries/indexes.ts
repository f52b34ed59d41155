/**
 * Creates, lists and drops secondary indexes.
 *
 * @module
 */
import type { Connection, Timed } from "../connection/connection.ts";
import { fieldsIn } from "../documents/documents.ts";
import { AnkyloError } from "../core/errors.ts";
import { now, sleep } from "../core/time.ts";
import type { Call, Index, IndexName } from "../types.ts";
import { pathOf } from "../core/wire.ts";

interface ShownIndex extends Pick<Index, "unique" | "state" | "entries" | "sizeBytes"> {
  /** Missing if it is not UTF-8. */
  readonly prefix?: string;
  readonly fields: string;
  readonly holders: readonly { readonly key?: string }[] | null;
}

const path = "/v1/admin/indexes";

/** Lists the indexes. */
export async function indexesOf(connection: Connection, options: Timed): Promise<Index[]> {
  return (await shownIndexes(connection, options)).flatMap(indexOf);
}

async function shownIndexes(connection: Connection, options: Timed): Promise<ShownIndex[]> {
  return (await connection.call<{ indexes: ShownIndex[] }>({ kind: "admin", path, options }))
    .indexes;
}

function indexOf(shown: ShownIndex): Index[] {
  const { prefix, fields, unique, state, entries, sizeBytes, holders } = shown;
  return prefix === undefined ? [] : [{
    ...{ prefix, fields: fieldsIn(fields), unique, state, entries, sizeBytes },
    duplicates: holders?.flatMap(({ key }) => key ?? []) ?? [],
  }];
}

/** Declares an index and waits for its build. It polls the index, because a job ends with its node. */
export async function createIndex(
  connection: Connection,
  name: IndexName & { readonly unique?: boolean },
  given: Call & { readonly wait?: boolean },
): Promise<Index> {
  const endsAt = given.timeout ? connection.endOf(given) : undefined;
  const options = { ...given, endsAt };
  const created = await connection.call<ShownIndex & { parameters?: ShownIndex }>({
    kind: "admin",
    path: pathFor(name),
    method: "PUT",
    body: JSON.stringify({ unique: name.unique }),
    isWrite: true,
    options,
  });
  // The server has its own spelling of the fields.
  const { prefix, fields } = created.parameters ?? created;
  for (let delayMs = 10;; delayMs = Math.min(2 * delayMs, 1_000)) {
    const shown = (await shownIndexes(connection, options))
      .find((one) => one.prefix === prefix && one.fields === fields);
    const index = shown && indexOf(shown).at(0);
    if (index === undefined) throw new AnkyloError("conflict", "The index was dropped meanwhile");
    const { state, duplicates } = index;
    if (state === "failed") {
      const reason = shown?.holders?.length === 1
        ? `the arrays of ${duplicates[0] ?? "a key"} form too many combinations of`
        : `${duplicates.join(" and ")} have the same`;
      const message = `Cannot build the unique index: ${reason} ${fields}`;
      throw new AnkyloError("not_unique", message, { code: "not_unique", duplicates });
    }
    if (state === "ready" || given.wait === false) return index;
    if (now() + delayMs >= (endsAt ?? Infinity)) {
      throw new AnkyloError("unknown", "The index is still building");
    }
    await sleep(delayMs, given.signal);
  }
}

/** Drops an index. Returns whether it existed. */
export async function dropIndex(
  connection: Connection,
  name: IndexName,
  options: Call,
): Promise<boolean> {
  const request = {
    kind: "admin",
    path: pathFor(name),
    method: "DELETE",
    isWrite: true,
    options,
  } as const;
  return (await connection.call<{ deleted: boolean }>(request)).deleted;
}

function pathFor({ prefix, fields }: IndexName): string {
  if (typeof prefix !== "string" || !Array.isArray(fields)) {
    throw new AnkyloError("invalid", "Invalid index: expected { prefix, fields: [...] }");
  }
  return pathOf(path, { prefix, fields });
}
