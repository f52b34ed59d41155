/**
 * Reads several files as one source. A position is `FILE:POSITION`, with files counted from 1.
 *
 * @module
 */
import { usageError } from "../support/cli_error.ts";
import { givenPath } from "../cli_io.ts";
import { isRegularFile } from "./byte_input.ts";
import type { InputRecord } from "./changes.ts";
import { checkEncoding, type FileSourceOptions, openFileSource } from "./file_source.ts";
import type { ImportSource } from "./source.ts";

export async function openFileList(
  names: readonly string[],
  { onFile, ...given }: FileSourceOptions & { onFile(name: string): void },
): Promise<ImportSource<InputRecord>> {
  const { io, options, context } = given;
  const [, number, position] = /^([1-9]\d*):(\w+)$/.exec(options.resume ?? "1:0") ?? [];
  if (options.skipLines > 0 || !(Number(number) <= names.length)) {
    throw usageError("To resume several files, use the --resume position that the import printed");
  }
  if (names.includes("-")) throw usageError("Cannot import stdin together with files");
  const sizes = await Promise.all(
    names.map(async (name) => (await Deno.stat(givenPath(io, name))).size),
  );
  return {
    format: "files",
    unit: "bytes",
    total: sizes.reduce((sum, size) => sum + size),
    async *chunks() {
      for (const name of names) {
        onFile(name);
        await checkEncoding(name, given);
        // This refuses the options that do not apply to a later file, before an earlier one is stored.
        if (given.pipes === undefined && !await isRegularFile(name, io)) continue;
        const silent = { ...context, resume: undefined, omit() {}, log() {} };
        const first = { ...given, options: { ...options, resume: undefined }, context: silent };
        await (await openFileSource(name, first)).close();
      }
      let readBytes = 0;
      for (const [index, name] of names.entries()) {
        onFile(name);
        // Finished files are still read, for their record numbers and keys.
        const isFinished = index + 1 < Number(number);
        const resume = index + 1 === Number(number) && options.resume !== undefined
          ? position
          : undefined;
        const source = await openFileSource(name, {
          ...given,
          options: { ...options, resume },
          context: { ...context, resume },
          isFinished,
        });
        try {
          // A database file has neither record numbers nor repeated keys.
          for await (const chunk of isFinished && source.unit === "keys" ? [] : source.chunks()) {
            yield {
              ...chunk,
              position: isFinished ? undefined : chunk.position && `${index + 1}:${chunk.position}`,
              progress: source.unit === "bytes" ? readBytes + (chunk.progress ?? 0) : undefined,
            };
          }
        } finally {
          await source.close();
        }
        readBytes += sizes[index];
        // Failures are reported under the current file's name.
        yield { records: [], flush: true, progress: readBytes };
      }
    },
    close() {},
  };
}
