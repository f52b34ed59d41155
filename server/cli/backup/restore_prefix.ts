/**
 * `ankylo restore --prefix` into the running cluster: what had a prefix then, against what has it now.
 *
 * ```
 * archive at T ─┐
 *               ├─▶ differences ─▶ a file ─▶ shown ─▶ written, each if its key has not changed since
 * snapshot now ─┘
 * ```
 *
 * Both sides come in the order of the keys, so no more than a pair is in memory. A difference that fits one
 * transaction is written as one. A larger one becomes a row of them, which leaves half of the time to others.
 *
 * @module
 */
import { archivedKeys, type StoredEntry } from "../../node/mod.ts";
import { latin1Bytes, SystemClock } from "../../../storage/env/mod.ts";
import { keyDetails } from "../../wire/keys.ts";
import { transactionCheckCountMax, ttlMsMin } from "../../wire/limits.ts";
import { durationText, parseTime, timeText, versionstampText } from "../../wire/times.ts";
import type { FoundMoment, OpenArchive } from "./archive_moment.ts";
import { CliError } from "../support/cli_error.ts";
import { type CliIo, readLines } from "../cli_io.ts";
import { shownKey } from "../support/entry_text.ts";
import { readImportLine } from "../import/import_line.ts";
import { keyBehind, type KeyFormOptions, prefixText, queryOf } from "../support/key_argument.ts";
import { counted, grouped, printJson, printTable, Progress, visible } from "../support/output.ts";
import type { ServerCalls } from "../support/server_calls.ts";
import {
  clientOf,
  diskOf,
  type KeyOptions,
  type ServerVerbOptions,
} from "../support/verb_options.ts";
import { withoutLease } from "../support/entry_text.ts";

/** Options of a restore into the running cluster. */
export interface PrefixOptions extends KeyOptions, ServerVerbOptions, KeyFormOptions {
  readonly prefix?: string;
  /** Only the key that equals `prefix`. */
  readonly isExactKey?: boolean;
  readonly intoPrefix?: string;
  readonly diff?: boolean;
  readonly deleteNew?: boolean;
  readonly renewTtl?: boolean;
  readonly yes?: boolean;
}

/** Ways in which a key now is not what it was. */
const changeTexts = {
  deleted: "deleted since",
  changed: "changed since",
  new: "new since",
  expired: "expired since",
} as const;

type ChangeKind = keyof typeof changeTexts;

/** A key that is not what it was. On one line of the file. */
interface Difference {
  readonly kind: ChangeKind;
  readonly keyBase64: string;
  /** Versionstamps of the value then and now; null for none. */
  readonly then: string | null;
  readonly now: string | null;
  /** The value then; absent if the key had none. */
  readonly value?: { readonly valueBase64: string; readonly contentType: string };
  /** The version at which the value expires, or does again. */
  readonly expiresAt?: number;
}

/** An entry of the running cluster. */
interface CurrentEntry {
  readonly key: string;
  readonly versionstamp: string;
  readonly valueBase64: string;
  readonly contentType: string;
  /** The version at which the value expires; `Infinity` if it does not. */
  readonly expiresAt: number;
  readonly isLeased: boolean;
}

const shownCountMax = 50;
/** A value that was brought back lives a moment longer than it did. */
const lifeMicrosMin = 60_000_000;
/** A transaction takes 16 MiB, and base64 is longer than bytes. */
const stepLengthMax = 8 * 1_048_576;
const exactMsMax = 999_999_999;
/** Above every key, which has one character a byte. */
const behindAll = "\u0100";

/** Shows how a prefix has changed since a moment and, unless `--diff` is given, brings it back. */
export async function restorePrefix(
  io: CliIo,
  options: PrefixOptions & { readonly prefix: string },
  { archive, moment }: { readonly archive: OpenArchive; readonly moment: FoundMoment },
): Promise<void> {
  const client = clientOf(io, options).retryOverload(io);
  const folder = await Deno.makeTempDir({ prefix: "ankylo_restore_" });
  try {
    const path = `${folder}/differences`;
    const counts = await writeDifferences(io, path, { archive, moment, client, options, folder });
    await showDifferences(io, path, { counts, options });
    const wanted: ReadonlySet<ChangeKind> = new Set<ChangeKind>([
      "deleted",
      "changed",
      ...(options.deleteNew === true ? ["new" as const] : []),
      ...(options.renewTtl === true ? ["expired" as const] : []),
    ]);
    const total = [...wanted].reduce((sum, kind) => sum + counts[kind], 0);
    if (options.diff === true) return;
    if (total === 0) return io.writeError("nothing to restore\n");
    if (
      options.yes !== true && io.isInputTerminal && !io.confirm(`Write ${counted(total, "key")}?`)
    ) {
      throw new CliError("cancelled", "Restore cancelled");
    }
    const { writtenCount, left, versionstamp } = await writeBack(io, path, {
      client,
      wanted,
      total,
      label: `restore to ${timeText(moment.version)}`,
    });
    if (options.output === "json") {
      return await printJson(io, { restored: writtenCount, left, versionstamp });
    }
    await io.write(`restored ${counted(writtenCount, "key")}\n`);
    if (left.length === 0) return;
    await io.write(`skipped ${grouped(left.length)} that changed during the restore:\n`);
    for (const key of left.slice(0, shownCountMax)) await io.write(`  ${visible(key)}\n`);
  } finally {
    await Deno.remove(folder, { recursive: true });
  }
}

/** Compares then and now, and writes each difference as a line. Returns their numbers. */
async function writeDifferences(
  io: CliIo,
  path: string,
  { archive, moment, client, options, folder }: {
    readonly archive: OpenArchive;
    readonly moment: FoundMoment;
    readonly client: ServerCalls;
    readonly options: PrefixOptions;
    readonly folder: string;
  },
): Promise<Record<ChangeKind, number>> {
  const { keyBase64, isExactKey = false } = options;
  const prefix = prefixText(options.prefix, keyBase64);
  const target = options.intoPrefix === undefined
    ? prefix
    : prefixText(options.intoPrefix, keyBase64);
  const counts = { deleted: 0, changed: 0, new: 0, expired: 0 };
  const progress = new Progress(io, { unit: "bytes", total: 1 });
  const reading = {
    store: archive.store,
    folder: moment.past.folder,
    disk: diskOf(io, options),
    clock: new SystemClock(),
    scratchDirectory: `${folder}/pieces`,
    onProgress: (done: { readBytes: number; totalBytes: number }) =>
      progress.update(done.readBytes, done.totalBytes),
  };
  const lines = async function* () {
    const then = archivedKeys(reading, { to: moment.version, prefix, isExactKey });
    const start = latin1Bytes(target);
    const range = isExactKey ? { start, end: keyBehind(start) } : { prefix: start };
    const moved = { prefix, target, to: moment.version, renews: options.renewTtl === true };
    for await (const difference of differences(then, () => currentEntries(client, range), moved)) {
      // This byte continues the last part of a tuple; see `tupleEnd`.
      if (options.keyFormat === "tuple" && atob(difference.keyBase64)[target.length] === "\xff") {
        continue;
      }
      counts[difference.kind]++;
      yield `${JSON.stringify(difference)}\n`;
    }
  };
  try {
    // The stream closes the file.
    const file = await Deno.open(path, { write: true, createNew: true });
    await ReadableStream.from(lines()).pipeThrough(new TextEncoderStream()).pipeTo(file.writable);
  } finally {
    progress.stop();
  }
  return counts;
}

/** Yields the differences of two sides that come in the order of their keys. */
async function* differences(
  then: AsyncIterator<StoredEntry, void>,
  openNow: () => AsyncIterator<CurrentEntry, void>,
  { prefix, target, to, renews }: {
    readonly prefix: string;
    readonly target: string;
    readonly to: number;
    readonly renews: boolean;
  },
): AsyncGenerator<Difference, void, undefined> {
  const nowVersion = Date.now() * 1_000;
  const next = async <Entry>(side: AsyncIterator<Entry, void>) => {
    const { done, value } = await side.next();
    return done === true ? undefined : value;
  };
  // The archive is read first: a node cuts a stream off that nobody reads.
  let old = await next(then);
  const now = openNow();
  let current = await next(now);
  for (;;) {
    const oldKey = old === undefined ? behindAll : target + old.key.slice(prefix.length);
    const currentKey = current?.key ?? behindAll;
    const key = oldKey < currentKey ? oldKey : currentKey;
    if (key === behindAll) return;
    const isOld = key === oldKey;
    const isCurrent = key === currentKey;
    const found = compared(isOld ? old : undefined, isCurrent ? current : undefined, nowVersion);
    if (found !== undefined) {
      const keyBase64 = latin1Bytes(key).toBase64();
      const { expiresAt } = found;
      const isRenewed = renews && expiresAt !== undefined;
      yield { ...found, keyBase64, expiresAt: isRenewed ? nowVersion + expiresAt - to : expiresAt };
    }
    if (isOld) old = await next(then);
    if (isCurrent) current = await next(now);
  }
}

/** Returns the difference of a key; undefined if it has the same value, for as long as then. */
function compared(
  old: StoredEntry | undefined,
  current: CurrentEntry | undefined,
  nowVersion: number,
): Omit<Difference, "keyBase64"> | undefined {
  // Such a key belongs to the holder of its lease. A restored copy would never go.
  if (old?.lease !== undefined || current?.isLeased) return undefined;
  const now = current?.versionstamp ?? null;
  if (old === undefined) return { kind: "new", then: null, now };
  const then = versionstampText(old.version);
  // Equal versions prove nothing: under another prefix it is another key, perhaps of the same commit.
  const value = { valueBase64: old.bytes.toBase64(), contentType: old.contentType };
  const { expiresAt } = old;
  const isSame = current?.valueBase64 === value.valueBase64 &&
    current.contentType === value.contentType &&
    current.expiresAt + lifeMicrosMin >= (expiresAt ?? Infinity);
  if (isSame) return undefined;
  const isExpired = expiresAt !== undefined && expiresAt <= nowVersion;
  const kind = isExpired ? "expired" : current === undefined ? "deleted" : "changed";
  return { kind, then, now, value, expiresAt };
}

/** Yields the keys of the running cluster in a range, all at one version. */
async function* currentEntries(
  client: ServerCalls,
  range: Partial<Record<"prefix" | "start" | "end", Uint8Array>>,
): AsyncGenerator<CurrentEntry, void, undefined> {
  const query = queryOf({ ...range, exact: "true" });
  for await (const line of client.lines(`/v1/kv${query}`)) {
    const { versionstamp, expiresAt } = JSON.parse(line) as {
      readonly versionstamp: string;
      readonly expiresAt: string | null;
    };
    // Expired values are not listed, so none is left out.
    const plain = withoutLease(line);
    const entry = readImportLine(plain, 0);
    if (entry === undefined) continue;
    const { key, keyBase64, valueBase64, contentType } = entry;
    yield {
      key: prefixText(key ?? keyBase64, key === undefined),
      versionstamp,
      valueBase64,
      contentType,
      expiresAt: parseTime(expiresAt ?? "") ?? Infinity,
      isLeased: plain !== line,
    };
  }
}

/** Prints the numbers of the differences, and the first of them; as JSON all of them. */
async function showDifferences(
  io: CliIo,
  path: string,
  { counts, options }: {
    readonly counts: Readonly<Record<ChangeKind, number>>;
    readonly options: PrefixOptions;
  },
): Promise<void> {
  const isJson = options.output === "json";
  if (isJson && options.diff !== true) return;
  const rows: string[][] = [];
  for await (const { kind, keyBase64, then, now } of linesOf(path)) {
    if (isJson) await printJson(io, { change: kind, ...keyDetails(atob(keyBase64)), then, now });
    else if (
      rows.push([changeTexts[kind], shownKey({ keyBase64 }), then ?? "", now ?? ""]) ===
        shownCountMax
    ) break;
  }
  if (isJson) return;
  if (rows.length > 0) {
    await printTable(io, ["change", "key", "archived version", "current version"], rows);
  }
  const total = Object.values(counts).reduce((sum, count) => sum + count, 0);
  const shown = total > rows.length ? `, of which ${rows.length} are shown` : "";
  const numbers = Object.entries(counts).map(([kind, count]) =>
    `${grouped(count)} ${changeTexts[kind as ChangeKind]}`
  );
  await io.write(`${numbers.join(", ")}${shown}\n`);
}

/** Writes the values of then back, in as few transactions as possible. */
async function writeBack(
  io: CliIo,
  path: string,
  { client, wanted, total, label }: {
    readonly client: ServerCalls;
    readonly wanted: ReadonlySet<ChangeKind>;
    readonly total: number;
    /** Names the commits in the history. */
    readonly label: string;
  },
): Promise<{ writtenCount: number; left: readonly string[]; versionstamp: string | null }> {
  const progress = new Progress(io, { unit: "keys", total });
  const left: string[] = [];
  let writtenCount = 0;
  let versionstamp: string | null = null;
  let step: Difference[] = [];
  let length = 0;
  let tookMs = 0;
  const commit = async () => {
    if (step.length === 0) return;
    // As long as the last one took.
    if (tookMs > 0) await new Promise((resolve) => setTimeout(resolve, tookMs));
    const startMs = performance.now();
    const done = await commitStep(client, step, label);
    tookMs = performance.now() - startMs;
    versionstamp = done.versionstamp ?? versionstamp;
    writtenCount += done.writtenCount;
    left.push(...done.left);
    progress.update(writtenCount + left.length);
    step = [];
    length = 0;
  };
  try {
    for await (const difference of linesOf(path)) {
      if (!wanted.has(difference.kind)) continue;
      const added = (difference.value?.valueBase64.length ?? 0) + difference.keyBase64.length;
      if (step.length === transactionCheckCountMax || length + added > stepLengthMax) {
        await commit();
      }
      step.push(difference);
      length += added;
    }
    await commit();
  } catch (error) {
    if (writtenCount > 0) {
      io.writeError(
        `${grouped(writtenCount)} keys were restored; run the command again to restore the rest\n`,
      );
    }
    throw error;
  } finally {
    progress.stop();
  }
  return { writtenCount, left, versionstamp };
}

/** Writes some keys in one transaction, without those that have changed since the difference was taken. */
async function commitStep(
  client: ServerCalls,
  step: readonly Difference[],
  label: string | undefined,
): Promise<{ writtenCount: number; left: readonly string[]; versionstamp: string | undefined }> {
  const left: string[] = [];
  let rest = step;
  while (rest.length > 0) {
    const checks = rest.map(({ keyBase64, now }) => ({ keyBase64, versionstamp: now }));
    const mutations = rest.map(mutationOf);
    const answer = await client.json("/v1/txn", {
      method: "POST",
      json: { checks, mutations, label },
      accepted: [400, 409],
    });
    // A node of an older version knows no labels, and has applied nothing.
    if (answer.field === "label" && label !== undefined) {
      label = undefined;
      continue;
    }
    if (answer.ok === true) {
      return { writtenCount: rest.length, left, versionstamp: String(answer.versionstamp) };
    }
    const failed = new Set(answer.failedChecks as readonly number[] | undefined);
    if (failed.size === 0) throw new CliError(String(answer.code), String(answer.detail));
    left.push(
      ...rest.filter((_, at) => failed.has(at)).map(({ keyBase64 }) => shownKey({ keyBase64 })),
    );
    rest = rest.filter((_, at) => !failed.has(at));
  }
  return { writtenCount: 0, left, versionstamp: undefined };
}

function mutationOf({ keyBase64, value, expiresAt }: Difference): object {
  if (value === undefined) return { op: "delete", keyBase64 };
  return { op: "set", keyBase64, ...value, ttl: expiresAt && ttlText(expiresAt) };
}

/** Returns the time that a value has left. Rounded up: it may live a moment too long, but never too short. */
function ttlText(expiresAt: number): string {
  const leftMs = Math.max(ttlMsMin, Math.ceil(expiresAt / 1_000 - Date.now()));
  return durationText(leftMs <= exactMsMax ? leftMs : Math.ceil(leftMs / 1_000) * 1_000);
}

async function* linesOf(path: string): AsyncGenerator<Difference, void, undefined> {
  // The stream closes the file.
  const file = await Deno.open(path);
  for await (const line of readLines(file.readable)) if (line !== "") yield JSON.parse(line);
}
