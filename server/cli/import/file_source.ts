/**
 * Opens a file or stdin as a source, and selects the reader for its format.
 *
 * @module
 */
import { usageError } from "../cli_error.ts";
import type { CliIo } from "../cli_io.ts";
import { openBytes, peek } from "./byte_input.ts";
import type { InputRecord } from "./changes.ts";
import { detectTextFormat, isEnoughToDetect, isSqlite, refuseUnsupported } from "./detect.ts";
import { readJson } from "./json_records.ts";
import { KeyTemplate } from "./key_template.ts";
import { type ImportOptions, refuseOtherOptions } from "./options.ts";
import type { ImportSource, SourceContext } from "./source.ts";
import { decodeText } from "./text_input.ts";

/** The formats whose position is a line number. In other text formats, it is a record count. */
export const lineFormats: ReadonlySet<string> = new Set(["ndjson", "csv", "tsv"]);

export async function openFileSource(
  name: string,
  { io, options, context }: {
    readonly io: CliIo;
    readonly options: ImportOptions;
    readonly context: SourceContext;
  },
): Promise<ImportSource<InputRecord>> {
  const input = await openBytes(name, { io, signal: context.signal });
  try {
    refuseUnsupported(input.head);
    if (options.format === "deno-kv" || isSqlite(input.head)) {
      refuseOtherOptions(options, "deno-kv");
      return await (await import("./deno_kv_file.ts")).openDenoKv(input, context);
    }
    const decoded = decodeText(input, { encoding: options.encoding, log: context.log });
    const [seen, texts] = await peek(decoded, isEnoughToDetect);
    const head = seen.join("");
    const format = options.format ?? detectTextFormat(head, { name, options });
    refuseOtherOptions(options, format);
    if (!/^\d+$/.test(options.resume ?? "0")) {
      throw usageError("Invalid --resume: use the number that the interrupted import printed");
    }
    const skipCount = Number(options.resume ?? options.skipLines);
    const read = format === "csv" || format === "tsv"
      ? (await import("./csv_records.ts")).readCsv
      : readJson;
    const template = options.key === undefined ? undefined : new KeyTemplate(options.key);
    return {
      format,
      unit: "bytes",
      total: input.sizeBytes,
      async *chunks() {
        for await (
          const chunk of read({ texts, head, format, template, skipCount, options, context })
        ) {
          yield { ...chunk, progress: input.readBytes() };
        }
      },
      close: input.close,
    };
  } catch (error) {
    await input.close();
    throw error;
  }
}
