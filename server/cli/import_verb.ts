/**
 * `ankylo import`: writes the entries of an NDJSON file, for example of `export`.
 *
 * 1. The verb groups lines into batches, and sends several batches at once. Each has an `Idempotency-Key`,
 *    so that it can be repeated after a lost connection. It waits out an overload of any length.
 * 2. It prints refused lines with their numbers. If it has to give up, it prints how many lines from the
 *    start are done: `--skip-lines` continues there.
 * 3. It skips and counts entries that have expired since the export. The others keep their remaining time.
 *
 * @module
 */
import type { Command } from "commander";
import { type Clock, SystemClock } from "../../storage/env/mod.ts";
import { batchOperationCountMax } from "../wire/limits.ts";
import { backoffMs, retryAfterOf } from "./backoff.ts";
import { CliError, oneLine } from "./cli_error.ts";
import { type CliIo, givenPath } from "./cli_io.ts";
import { type ImportBatch, importBatches, LinesDone } from "./import_batches.ts";
import type { LineFailure } from "./import_line.ts";
import { grouped, printJson, Progress } from "./output.ts";
import type { ServerCalls } from "./server_calls.ts";
import {
  clientOf,
  type ServerVerbOptions,
  wholeNumber,
  withExamples,
  withServer,
} from "./verb_options.ts";

interface ImportOptions extends ServerVerbOptions {
  readonly batchSize: number;
  readonly concurrency: number;
  readonly skipLines: number;
}

const failuresShownMax = 20;

export function addImport(program: Command, io: CliIo): void {
  const command = program
    .command("import")
    .description(
      "import keys and values from NDJSON, as written by export. Expired entries are skipped",
    )
    .argument("<file>", "input file, or - for stdin")
    .option(
      "--batch-size <n>",
      "lines per request",
      wholeNumber(1, batchOperationCountMax),
      1_000,
    )
    .option(
      "--concurrency <n>",
      "number of concurrent requests; use 1 if keys repeat and the last line must win",
      wholeNumber(1, 64),
      4,
    )
    .option(
      "--skip-lines <n>",
      "number of lines to skip, to resume an interrupted import",
      wholeNumber(0),
      0,
    );
  withExamples(withServer(command), [
    "import cities.ndjson",
    "export --url http://old:4512 | ankylo import - --url http://new:4512",
  ]);
  command.action((file: string, options: ImportOptions) => runImport(io, file, options));
}

async function runImport(io: CliIo, path: string, options: ImportOptions): Promise<void> {
  const sender = new ImportSender(clientOf(io, options).retryOverload(io));
  const source = await openSource(io, path);
  const progress = new Progress(io, { unit: "bytes", total: source.sizeBytes });
  const batches = importBatches(source.stream, { ...options, clock: new SystemClock() });
  const linesDone = new LinesDone(options.skipLines);
  const failures: LineFailure[] = [];
  let importedCount = 0;
  let failedCount = 0;
  let expiredCount = 0;
  let fatal: unknown;
  const noteFailures = (found: readonly LineFailure[]) => {
    failedCount += found.length;
    failures.push(...found.slice(0, failuresShownMax - failures.length));
  };
  const work = async () => {
    while (fatal === undefined) {
      const { value: batch, done } = await batches.next();
      if (done) return;
      noteFailures(batch.refused);
      const found = await sender.send(batch);
      noteFailures(found);
      importedCount += batch.lines.length - found.length;
      expiredCount += batch.expiredCount;
      linesDone.add(batch);
      progress.update(linesDone.byteCount, Math.max(source.sizeBytes, linesDone.byteCount));
    }
  };
  const workers = Array.from(
    { length: options.concurrency },
    () =>
      work().catch((error: unknown) => {
        fatal ??= error;
      }),
  );
  await Promise.all(workers);
  progress.stop();
  if (fatal !== undefined) await batches.return(undefined);
  for (const { line, reason } of failures) io.writeError(`line ${line}: ${reason}\n`);
  await printCounts(io, { importedCount, failedCount, expiredCount }, options);
  if (fatal !== undefined) throw abandoned(fatal, linesDone.lineCount);
  if (failedCount > 0) {
    throw new CliError("import_failed", `Cannot import ${failedCount} of the lines`);
  }
}

async function openSource(
  io: CliIo,
  path: string,
): Promise<{ stream: ReadableStream<Uint8Array>; sizeBytes: number }> {
  if (path === "-") return { stream: io.stdin, sizeBytes: 0 };
  const file = await Deno.open(givenPath(io, path));
  const { size } = await file.stat();
  return { stream: file.readable, sizeBytes: size };
}

interface ImportCounts {
  readonly importedCount: number;
  readonly failedCount: number;
  readonly expiredCount: number;
}

async function printCounts(
  io: CliIo,
  counts: ImportCounts,
  options: ImportOptions,
): Promise<void> {
  const { importedCount, failedCount, expiredCount } = counts;
  if (options.output === "json") {
    return await printJson(io, {
      imported: importedCount,
      failed: failedCount,
      expired: expiredCount,
    });
  }
  const expired = expiredCount === 0 ? "" : `, skipped ${grouped(expiredCount)} that had expired`;
  await io.write(`imported ${grouped(importedCount)} entries${expired}\n`);
}

function abandoned(error: unknown, lineCount: number): CliError {
  const code = error instanceof CliError ? error.code : "import_failed";
  const found = oneLine(error instanceof Error ? error.message : String(error));
  return new CliError(code, `${found}; resume with --skip-lines ${lineCount}`, { cause: error });
}

/** Consecutive attempts that may fail without progress, for another reason than overload. */
const attemptCountMax = 8;

/** Codes after which the same request may succeed later. */
const passingCodes: ReadonlySet<string> = new Set([
  "unreachable",
  "request_timeout",
  "overloaded",
  "no_leader",
  "repairing",
  "upgrading",
  "contended",
  "stopping",
  "deadline_exceeded",
  "outcome_unknown",
  "disk_full",
  "internal_error",
]);

/** Codes about a single line. */
const lineCodes: ReadonlySet<string> = new Set([
  "invalid_request",
  "key_too_large",
  "value_too_large",
  "request_too_large",
]);

interface OperationResult {
  readonly status: number;
  readonly code?: string;
  readonly detail?: string;
  readonly retryAfter?: number;
}

/** Sends batches to one server. */
export class ImportSender {
  readonly #client: ServerCalls;
  readonly #clock: Clock;
  readonly #runId = crypto.randomUUID();

  constructor(client: ServerCalls, clock: Clock = new SystemClock()) {
    this.#client = client;
    this.#clock = clock;
  }

  /**
   * Sends a batch until each of its lines has an answer.
   *
   * @returns The lines that the server refused for good.
   * @throws {CliError} if it must be given up; some of its lines may have been written.
   */
  send(batch: ImportBatch): Promise<LineFailure[]> {
    return this.#sendPart(batch, batch.lines.map((_, index) => index));
  }

  async #sendPart(batch: ImportBatch, indexes: readonly number[]): Promise<LineFailure[]> {
    let left = indexes;
    const failures: LineFailure[] = [];
    let failedCount = 0;
    for (let attempt = 1; left.length > 0; attempt++) {
      const key = `import-${this.#runId}-${batch.firstLine}-${left.length}-${left[0]}`;
      const outcome = await this.#attempt(batch, left, key);
      if (outcome instanceof CliError && lineCodes.has(outcome.code)) {
        failures.push(...await this.#split(batch, left, outcome));
        return failures;
      }
      if (!(outcome instanceof CliError)) {
        const { refused, again } = sort(batch, left, outcome);
        failures.push(...refused);
        if (again.length < left.length) [attempt, failedCount] = [1, 0];
        left = again;
        if (left.length === 0) break;
      }
      const failure = outcome instanceof CliError ? outcome : failureOf(outcome);
      const retryAfter = retryAfterOf(failure);
      if (retryAfter !== undefined) {
        failedCount = 0;
        this.#client.noteOverload(failure.message);
      } else if (++failedCount === attemptCountMax) throw failure;
      await this.#clock.sleep(backoffMs(attempt, retryAfter));
    }
    return failures;
  }

  /** A request is refused as a whole for one bad line: halving finds it, and writes the others. */
  async #split(
    batch: ImportBatch,
    indexes: readonly number[],
    refusal: CliError,
  ): Promise<LineFailure[]> {
    if (indexes.length === 1) {
      return [{ line: batch.lines[indexes[0]], reason: `${refusal.code}: ${refusal.message}` }];
    }
    const middle = Math.ceil(indexes.length / 2);
    return [
      ...await this.#sendPart(batch, indexes.slice(0, middle)),
      ...await this.#sendPart(batch, indexes.slice(middle)),
    ];
  }

  async #attempt(
    batch: ImportBatch,
    indexes: readonly number[],
    key: string,
  ): Promise<OperationResult[] | CliError> {
    const operations = indexes.map((index) => batch.operations[index]).join(",");
    try {
      const answer = await this.#client.json("/v1/batch", {
        method: "POST",
        handlesOverload: true,
        headers: {
          "content-type": "application/json",
          "idempotency-key": key,
          "ankylo-timeout": "60s",
        },
        body: `{"operations":[${operations}]}`,
      });
      return answer.results as OperationResult[];
    } catch (error) {
      const isKnown = error instanceof CliError &&
        (passingCodes.has(error.code) || lineCodes.has(error.code) ||
          retryAfterOf(error) !== undefined);
      if (isKnown) return error;
      throw error;
    }
  }
}

/** Returns the reason why some operations of a batch have to be sent again. */
function failureOf(results: readonly OperationResult[]): CliError {
  const cause = results.find(({ status }) => status === 429) ??
    results.find(({ code = "" }) => passingCodes.has(code));
  return new CliError("overloaded", `Cannot import: ${cause?.detail}`, { cause });
}

/** Separates the lines that the server refused for good from those to send again. */
function sort(
  batch: ImportBatch,
  indexes: readonly number[],
  results: readonly OperationResult[],
): { refused: LineFailure[]; again: number[] } {
  const refused: LineFailure[] = [];
  const again: number[] = [];
  for (const [position, { status, code = "refused", detail = "" }] of results.entries()) {
    if (status < 300) continue;
    const index = indexes[position];
    if (passingCodes.has(code)) again.push(index);
    else refused.push({ line: batch.lines[index], reason: `${code}: ${detail}` });
  }
  return { refused, again };
}
