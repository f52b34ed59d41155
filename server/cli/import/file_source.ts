/**
 * Opens a file or stdin as a source, and selects the reader for its format.
 *
 * @module
 */
import { usageError } from "../support/cli_error.ts";
import type { CliIo } from "../cli_io.ts";
import { type ByteInput, isRegularFile, openBytes, peek } from "./byte_input.ts";
import type { InputRecord } from "./changes.ts";
import { detectTextFormat, isEnoughToDetect, isSqlite, refuseUnsupported } from "./detect.ts";
import { isReportedLater } from "./input_error.ts";
import { soleBatchTable } from "./json_layout.ts";
import { readJson } from "./json_records.ts";
import { type KeyTemplate, memberNameField } from "./key_template.ts";
import { type ImportOptions, refuseOtherOptions, tables } from "./options.ts";
import type { PipeCopies } from "./pipe_copies.ts";
import { Replay } from "./replay.ts";
import type { ImportSource, SourceContext } from "./source.ts";
import { decodeText } from "./text_input.ts";

/** The formats whose position is a line number. In other text formats, it is a record count. */
export const lineFormats: ReadonlySet<string> = new Set(["ndjson", ...tables]);

export interface FileSourceOptions {
  readonly io: CliIo;
  readonly options: ImportOptions;
  readonly context: SourceContext;
  readonly template: KeyTemplate | undefined;
  /** Without it, a pipe can be opened only once. */
  readonly pipes?: PipeCopies;
  /** Whether an earlier run imported the whole file. */
  readonly isFinished?: boolean;
}

/**
 * Decodes a whole file, so that a wrong encoding is found before anything is stored. A pipe is left unread.
 *
 * @throws {EncodingError}
 */
export async function checkEncoding(
  name: string,
  { io, options, context: { signal } }: FileSourceOptions,
): Promise<void> {
  if (options.format === "deno-kv" || !await isRegularFile(name, io)) return;
  let input: ByteInput | undefined;
  try {
    input = await openBytes(name, { io, signal });
    refuseUnsupported(input.head);
    if (!isSqlite(input.head)) { for await (const _ of decodeText(input, options.encoding)); }
  } catch (error) {
    if (!isReportedLater(error)) throw error;
  } finally {
    await input?.close();
  }
}

export async function openFileSource(
  name: string,
  { io, options: given, context, template, pipes, isFinished }: FileSourceOptions,
): Promise<ImportSource<InputRecord>> {
  const isKeyed = template?.fields.includes(memberNameField) === true;
  let options = isKeyed ? { ...given, records: given.records ?? "." } : given;
  const input = await openBytes(name, { io, signal: context.signal, pipes });
  try {
    refuseUnsupported(input.head);
    if (options.format === "deno-kv" || isSqlite(input.head)) {
      if ((options.format ?? "deno-kv") !== "deno-kv") {
        throw usageError(`--format ${options.format} does not apply to a SQLite file`);
      }
      refuseOtherOptions(options, "deno-kv");
      return await (await import("./deno_kv_file.ts")).openDenoKv(input, context);
    }
    const decoded = decodeText(input, options.encoding);
    const [seen, texts] = await peek(decoded, isEnoughToDetect);
    const head = seen.join("");
    const mayBeBatch = template !== undefined && options.records === undefined &&
      options.unwrap !== false && (options.format ?? "json") === "json" && options.skipLines === 0;
    if (mayBeBatch) options = { ...options, records: soleBatchTable(head) };
    const format = options.format ?? detectTextFormat(head, { name, options });
    refuseOtherOptions(options, format);
    if (!/^\d+$/.test(options.resume ?? "0")) {
      throw usageError("Invalid --resume: use the number that the interrupted import printed");
    }
    const skipCount = isFinished ? Infinity : Number(options.resume ?? options.skipLines);
    const read = tables.includes(format) ? (await import("./csv_records.ts")).readCsv : readJson;
    const replay = new Replay(texts, () =>
      context.log(
        "cannot write to TMPDIR, so column types come from the start of the input; " +
          "import a file, or declare them with --types",
      ));
    const scan = async function* (): AsyncGenerator<string> {
      if (input.filePath === undefined && pipes === undefined) return yield* replay.scan();
      const again = await openBytes(name, { io, signal: context.signal, pipes });
      try {
        yield* decodeText(again, options.encoding);
      } finally {
        await again.close();
      }
    };
    const text = {
      texts: replay.finish(),
      scan,
      head,
      sizeBytes: input.sizeBytes,
      isScanComplete: () => !replay.isFull,
      format,
      template,
      skipCount,
      options,
      context,
    };
    return {
      format,
      unit: "bytes",
      total: input.sizeBytes,
      async *chunks() {
        for await (
          const chunk of read(text)
        ) {
          yield { ...chunk, progress: chunk.progress || input.readBytes() };
        }
      },
      close() {
        replay.close();
        return input.close();
      },
    };
  } catch (error) {
    await input.close();
    throw error;
  }
}
