/**
 * `ankylo restore --dry-run`: what a restore would read, how long that takes, and what has expired since then.
 *
 * It reads the archive as the restore does, but for a gibibyte at most: so it also shows whether the pieces are
 * whole and the key is the right one.
 *
 * @module
 */
import { archivedKeys, planArchived } from "../../node/mod.ts";
import { SystemClock } from "../../../storage/env/mod.ts";
import type { FoundMoment, OpenArchive } from "./archive_moment.ts";
import type { CliIo } from "../cli_io.ts";
import { prefixText } from "../support/key_argument.ts";
import { localTimeText } from "../support/moment_argument.ts";
import {
  ageText,
  grouped,
  type OutputForm,
  printJson,
  printPairs,
  Progress,
  sizeText,
} from "../support/output.ts";
import { diskOf, type KeyOptions } from "../support/verb_options.ts";

/** Bytes of the archive that are read at most. */
const readBytesMax = 1_073_741_824;

/** Shows the plan of a restore. Nothing is changed. */
export async function showPlan(
  io: CliIo,
  options: KeyOptions & {
    readonly prefix?: string;
    readonly isExactKey?: boolean;
    readonly keyBase64?: boolean;
    readonly output: OutputForm;
  },
  { archive, moment }: { readonly archive: OpenArchive; readonly moment: FoundMoment },
): Promise<void> {
  const { past: { folder }, version: to } = moment;
  const state = {
    to,
    prefix: prefixText(options.prefix, options.keyBase64),
    isExactKey: options.isExactKey,
  };
  const { totalBytes, pieceCount, shardCount } = await planArchived({
    store: archive.store,
    folder,
  }, state);
  const disk = diskOf(io, options);
  const scratchDirectory = await Deno.makeTempDir({ prefix: "ankylo_restore_" });
  const progress = new Progress(io, { unit: "bytes", total: totalBytes });
  const enough = new AbortController();
  const startMs = performance.now();
  const nowMicros = Date.now() * 1_000;
  let readBytes = 0;
  let keyCount = 0;
  let expiredCount = 0;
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
    for await (const { expiresAt = Infinity } of archivedKeys(reading, state)) {
      keyCount++;
      if (expiresAt <= nowMicros) expiredCount++;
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
  const counts = isWhole ? { keyCount, expiredCount } : {};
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
  if (expiredCount > 0) {
    io.writeError(
      "use --renew-ttl to restore expired keys with the TTL they had left at the " +
        "recovery target\n",
    );
  }
}
