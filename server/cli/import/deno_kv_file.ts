/**
 * Reads the SQLite file of a Deno KV database from one snapshot.
 *
 * The file uses the same key and value encodings as KV Connect, so both are copied unchanged.
 *
 * @module
 */
import { existsSync, realpathSync, statSync } from "node:fs";
import { join } from "node:path";
import { DatabaseSync } from "node:sqlite";
import { setImmediate } from "node:timers/promises";
import { storedValue } from "../../api/kv_connect/database.ts";
import { usageError } from "../support/cli_error.ts";
import type { ByteInput } from "./byte_input.ts";
import { distantDateNote, hasDistantDate } from "./deno_kv_dates.ts";
import { InputError } from "./input_error.ts";
import type { ImportChunk, ImportRecord, ImportSource, SourceContext } from "./source.ts";
import { ignoring } from "../../../storage/env/mod.ts";

type Row = {
  readonly k: Uint8Array;
  readonly v: Uint8Array;
  readonly v_encoding: number;
  /** Negative if the key does not expire. Absent in files of early Deno versions. */
  readonly expiration_ms?: number;
};

/** Deno limits a value to 64 KiB, which bounds the size of a page. */
const pageRowCount = 250;
/** From the header of the SQLite file format. */
const writeVersionOffset = 18;
const walVersion = 2;

export async function openDenoKv(input: ByteInput, context: SourceContext): Promise<ImportSource> {
  if (!/^([\da-f]{2})*$/.test(context.resume ?? "")) {
    throw usageError("Invalid --resume: use the position that the interrupted import printed");
  }
  const start = Uint8Array.fromHex(context.resume ?? "00");
  using stack = new DisposableStack();
  try {
    checkLog(input, context);
    const database = await openDatabase(input, stack);
    await input.close();
    const count = (from: string, ...values: Uint8Array[]) =>
      Number(database.prepare(`SELECT count(*) n FROM ${from}`).get(...values)?.n);
    if (count("pragma_table_info('kv') WHERE name IN ('k', 'v', 'v_encoding')") !== 3) {
      throw new Error("it was not written by Deno KV; export its tables as CSV or JSON");
    }
    for (const table of ["queue", "queue_running"]) {
      if (count(`pragma_table_info('${table}')`) === 0) continue;
      context.omit("queue", "undelivered queue messages that were not imported", count(table));
    }
    const total = count("kv WHERE k > ?", start);
    const resources = stack.move();
    return {
      format: "deno-kv",
      unit: "keys",
      total,
      chunks: () => readPages(database, { start, context }),
      close: () => resources.dispose(),
    };
  } catch (cause) {
    if (cause instanceof InputError) throw cause;
    const message = `Cannot import the SQLite file: ${(cause as Error).message}. ` +
      "A copy of a Deno KV file is complete only with its -wal file, if it has one";
    throw new InputError("unsupported_format", message, { cause });
  }
}

/** In WAL mode, the newest commits are only in the `-wal` file until the database is closed. */
function checkLog({ head, path, filePath }: ByteInput, context: SourceContext): void {
  if (head[writeVersionOffset] !== walVersion || (path !== undefined && hasLog(path))) return;
  if (filePath !== undefined && hasLog(filePath.replace(/\.gz$/i, ""))) {
    context.omit(
      "wal",
      "databases compressed without their write-ahead log (import the original file)",
    );
  }
  context.log(
    "There is no write-ahead log (-wal file) to read. Unless the database was closed cleanly, its " +
      "newest writes are missing: import the original file in place, or a copy made with VACUUM INTO",
  );
}

function hasLog(path: string): boolean {
  return ignoring(Error, () => statSync(`${realpathSync(path)}-wal`).size > 0) ?? false;
}

async function openDatabase(input: ByteInput, stack: DisposableStack): Promise<DatabaseSync> {
  const open = (path: string) => {
    const database = stack.adopt(new DatabaseSync(path, { readOnly: true }), (one) => one.close());
    database.exec("PRAGMA busy_timeout = 5000; BEGIN; SELECT count(*) FROM sqlite_master");
    return database;
  };
  try {
    if (input.path !== undefined) return open(input.path);
  } catch (error) {
    // SQLite cannot open a WAL database in a read-only directory, but it can open a copy.
    if (!/readonly|unable to open/i.test((error as Error).message)) throw error;
  }
  const folder = await Deno.makeTempDir({ prefix: "ankylo_import_" });
  stack.defer(() => Deno.removeSync(folder, { recursive: true }));
  const copy = join(folder, "kv.sqlite3");
  await Deno.writeFile(copy, ReadableStream.from(input.chunks));
  if (input.path !== undefined && existsSync(`${input.path}-wal`)) {
    await Deno.copyFile(`${input.path}-wal`, `${copy}-wal`);
  }
  return open(copy);
}

async function* readPages(
  database: DatabaseSync,
  { start, context }: { readonly start: Uint8Array; readonly context: SourceContext },
): AsyncGenerator<ImportChunk> {
  const page = database.prepare(`SELECT * FROM kv WHERE k > ? ORDER BY k LIMIT ${pageRowCount}`);
  for (let after = start, progress = 0;;) {
    const rows = page.all(after) as Row[];
    if (rows.length === 0) return;
    after = rows[rows.length - 1].k;
    progress += rows.length;
    yield {
      records: rows.map((row) => recordOf(row, context)),
      position: after.toHex(),
      progress,
    };
    // SQLite is synchronous. Requests and signals need a turn of the event loop.
    await setImmediate();
  }
}

function recordOf(row: Row, context: SourceContext): ImportRecord {
  const { k: key, v: value, expiration_ms: expiryMs = -1 } = row;
  if (value.length > context.recordSizeBytesMax) {
    return { key, reason: "the value exceeds --max-record-size" };
  }
  const contentType = storedValue(value, row.v_encoding)?.contentType;
  if (contentType === undefined) return { key, reason: `unknown value encoding ${row.v_encoding}` };
  if (hasDistantDate(value)) context.note(distantDateNote);
  return { key, value, contentType, expiresAtMs: expiryMs < 0 ? undefined : expiryMs };
}
