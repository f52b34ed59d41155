/**
 * The keys of a prefix at a recovery target, from an archive or from the versions that the cluster retains.
 *
 * @module
 */
import { parsePattern, prefixRange, rulesIn } from "../../node/definitions.ts";
import { archivedKeys } from "../../node/lifecycle.ts";
import { latin1Bytes, SystemClock } from "../../../storage/env/mod.ts";
import { parseDurationMs, parseVersionstamp, versionstampText } from "../../formats/times.ts";
import { withRoleType } from "../../queues/formats/role_type.ts";
import type { CliIo } from "../cli_io.ts";
import { readLines } from "../support/read_lines.ts";
import { CliError } from "../support/cli_error.ts";
import { keyBehind, prefixText, queryOf } from "../support/key_argument.ts";
import { localTimeText } from "../support/moment_argument.ts";
import { Progress } from "../support/progress.ts";
import type { ServerCalls } from "../support/server_calls.ts";
import {
  clientOf,
  moment as serverMoment,
  type ServerVerbOptions,
} from "../support/verb_options.ts";
import { diskOf, type KeyOptions } from "../support/local_disk.ts";
import type { FoundMoment, OpenArchive } from "./archive_moment.ts";
import { exactEntries, type ExactEntry } from "./exact_entries.ts";

/** The keys that a restore is for. */
export interface KeySelection {
  readonly prefix?: string;
  /** Only the key that equals `prefix`. */
  readonly isExactKey?: boolean;
  readonly keyBase64?: boolean;
}

/** The selected keys at one version. */
export interface PastKeys {
  readonly version: number;
  readonly origin: "archived" | "retained";
  /** Yields them in key order. */
  entries(): AsyncGenerator<ExactEntry, void, undefined>;
  /** Tells whether a key must stay, because a linked site may have written it before that version. */
  keeps?(key: string): boolean | Promise<boolean>;
}

/** Returns the range parameters for a prefix, given with one character per byte, or for exactly that key. */
export function rangeOf(
  prefix: string,
  isExactKey = false,
): Partial<Record<"prefix" | "start" | "end", Uint8Array>> {
  const start = latin1Bytes(prefix);
  return isExactKey ? { start, end: keyBehind(start) } : { prefix: start };
}

/** Returns the keys in an archive. @param source.folder A temporary directory, which the caller removes. */
export function keysInArchive(
  io: CliIo,
  options: KeySelection & KeyOptions,
  { archive, moment, folder }: {
    readonly archive: OpenArchive;
    readonly moment: FoundMoment;
    readonly folder: string;
  },
): PastKeys {
  const { version } = moment;
  async function* entries(): AsyncGenerator<ExactEntry, void, undefined> {
    using progress = new Progress(io, { unit: "bytes" });
    const reading = {
      store: archive.store,
      folder: moment.past.folder,
      disk: diskOf(io, options),
      clock: new SystemClock(),
      scratchDirectory: `${folder}/pieces`,
      onProgress: (done: { readBytes: number; totalBytes: number }) =>
        progress.update(done.readBytes, done.totalBytes),
    };
    const prefix = prefixText(options.prefix, options.keyBase64);
    const state = { to: version, prefix, isExactKey: options.isExactKey };
    for await (const entry of archivedKeys(reading, state)) {
      // The download is complete.
      progress.stop();
      yield {
        key: entry.key,
        versionstamp: versionstampText(entry.version),
        valueBase64: entry.bytes.toBase64(),
        contentType: withRoleType(entry).contentType,
        expiresAt: entry.expiresAt,
        isLeased: entry.lease !== undefined,
      };
    }
  }
  return { version, origin: "archived", entries };
}

/**
 * Copies the retained keys to a file. One stream reads them all, and its snapshot holds off vacuum. From then on, neither
 * a confirmation prompt nor a slow restore can outlast the retention period.
 *
 * @param source.to A time or a versionstamp; undefined for the present.
 * @param source.folder A temporary directory, which the caller removes.
 * @throws {CliError} `not_covered` if the versions are not retained; `forbidden` unless the token can read them all.
 */
export async function copyRetainedKeys(
  io: CliIo,
  options: KeySelection & ServerVerbOptions,
  { to, folder }: { readonly to: string | undefined; readonly folder: string },
): Promise<PastKeys & { readonly isEmpty: boolean }> {
  // A broken stream resumes at the session's version, so this client must never see a later one.
  const client = clientOf(io, options).retryOverload(io);
  const prefix = prefixText(options.prefix, options.keyBase64);
  const range = rangeOf(prefix, options.isExactKey);
  const path = `${folder}/retained`;
  using progress = new Progress(io, { unit: "keys", total: undefined });
  let count = 0;
  try {
    // The server translates the time, because its clock may have been stepped.
    const first = { ...range, at: to && serverMoment(to.trim()), limit: "1", keys_only: "true" };
    // A stream, because the cursor of a page would pin the version for another minute.
    const headers = { accept: "application/x-ndjson" };
    const response = await client.send(`/v1/kv${queryOf(first)}`, { headers });
    await response.bytes();
    // The hidden keys would count as absent at the target.
    if (response.headers.has("ankylo-cut")) {
      throw new CliError(
        "forbidden",
        "Cannot restore: the token can read only part of the prefix; use a longer prefix",
      );
    }
    const at = response.headers.get("ankylo-session") ?? "";
    const version = parseVersionstamp(at);
    if (version === undefined) {
      throw new CliError(
        "unreachable",
        "Cannot restore: a proxy removed the Ankylo-Session header",
      );
    }
    const lines = async function* (): AsyncGenerator<string, void, undefined> {
      for await (
        const line of client.lines(`/v1/kv${queryOf({ ...range, at, exact: "true" })}`, {
          withRoleTypes: true,
        })
      ) {
        progress.update(++count);
        yield line;
      }
    };
    await writeLines(path, lines());
    const isEmpty = count === 0;
    if (isEmpty) await checkRetention(client, { prefix, version });
    return { version, origin: "retained", isEmpty, entries: () => exactEntries(linesOf(path)) };
  } catch (error) {
    throw notRetained(error, options) ?? error;
  }
}

/** Returns the error for a target that retained versions cannot provide. */
export function notCovered(reason: string, cause?: unknown): CliError {
  return new CliError("not_covered", `Cannot restore from retained versions: ${reason}`, { cause });
}

/** Writes lines to a file that only this user can read. */
export async function writeLines(path: string, lines: AsyncIterable<string>): Promise<void> {
  // The stream closes the file.
  const file = await Deno.open(path, { write: true, create: true, truncate: true, mode: 0o600 });
  await ReadableStream.from(chunksOf(lines)).pipeThrough(new TextEncoderStream())
    .pipeTo(file.writable);
}

/** Yields the lines of such a file. */
export async function* linesOf(path: string): AsyncGenerator<string, void, undefined> {
  // The stream closes the file.
  const file = await Deno.open(path);
  yield* readLines(file.readable);
}

const chunkLengthMax = 262_144;

async function* chunksOf(lines: AsyncIterable<string>): AsyncGenerator<string, void, undefined> {
  let chunk = "";
  for await (const line of lines) {
    chunk += `${line}\n`;
    if (chunk.length < chunkLengthMax) continue;
    yield chunk;
    chunk = "";
  }
  yield chunk;
}

/**
 * Refuses a target beyond the retention period. Until its first vacuum, a cluster reads any time before its creation as
 * empty, and `--delete-new` would then delete every key. A token that cannot check this cannot see the archive either,
 * which may hold the keys of an earlier cluster.
 */
async function checkRetention(
  client: ServerCalls,
  { prefix, version }: { readonly prefix: string; readonly version: number },
): Promise<void> {
  const answer = await client.json("/v1/admin/retention", { accepted: [403] });
  if (answer.code === "forbidden") {
    throw notCovered(
      "they have no such key at the target, and this token cannot check that they cover it; " +
        "check --to, or use `ankylo del` to delete the present keys",
    );
  }
  const rules = (answer.rules as Record<string, string | undefined>[]).filter((rule) => {
    const ruled = prefixText(rule.prefix ?? rule.prefixBase64, rule.prefix === undefined);
    const pattern = rule.pattern === undefined ? undefined : parsePattern(ruled);
    const { covering, inside } = rulesIn(
      { rules: [{ prefix: ruled, pattern }] },
      { start: prefix, end: prefixRange(prefix).end },
    );
    return covering !== undefined || inside.length > 0;
  });
  const periodsMs = [answer, ...rules].map(({ retention }) => parseDurationMs(`${retention}`) ?? 0);
  const earliest = (Date.now() - Math.max(...periodsMs)) * 1_000;
  if (version < earliest) throw notCovered(earliestText(earliest));
}

/** Translates the server's refusal of an old version. */
function notRetained(error: unknown, { isExactKey }: KeySelection): CliError | undefined {
  if (!(error instanceof CliError) || !/^version_(vacuumed|abandoned)$/.test(error.code)) return;
  const oldest = parseVersionstamp(`${(error.cause as { oldest?: string } | undefined)?.oldest}`);
  if (oldest === undefined) return notCovered(error.message, error);
  // The restore reads a range, which such a rule does not extend.
  const advice = isExactKey === true ? "; under a versions=N rule, try `ankylo undelete`" : "";
  return notCovered(`${earliestText(oldest)}; older targets need an archive${advice}`, error);
}

function earliestText(version: number): string {
  return `the target is beyond the retention period; the earliest possible one is ` +
    `${localTimeText(version)} (--to ${versionstampText(version)})`;
}
