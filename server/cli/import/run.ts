/**
 * Runs an import: connects a source to a target, handles signals and prints the summary.
 *
 * @module
 */
import { CliError, exitCodes, oneLine, usageError } from "../support/cli_error.ts";
import type { CliIo } from "../cli_io.ts";
import { keyBytes } from "../support/key_argument.ts";
import { grouped, printJson, shellWord, visible } from "../support/output.ts";
import { Progress } from "../support/progress.ts";
import { countRange } from "../support/range_reads.ts";
import { onSignals } from "../support/signals.ts";
import { clientOf, rangeClientOf } from "../support/verb_options.ts";
import { isRegularFile } from "./byte_input.ts";
import { type InputRecord, keyLabel } from "./changes.ts";
import { RejectionChecker } from "./cluster_limits.ts";
import { openFileList } from "./file_list.ts";
import { checkEncoding, lineFormats, openFileSource } from "./file_source.ts";
import { heapBound } from "../support/heap_bound.ts";
import { EncodingError, InputError } from "./input_error.ts";
import { KeySet, type Repeats } from "./key_set.ts";
import { KeyTemplate } from "./key_template.ts";
import { LeaseCopies, namedLeases } from "./lease_copies.ts";
import { omissionError } from "./losses.ts";
import { type ImportOptions, refuseOtherOptions } from "./options.ts";
import { PipeCopies } from "./pipe_copies.ts";
import { ImportPipeline } from "./pipeline.ts";
import { reportRepeats } from "./repeated_keys.ts";
import { ImportReport } from "./report.ts";
import { ImportSender } from "./sender.ts";
import { endpointsOf } from "./server_address.ts";
import type {
  ImportChunk,
  ImportSource,
  LeaseTarget,
  OpenServerSource,
  SourceContext,
} from "./source.ts";
import { staged } from "./staging.ts";
import { type ImportTarget, previewTarget, writingTarget } from "./targets.ts";

interface Run {
  readonly io: CliIo;
  readonly options: ImportOptions;
  readonly report: ImportReport;
  readonly stop: AbortController;
  readonly checker: RejectionChecker;
  /** Set if pipes are read twice. */
  readonly pipes?: PipeCopies;
}

/** The interval at which the position is printed, so that it survives a crash. */
const checkpointMs = 10_000;
/** From this many records on, the search for repeated keys takes seconds, in which no progress can be shown. */
const slowSortCountMin = 5_000_000;

const openEtcdServer: OpenServerSource = async (...given) =>
  (await import("./etcd_server.ts")).openEtcdServer(...given);
const openRedisServer: OpenServerSource = async (url, context) =>
  (await import("./redis_server.ts")).openRedisServer(url, context);

/** The live sources by URL scheme, without the colon. */
const serverSources: ReadonlyMap<string, OpenServerSource> = new Map<string, OpenServerSource>([
  ["etcd", openEtcdServer],
  ["etcds", openEtcdServer],
  ["redis", openRedisServer],
  ["rediss", openRedisServer],
  ["valkey", openRedisServer],
  ["valkeys", openRedisServer],
]);

export async function runImport(
  io: CliIo,
  names: readonly string[],
  options: ImportOptions,
): Promise<void> {
  const client = clientOf(io, options).retryOverload(io);
  // This warning is about the responses that `--verify` reads.
  const { onWarning } = client;
  client.onWarning = (text) => text.startsWith("unportable_json") || onWarning?.(text);
  const sender = new ImportSender(client);
  const report = new ImportReport();
  const { dryRun, verify, key, lastWins } = options;
  // With `--key`, the records are staged instead.
  await using pipes = dryRun || verify || key !== undefined || lastWins
    ? undefined
    : new PipeCopies();
  const checker = new RejectionChecker({
    client: clientOf(io, options).retryOverload(io),
    isNamed: true,
  });
  const run = { io, options, report, stop: new AbortController(), pipes, checker };
  using leases = new LeaseCopies(client, report);
  const source = await openSource(names, run, leaseTargetOf(run, leases));
  try {
    const target = options.dryRun === true
      ? previewTarget(source.format, {
        report,
        client: clientOf(io, options),
        isNamed: Boolean(options.url ?? io.environment("ANKYLO_URL")),
        log: (text) => log(io, text),
      })
      : options.verify === true
      ? (await import("./verify.ts")).verifyingTarget(sender, report, () => countKeys(run))
      : writingTarget(sender, { report, client, leases });
    const { fatal, repeatsError } = await transfer(source, target, { ...run, names });
    if (fatal === undefined && options.resume === undefined && !options.skipLines) {
      await target.complete?.();
    } else if (fatal === undefined && options.verify === true) {
      log(io, "only the records after the given position were compared");
    }
    const { text, json, error } = target.finish();
    const { failedCount: failed, expiredCount: expired } = report;
    io.writeError(report.finalText());
    if (options.output === "json") {
      const notes = report.notes.size === 0 ? undefined : Object.fromEntries(report.notes);
      await printJson(io, { ...json, ...report.repeats, failed, expired, notes });
    } else {
      const skipped = expired === 0 ? "" : `, skipped ${grouped(expired)} that had expired`;
      await io.write(`${text}${skipped}\n`);
    }
    if (fatal !== undefined) throw fatal;
    if (repeatsError !== undefined) throw repeatsError;
    if (error !== undefined) throw error;
    if (failed > 0) {
      const unit = lineFormats.has(source.format) ? "lines" : "records";
      const action = options.verify === true ? "verify" : "import";
      throw new CliError("import_failed", `Cannot ${action} ${failed} of the ${unit}`);
    }
    const omission = omissionError(report, options);
    if (omission !== undefined) throw omission;
  } finally {
    await source.close();
  }
}

function leaseTargetOf({ options, report }: Run, copies: LeaseCopies): LeaseTarget | undefined {
  if (options.leasesAsTtl === true) return undefined;
  if (options.dryRun === true) return namedLeases(() => report.note("leases to copy"));
  return options.verify === true ? namedLeases(() => {}) : copies;
}

function log(io: CliIo, text: string): void {
  io.writeError(`${io.isErrorTerminal ? "\r\x1b[K" : ""}${visible(text)}\n`);
}

/** Counts the keys of the cluster under the prefix that all imported keys have. */
async function countKeys({ io, options }: Run): Promise<number> {
  const text = (options.keyPrefix ?? "") + (options.prefix ?? options.key?.split(/[{}]/)[0] ?? "");
  const prefix = text === "" ? undefined : keyBytes(text, false);
  return (await countRange(io, rangeClientOf(io, options), { prefix })).count;
}

async function openSource(
  names: readonly string[],
  { io, options, report, stop, pipes }: Run,
  leases: LeaseTarget | undefined,
): Promise<ImportSource<InputRecord>> {
  const context: SourceContext = {
    resume: options.resume,
    prefix: options.prefix,
    follow: options.follow === true,
    signal: stop.signal,
    recordSizeBytesMax: options.maxRecordSize,
    leases,
    note: (text, count) => report.note(text, count),
    omit: (kind, text, count) => report.omit(kind, text, count),
    explain(text) {
      if (io.isErrorTerminal) log(io, report.where + text);
      else report.explain(text);
    },
    log: (text) => log(io, report.where + text),
    environment: (variable) => io.environment(variable),
  };
  const [name] = names;
  const scheme = schemeOf(name);
  if (names.length > 1 && names.some(schemeOf)) {
    throw usageError(
      "Import one server at a time; separate the members of an etcd cluster with commas",
    );
  }
  if (options.leasesAsTtl === true && scheme?.startsWith("etcd") !== true) {
    throw usageError("--leases-as-ttl applies only to an etcd server");
  }
  if (scheme === undefined) {
    const template = options.key === undefined ? undefined : new KeyTemplate(options.key);
    const given = { io, options, context, template, pipes };
    if (names.length > 1) {
      return await openFileList(names, { ...given, onFile: (file) => report.where = `${file}: ` });
    }
    await checkEncoding(name, given);
    return await openFileSource(name, given);
  }
  const open = serverSources.get(scheme);
  // The URL may contain a password, so messages do not repeat it.
  if (open === undefined) {
    throw usageError(
      `Cannot import from ${scheme}:// URLs; use etcd://, redis://, a file or stdin`,
    );
  }
  const urls = scheme.startsWith("etcd") ? endpointsOf(name) : [name];
  if (!urls.every((url) => URL.canParse(url))) {
    throw usageError(
      `Invalid source: expected ${scheme}://HOST:PORT, with any password percent-encoded`,
    );
  }
  refuseOtherOptions(options, "server");
  const [url, ...others] = urls.map((text) => new URL(text));
  return await open(url, context, others);
}

function schemeOf(name: string): string | undefined {
  return /^([a-z][a-z\d+]+):\/\//i.exec(name)?.[1].toLowerCase();
}

/** Returns the error for the losses or invalid records that a check has found, unless they are accepted. */
function lossErrorOf(found: ImportReport, { options, report }: Run): CliError | undefined {
  const isInvalid = found.failedCount > 0 && options.keepGoing !== true;
  if (!isInvalid && omissionError(found, options) === undefined) return undefined;
  report.adopt(found);
  return omissionError(report, options) ?? new CliError(
    "import_failed",
    `Cannot import ${
      grouped(found.failedCount)
    } of the records. Correct them, or use --keep-going to store the others`,
  );
}

/** Returns the error for what an import from a server would lose, or for its invalid records. */
async function checkServer(
  source: ImportSource<InputRecord>,
  { names, ...run }: Run & { readonly names: readonly string[] },
): Promise<CliError | undefined> {
  const { io, options, stop } = run;
  if (source.check === undefined) return undefined;
  const found = new ImportReport();
  await source.check({
    client: clientOf(io, options).retryOverload(io),
    keyPrefix: options.keyPrefix ?? "",
    ignore: options.ignore ?? [],
    omit: (...given) => found.omit(...given),
  });
  const lossError = lossErrorOf(found, run);
  if (lossError !== undefined || options.keepGoing === true) return lossError;
  const silent = { ...silenced(run), options: { ...options, follow: false } };
  const leases = options.leasesAsTtl === true ? undefined : namedLeases(() => {});
  const snapshot = await openSource(names, silent, leases);
  const invalid = new ImportReport();
  try {
    await checkChunks(snapshot.chunks(), { ...run, report: invalid });
  } finally {
    await snapshot.close();
  }
  stop.signal.throwIfAborted();
  return lossErrorOf(invalid, run);
}

/** Returns a run for a check. The import itself reports everything that does not refuse it. */
function silenced(run: Run): Run {
  const io = Object.create(run.io, { writeError: { value() {} } });
  return { ...run, io, report: new ImportReport() };
}

/** Stores nothing, and reports the records that the cluster would reject. Returns the finished pipeline. */
async function checkChunks(
  chunks: AsyncIterable<ImportChunk<InputRecord>> | Iterable<ImportChunk<InputRecord>>,
  { options, report, stop, checker }: Run,
  { seen, onProgress }: { readonly seen?: KeySet; onProgress?(bytes: number): void } = {},
): Promise<ImportPipeline> {
  const errors: unknown[] = [];
  const pipeline = new ImportPipeline({
    ...options,
    keyPrefix: options.keyPrefix ?? "",
    report,
    seen,
    async apply(changes) {
      for (const [at, reason] of (await checker.reasonsFor(changes)).entries()) {
        const { line, id } = changes[at];
        if (reason !== undefined) report.fail({ line, key: keyLabel(id), reason });
      }
    },
    onCheckpoint: ({ progress }) => void (progress && onProgress?.(progress)),
    onError: (error) => void errors.push(error),
  });
  const boundHeap = heapBound();
  for await (const chunk of chunks) {
    // The writes that precede a drop in a log must be stored before the operator repeats the drop.
    const records = chunk.records.filter((record) => !("reason" in record && record.isLogged));
    await pipeline.add({ ...chunk, records });
    boundHeap();
    stop.signal.throwIfAborted();
  }
  await pipeline.flush();
  if (errors.length > 0) throw errors[0];
  return pipeline;
}

/** Reads files or copies of pipes once more, and returns the error for repeated keys or for losses. */
async function checkFiles(
  names: readonly string[],
  run: Run,
  onProgress: (bytes: number) => void,
): Promise<CliError | undefined> {
  const { options, report } = run;
  const silent = silenced(run);
  const source = await openSource(names, silent, undefined);
  const seen = options.lastWins === true ? undefined : new KeySet();
  try {
    const pipeline = await checkChunks(source.chunks(), silent, { seen, onProgress });
    const lossError = lossErrorOf(silent.report, run);
    if (lossError !== undefined || seen === undefined || pipeline.hasLoggedWrites) return lossError;
    const findings = { isDistinct: false, isLog: false, hasTemplate: false };
    return reportRepeats(report, { ...findings, repeats: pipeline.repeats() });
  } catch (error) {
    report.where = silent.report.where;
    throw error;
  } finally {
    seen?.close();
    await source.close();
  }
}

/** Returns the error that stopped the import early, and that for repeated keys which were found only at its end. */
async function transfer(
  source: ImportSource<InputRecord>,
  target: ImportTarget,
  { names, ...run }: Run & { readonly names: readonly string[] },
): Promise<{ readonly fatal?: CliError; readonly repeatsError?: CliError }> {
  const { io, options, report, stop, pipes } = run;
  const isByLine = lineFormats.has(source.format);
  let position = options.resume ?? (isByLine ? String(options.skipLines) : undefined);
  const hint = () =>
    position === undefined || !isWriting
      ? ""
      : `; resume with ${isByLine ? "--skip-lines" : "--resume"} ${shellWord(position)}`;
  let fatal: unknown;
  using bar = new Progress(io, source);
  // A followed source reports its own deletions, and would fill the set without limit.
  const seen = options.follow === true ? undefined : new KeySet();
  const isWriting = options.dryRun !== true && options.verify !== true;
  const isStaged = isWriting && options.key !== undefined && options.lastWins !== true;
  const isReadTwice = isWriting && !isStaged && source.unit === "bytes" &&
    (pipes !== undefined ||
      !(await Promise.all(names.map((name) => isRegularFile(name, io)))).includes(false));
  // Each pass makes up half of the progress, unless the size is unknown.
  const isHalved = isReadTwice && source.total > 0;
  const keyPrefix = options.keyPrefix ?? "";
  const repeatsErrorOf = (repeats: Repeats | undefined): CliError | undefined =>
    reportRepeats(report, {
      repeats,
      isDistinct: source.unit === "keys",
      isLog: options.lastWins === true || pipeline.hasLoggedWrites,
      hasTemplate: options.key !== undefined,
    });
  /** Refuses what is known to be wrong before the first write. */
  const refuse = (error: CliError | undefined): void => {
    if (error === undefined) return;
    position = undefined;
    throw new CliError(error.code, `Nothing was stored. ${error.message}`);
  };
  const boundHeap = heapBound();
  let printed = { position, atMs: performance.now() };
  const pipeline = new ImportPipeline({
    ...options,
    keyPrefix,
    report,
    seen: isStaged ? undefined : seen,
    apply: target.apply,
    onCheckpoint({ position: reached, progress }) {
      position = reached ?? position;
      if (
        performance.now() >= printed.atMs + checkpointMs && position !== printed.position &&
        hint() !== ""
      ) {
        printed = { position, atMs: performance.now() };
        // A resumed import skips the failed records, so they are reported first.
        io.writeError(
          `${io.isErrorTerminal ? "\r\x1b[K" : ""}${report.takeFailures()}checkpoint${hint()}\n`,
        );
      }
      if (progress !== undefined) {
        bar.update(isHalved ? (source.total + progress) / 2 : progress, source.total);
      }
      if (options.follow === true) io.writeError(report.takeFailures());
    },
    onError(error) {
      fatal ??= error;
      stop.abort();
    },
  });
  const termination = Deno.build.os === "windows" ? "SIGBREAK" : "SIGTERM";
  using _signals = onSignals(["SIGINT", termination], () => {
    bar.stop();
    if (stop.signal.aborted) {
      io.writeError(`${report.finalText()}ankylo: interrupted: The import was aborted${hint()}\n`);
      Deno.exit(exitCodes.interrupted);
    }
    io.writeError("finishing pending requests; interrupt again to abort\n");
    stop.abort();
  });
  let isFollowing = false;
  try {
    if (isWriting) {
      refuse(omissionError(report, options) ?? await checkServer(source, { ...run, names }));
    }
    if (isReadTwice) {
      const onProgress = (bytes: number): void =>
        bar.update(isHalved ? bytes / 2 : bytes, source.total);
      refuse(await checkFiles(names, run, onProgress));
    }
    const found = new ImportReport();
    const examine = async (records: readonly InputRecord[]): Promise<void> => {
      found.where = report.where;
      await checkChunks([{ records }], { ...run, report: found });
    };
    const check = (repeats: Repeats | undefined): void =>
      refuse(repeatsErrorOf(repeats) ?? lossErrorOf(found, run) ?? omissionError(report, options));
    const chunks = isStaged && seen !== undefined
      ? staged(source.chunks(), {
        keys: seen,
        keyPrefix,
        report,
        examine,
        check,
        rules: await run.checker.rules(),
      })
      : source.chunks();
    for await (const chunk of chunks) {
      await pipeline.add(chunk);
      boundHeap();
      isFollowing ||= options.follow === true && chunk.flush === true;
      if (isFollowing) bar.stop();
      // A followed source decides when to end, so that it can deliver its last changes.
      if (fatal !== undefined || (stop.signal.aborted && !isFollowing)) break;
    }
  } catch (error) {
    if (!stop.signal.aborted || (isFollowing && error instanceof CliError)) fatal ??= error;
  }
  if (stop.signal.aborted && !isFollowing) {
    fatal ??= new CliError("interrupted", "The import was interrupted", {
      exitCode: exitCodes.interrupted,
    });
  }
  await pipeline.flush();
  // The import of a part has failed anyway, and the resumed one covers the whole source.
  let repeatsError: CliError | undefined;
  if (seen !== undefined && !isStaged && fatal === undefined && source.rewritesKeys !== true) {
    if (report.doneCount >= slowSortCountMin) log(io, "checking for repeated keys");
    repeatsError = repeatsErrorOf(pipeline.repeats());
    if (repeatsError !== undefined && isWriting) log(io, "the last record of each key was stored");
  }
  seen?.close();
  bar.stop();
  if (fatal === undefined) {
    if (isFollowing) io.writeError(`stopped following${hint()}\n`);
    return { repeatsError };
  }
  const known = fatal instanceof CliError ? fatal : undefined;
  if (known?.code === "source_compacted") return { fatal: known };
  const where = fatal instanceof InputError ? report.where : "";
  const message = visible(where + oneLine(fatal instanceof Error ? fatal.message : String(fatal)));
  // Resuming unchanged input would only fail at the same place.
  const advice = fatal instanceof InputError
    ? report.doneCount === 0 ? "" : hint().replace("; ", "; after correcting this, ")
    : hint();
  // The encoding of a pipe may prove wrong only after some of its records are written.
  const stored = !(fatal instanceof EncodingError) || options.dryRun || options.verify
    ? ""
    : report.doneCount === 0
    ? "; nothing was stored"
    : `; stored the ${grouped(report.doneCount)} valid records up to ${
      isByLine ? "line" : "position"
    } ${position}, and none after it`;
  const details = { cause: fatal, exitCode: known?.exitCode };
  return {
    fatal: new CliError(known?.code ?? "import_failed", message + stored + advice, details),
  };
}
