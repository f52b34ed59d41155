/**
 * Reads a whole source before it yields the first record, so that an import with `--key` can be refused before it
 * stores anything. The records wait in a temporary file, which is faster than parsing them again.
 *
 * @module
 */
import { Buffer } from "node:buffer";
import { setImmediate } from "node:timers/promises";
import { ignoring } from "../../../storage/env/mod.ts";
import { bytesOfText } from "../../node/values.ts";
import { keySizeBytesMax } from "../../formats/limits.ts";
import type { InputRecord } from "./changes.ts";
import type { ClusterRules } from "./cluster_rules.ts";
import type { KeySet, Repeats } from "./key_set.ts";
import { noSpaceError } from "./repeated_keys.ts";
import type { ImportReport } from "./report.ts";
import type { ImportChunk, ImportRejection } from "./source.ts";
import { Spool } from "./spool.ts";

type Chunk = ImportChunk<InputRecord>;

interface StagingOptions {
  readonly keys: KeySet;
  readonly keyPrefix: string;
  readonly report: ImportReport;
  readonly rules: ClusterRules;
  /** Called in the first pass with the records that may be invalid. */
  examine(records: readonly InputRecord[]): Promise<void>;
  /** Called between the two passes, with undefined if the keys could not be sorted. Throws to refuse the source. */
  check(repeats: Repeats | undefined): void;
}

/** Each pass makes up half of the progress. */
export async function* staged(
  chunks: AsyncIterable<Chunk>,
  { keys, keyPrefix, report, rules, examine, check }: StagingOptions,
): AsyncGenerator<Chunk> {
  using spool = new Spool();
  let total = 0;
  for await (const { skipped = [], ...chunk } of chunks) {
    const suspects: InputRecord[] = [];
    try {
      for (const [at, record] of [...skipped, ...chunk.records].entries()) {
        const id = "value" in record ? bytesOfText(keyPrefix + record.key) : undefined;
        if (id !== undefined) keys.add(id);
        if (at >= skipped.length && (id === undefined || mayBeRejected(id, record, rules))) {
          suspects.push(record);
        }
      }
    } catch (cause) {
      throw noSpaceError(cause);
    }
    if (suspects.length > 0) await examine(suspects);
    if (!spool.add(pack(chunk, report.where))) throw noSpaceError();
    total = chunk.progress ?? total;
    yield { records: [], progress: Math.ceil(total / 2) };
    // A cached table is read synchronously, and signals need a turn of the event loop.
    await setImmediate();
  }
  check(ignoring(Error, () => keys.repeats()));
  for (const bytes of spool.chunks()) {
    const { where, ...chunk } = unpack(bytes);
    report.where = where;
    yield { ...chunk, progress: chunk.progress && Math.ceil((total + chunk.progress) / 2) };
  }
}

/** Only a string can hide an object from an index. A UTF-16 code unit takes at most three bytes of UTF-8. */
function mayBeRejected(id: string, record: InputRecord, rules: ClusterRules): boolean {
  const { key, value } = record as { key: string; value: string };
  return id === "" || id.length > keySizeBytesMax || !key.isWellFormed() || value.startsWith('"') ||
    3 * value.length > (rules.valueSizeBytesMax ?? Infinity) ||
    (rules.whyReadOnly(id) ?? rules.whyFull(id)) !== undefined;
}

/** A document is its line, its key and the length of its text. A rejection stays as it is. */
type PackedRecord = readonly [line: number, key: string, length: number] | ImportRejection;

/** Writes a line of JSON, and then the text of all documents, which is much faster than to serialize each. */
function pack({ records, ...rest }: Chunk, where: string): Buffer {
  const texts = [""];
  const packed = records.map((record): PackedRecord => {
    if ("reason" in record) return record;
    const { line, key, value } = record as { line: number; key: string; value: string };
    texts.push(value);
    return [line, key, value.length];
  });
  texts[0] = `${JSON.stringify({ ...rest, where, packed })}\n`;
  return Buffer.from(texts.join(""));
}

function unpack(bytes: Buffer): Chunk & { readonly where: string } {
  const end = bytes.indexOf("\n");
  const { packed, ...rest } = JSON.parse(bytes.toString("utf8", 0, end));
  const text = bytes.toString("utf8", end + 1);
  let start = 0;
  const records = packed.map((record: PackedRecord): InputRecord => {
    if ("reason" in record) return record;
    const [line, key, length] = record;
    return {
      line,
      key,
      value: text.slice(start, start += length),
      contentType: "application/json",
    };
  });
  return { ...rest, records };
}
