/**
 * `ankylo restore --dry-run`: what a restore would read, how long that takes, and what has expired since then.
 *
 * It reads the archive as the restore does, but for a gibibyte at most: so it also shows whether the pieces are
 * whole and the key is the right one.
 *
 * @module
 */
import { Buffer } from "node:buffer";
import { archivedKeys, planArchiveRead } from "../../node/lifecycle.ts";
import { SystemClock } from "../../../storage/env/mod.ts";
import type { FoundMoment, OpenArchive } from "./archive_moment.ts";
import type { CliIo } from "../cli_io.ts";
import { prefixText } from "../support/key_argument.ts";
import { localTimeText } from "../support/moment_argument.ts";
import {
  ageText,
  counted,
  grouped,
  type OutputForm,
  printJson,
  printPairs,
  sizeText,
} from "../support/output.ts";
import { Progress } from "../support/progress.ts";
import { diskOf, type KeyOptions } from "../support/local_disk.ts";
import type { KeySelection, PastKeys } from "./past_keys.ts";

/** Bytes of the archive that are read at most. */
const readBytesMax = 1_073_741_824;

/** Shows the plan of a restore. Nothing is changed. */
export async function showPlan(
  io: CliIo,
  options: KeyOptions & KeySelection & { readonly output: OutputForm },
  { archive, moment }: { readonly archive: OpenArchive; readonly moment: FoundMoment },
): Promise<void> {
  const { past: { folder }, version: to } = moment;
  const state = {
    to,
    prefix: prefixText(options.prefix, options.keyBase64),
    isExactKey: options.isExactKey,
  };
  const { totalBytes, steps, cluster } = await planArchiveRead({ ...archive, folder }, state);
  const pieceCount = steps.length;
  const shardCount = cluster?.shardCount ?? 1;
  const disk = diskOf(io, options);
  const scratchDirectory = await Deno.makeTempDir({ prefix: "ankylo_restore_" });
  const progress = new Progress(io, { unit: "bytes", total: totalBytes });
  const enough = new AbortController();
  const startMs = performance.now();
  const nowMicros = Date.now() * 1_000;
  let readBytes = 0;
  let keyCount = 0;
  let expiredCount = 0;
  let leasedCount = 0;
  try {
    const reading = {
      store: archive.store,
      folder,
      disk,
      clock: new SystemClock(),
      scratchDirectory,
      signal: enough.signal,
      onProgress(done: { readonly readBytes: number }) {
        readBytes = done.readBytes;
        progress.update(readBytes);
        if (readBytes >= readBytesMax && readBytes < totalBytes) enough.abort();
      },
    };
    for await (const { expiresAt = Infinity, lease } of archivedKeys(reading, state)) {
      keyCount++;
      if (lease !== undefined && state.prefix !== "") leasedCount++;
      else if (expiresAt <= nowMicros) expiredCount++;
    }
  } catch (error) {
    if (!enough.signal.aborted) throw error;
  } finally {
    progress.stop();
    disk.removeDirectory(scratchDirectory);
  }
  const isWhole = !enough.signal.aborted;
  const tookMs = performance.now() - startMs;
  const expectedMs = Math.round(isWhole ? tookMs : tookMs * totalBytes / readBytes);
  const counts = isWhole ? { keyCount, expiredCount, ...leasedCount > 0 && { leasedCount } } : {};
  if (options.output === "json") {
    const plan = { folder, to, pieceCount, totalBytes, shardCount, expectedMs, ...counts };
    return await printJson(io, plan);
  }
  const unknown = `not counted: more than ${sizeText(readBytesMax)} to read`;
  await printPairs(io, [
    ["recovery target", localTimeText(to)],
    ["archive", archive.target],
    ["timeline", folder],
    ["segments to read", grouped(pieceCount)],
    ["bytes to read", sizeText(totalBytes)],
    ["estimated duration", ageText(expectedMs)],
    ["shards at target", shardCount],
    ["keys at target", isWhole ? grouped(keyCount) : unknown],
    ["expired since", isWhole ? grouped(expiredCount) : unknown],
  ]);
  adviseOn(io, { expiredCount, leasedCount });
}

/** Shows the plan of a restore from retained versions. @param source.startMs When their reading began. */
export async function showRetainedPlan(
  io: CliIo,
  options: { readonly output: OutputForm },
  { past, startMs }: { readonly past: PastKeys; readonly startMs: number },
): Promise<void> {
  const nowMicros = Date.now() * 1_000;
  const counts = { keyCount: 0, expiredCount: 0, leasedCount: 0 };
  let totalBytes = 0;
  for await (const { key, valueBase64, expiresAt = Infinity, isLeased } of past.entries()) {
    counts.keyCount++;
    totalBytes += key.length + Buffer.byteLength(valueBase64, "base64");
    if (isLeased) counts.leasedCount++;
    else if (expiresAt <= nowMicros) counts.expiredCount++;
  }
  const expectedMs = Math.round(performance.now() - startMs);
  if (options.output === "json") {
    const plan = { source: past.origin, to: past.version, pieceCount: 0, totalBytes, expectedMs };
    return await printJson(io, { ...plan, ...counts });
  }
  await printPairs(io, [
    ["recovery target", localTimeText(past.version)],
    ["source", "retained versions"],
    ["bytes to read", sizeText(totalBytes)],
    ["estimated duration", ageText(expectedMs)],
    ["keys at target", grouped(counts.keyCount)],
    ["expired since", grouped(counts.expiredCount)],
  ]);
  adviseOn(io, counts);
}

function adviseOn(
  io: CliIo,
  { expiredCount, leasedCount }: { readonly expiredCount: number; readonly leasedCount: number },
): void {
  if (leasedCount > 0) {
    io.writeError(`${counted(leasedCount, "key")} attached to leases would be skipped\n`);
  }
  if (expiredCount > 0) {
    io.writeError(
      "use --renew-ttl to restore expired keys with the TTL they had left at the " +
        "recovery target\n",
    );
  }
}
