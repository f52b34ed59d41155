/**
 * Conflicts between linked clusters: their list, and decisions.
 *
 * @module
 */
import type { Connection } from "../connection/connection.ts";
import type { Call, Conflict, ConflictSide, Reading } from "../types.ts";
import { conditionHeaders, consistencyOf, pathOf, type Shown, valueOf } from "../core/wire.ts";

type ShownSide = Shown & Pick<ConflictSide, "op" | "cluster" | "token"> & { readonly time: string };

interface Page {
  readonly conflicts: readonly {
    id: string;
    key?: string;
    shown: ShownSide;
    lost: ShownSide;
    taken?: Shown & { op: "set" | "delete" };
  }[];
  readonly cursor: string | null;
}

/** Lists conflicts page by page. As in a list of entries, keys that are no text are left out. */
export async function* conflictsOf(
  connection: Connection,
  of: { readonly prefix?: string; readonly key?: string },
  options: Reading,
): AsyncGenerator<Conflict> {
  let cursor: string | null | undefined;
  while (cursor !== null) {
    const path = pathOf("/v1/conflicts", { ...of, cursor, maxStaleness: options.maxStaleness });
    const consistency = consistencyOf(options.maxStaleness);
    const page: Page = await connection.call({ kind: "data", consistency, path, options });
    for (const { id, key, shown, lost, taken } of page.conflicts) {
      if (!key) continue;
      const result = taken && { taken: { op: taken.op, value: valueOf(taken) } };
      const conflict = { id, key, shown: sideOf(shown), lost: sideOf(lost), ...result };
      yield connection.json.exact(conflict, key);
    }
    cursor = page.cursor;
  }
}

/** Ends a conflict. Returns the version of its key. */
export async function decide(
  connection: Connection,
  { id, take }: { readonly id: string; readonly take: string },
  options: Call & { readonly ifVersion?: string | null } = {},
): Promise<string> {
  const headers = conditionHeaders(options.ifVersion);
  const path = `/v1/conflicts/${encodeURIComponent(id)}`;
  const body = JSON.stringify({ take });
  return (await connection.call<Shown>({
    kind: "data",
    path,
    headers,
    body,
    isWrite: true,
    options,
  }))
    .versionstamp;
}

function sideOf(side: ShownSide): ConflictSide {
  const { op, cluster, versionstamp: version, time, token } = side;
  return { op, value: valueOf(side), cluster, version, time: new Date(time), token };
}
