/**
 * The earlier versions of one key.
 *
 * @module
 */
import type { Connection } from "../connection/connection.ts";
import { AnkyloError } from "../core/errors.ts";
import { ask } from "../queries/range.ts";
import { jsonSizeOf, readAhead } from "../queries/read_ahead.ts";
import { checkStored, withSchemaAdvice } from "../schemas/schema_checks.ts";
import { schemaOf } from "../schemas/schemas.ts";
import type { Entry, Getting, Key, Moment, Reading, Revision } from "../types.ts";
import type { Reverting } from "../types/write_types.ts";
import {
  conditionHeaders,
  consistencyOf,
  entryOf,
  momentOf,
  nameOf,
  pathOf,
  type Shown,
} from "../core/wire.ts";

interface HistoryPage {
  readonly versions: readonly (Shown & Pick<Revision, "node" | "token" | "label" | "cluster"> & {
    readonly op: Revision["type"];
    readonly time: string;
    readonly originTime?: string;
  })[];
  readonly cursor: string | null;
}

/** Reads a key at `options.at`. A range returns it in the same form as a batch, whatever its name. */
export async function entryAt(
  connection: Connection,
  key: Key,
  options: Getting,
): Promise<Entry | undefined> {
  const start = nameOf(key);
  const { at, maxStaleness } = options;
  const query = { start, end: `${start}\0`, at: momentOf(at), maxStaleness };
  const found = await ask(connection, query, options).then(
    ({ entries }) => entries[0],
    async (error) => {
      const isVacuumed = error?.problem?.code === "version_vacuumed";
      const listed = isVacuumed && await listedValue(connection, start, options);
      if (!listed) throw error;
      return { ...listed, key: start };
    },
  );
  return found && await entryOf(key, found, connection.json);
}

/** Finds the version `options.at` in a key's history, which has values from before the retention period. */
async function listedValue(
  connection: Connection,
  key: string,
  { at, signal, timeout }: Getting,
): Promise<Shown | undefined> {
  const version = String(momentOf(at));
  if (!/^[\da-f]{16}0000$/.test(version) || !isPathKey(key)) return undefined;
  const before = (BigInt(`0x${version}`) + 0x10000n).toString(16).padStart(20, "0");
  // Old versions never change, so any replica will do.
  const options = { signal, timeout, limit: 1, before, maxStaleness: "any" } as const;
  const { value: page } = await historyPages(connection, key, options).next();
  return (page as HistoryPage).versions
    .find(({ op, versionstamp }) => op === "set" && versionstamp === version);
}

/** Lists the retained versions of a key, newest first. */
export async function* historyOf(
  connection: Connection,
  named: Key,
  options: Reading & { readonly limit?: number; readonly values?: boolean },
): AsyncGenerator<Revision> {
  const { values } = options;
  const key = nameOf(named);
  // The oldest versions may be vacuumed while the consumer is busy.
  const pages = readAhead((signal) => historyPages(connection, key, { ...options, signal }), {
    sizeOf: jsonSizeOf,
    signals: [options.signal],
    closing: connection.closing.signal,
  });
  for await (const page of pages) {
    for (const found of page.versions) {
      const { op: type, versionstamp: version, time, node, token, label, cluster } = found;
      const origin = {
        time: new Date(time),
        node,
        token,
        ...label && { label },
        ...cluster && { cluster },
        ...found.originTime && { originTime: new Date(found.originTime) },
      };
      yield type === "set"
        ? {
          type,
          ...await entryOf(values === false ? key : named, { ...found, key }, connection.json),
          ...origin,
        }
        : { type, key, version, ...origin };
    }
  }
}

async function* historyPages(
  connection: Connection,
  key: string,
  options: Parameters<typeof historyOf>[2] & { readonly before?: string },
): AsyncGenerator<HistoryPage> {
  const { maxStaleness, values } = options;
  let cursor: string | null | undefined = options.before;
  for (let left = options.limit ?? Infinity; left > 0 && cursor !== null;) {
    const query = { cursor, values, maxStaleness, limit: Math.min(left, 100) };
    const page: HistoryPage = await connection
      .call<HistoryPage>({
        kind: "data",
        consistency: consistencyOf(maxStaleness),
        path: pathOf(historyPath(key), query),
        key,
        options,
      })
      .catch((error) => {
        if (error?.problem?.code === "key_not_found") return { versions: [], cursor: null };
        throw error;
      });
    yield page;
    left -= page.versions.length;
    cursor = page.cursor;
  }
}

/** Writes an earlier value again. Returns the new version. */
export async function revert(
  connection: Connection,
  { key, to }: { readonly key: Key; readonly to: Moment },
  options: Reverting,
): Promise<string> {
  // This throws if the earlier value fails the schema.
  if (schemaOf(key)) {
    const { signal, timeout } = options;
    await entryAt(connection, key, { at: to, signal, timeout }).catch(withSchemaAdvice);
  }
  const { versionstamp } = await connection.call<Shown>({
    kind: "data",
    path: historyPath(nameOf(key)),
    key: nameOf(key),
    headers: conditionHeaders(options.ifVersion),
    body: JSON.stringify({
      revertTo: momentOf(to),
      ttl: options.ttl,
      keepTtl: options.keepTtl,
      keepLease: options.keepLease,
    }),
    isWrite: true,
    options,
  });
  if (schemaOf(key)) await checkStored(connection, key);
  return versionstamp;
}

/** `fetch` would resolve a dot segment to another path. */
function isPathKey(key: string): boolean {
  return typeof key === "string" && !/^\.{0,2}$|\p{Cs}/u.test(key);
}

function historyPath(key: string): string {
  if (!isPathKey(key)) {
    throw new AnkyloError("invalid", `Cannot use the key ${JSON.stringify(key)} in a URL`);
  }
  return `/v1/history/${encodeURIComponent(key)}`;
}
