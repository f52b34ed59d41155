/**
 * Plans an undo. It needs every write to the range from `since` to the present, also those that it does not select,
 * and fails rather than work with a part of them.
 *
 * The retained history comes first. If it is too short, the archive provides the writes up to its end, and the retained
 * history those that are not archived yet.
 *
 * @module
 */
import { ArchiveError } from "../../node/mod.ts";
import { versionstampText } from "../../formats/times.ts";
import { CliError, usageError } from "../support/cli_error.ts";
import { localTimeText, readMoment, withLocalTimes } from "../support/moment_argument.ts";
import type { Token } from "../support/responses.ts";
import { listTokens } from "../support/token_list.ts";
import { moment } from "../support/verb_options.ts";
import type { ArchivedHistory, UndoContext } from "./context.ts";
import { Ledger } from "./ledger.ts";
import { awaitLinks, copyLostWrites } from "./linked_sites.ts";
import { skipMovedJobs } from "./moved_jobs.ts";
import {
  copyDroppedKeys,
  copyTransactions,
  copyWrites,
  isVacuumed,
  versionOf,
  writesPage,
} from "./retained_history.ts";
import { Selection, type UndoRequest } from "./selection.ts";

/** The keys to revert and to skip. */
export interface UndoPlan extends Disposable {
  readonly ledger: Ledger;
  readonly source: "retained" | "archive";
  /** The plan knows every write up to this version. */
  readonly version: number;
}

/** A time that is further ahead of the cluster's clock is a mistake. */
const aheadMicrosMax = 2_000_000;
const unverifiedText =
  "a retention rule does not keep the writes of linked sites that had the same result as a selected one";

/** @throws {CliError} `not_covered`, `invalid_usage`. @throws {ArchiveError} */
export async function planUndo(context: UndoContext, request: UndoRequest): Promise<UndoPlan> {
  let present = await writesPage(context, request.range);
  const { site } = present;
  if (site !== undefined) {
    await awaitLinks(context);
    present = await writesPage(context, request.range);
  }
  const [version, now] = [versionOf(present.versionstamp), versionOf(present.time)];
  const tokenNames = await readTokenNames(context);
  let opening: Promise<ArchivedHistory | string> | undefined;
  /** Uses the archive because the retained history cannot help, and names both reasons if it cannot either. */
  const withArchive = async <Result>(
    reason: string,
    use: (archive: ArchivedHistory) => Promise<Result>,
  ): Promise<Result> => {
    try {
      const archive = await (opening ??= context.openArchive());
      if (typeof archive === "string") throw new CliError("not_covered", archive);
      return await use(archive);
    } catch (cause) {
      if (!(cause instanceof Error && "code" in cause && cause.code === "not_covered")) throw cause;
      const message = `Cannot undo: ${reason}; ${withLocalTimes(cause.message)}`;
      throw new CliError("not_covered", message, { cause });
    }
  };
  const resolve = async (text: string): Promise<number> => {
    const { kind } = readMoment(text, Date.now());
    const inArchive = (archive: ArchivedHistory): Promise<number> => archive.versionOf(text);
    if (kind === "latest") return now;
    if (kind === "point") {
      return await withArchive(`${text} is not a time, so it must be a restore point`, inArchive);
    }
    // The server translates the time, because its clock may have been stepped.
    const resolved = await writesPage(context, request.range, { after: moment(text), limit: "1" })
      .then(({ after }) => versionOf(after), (error) => withArchive(tooShort(error), inArchive));
    if (resolved <= now + aheadMicrosMax) return resolved;
    throw usageError(`${text} is in the future: the cluster's time is ${localTimeText(now)}`);
  };
  const since = await resolve(request.since.trim());
  const until = request.until === undefined ? Infinity : await resolve(request.until.trim());
  if (until <= since) throw usageError("--until must be later than --since");

  const build = async (
    source: UndoPlan["source"],
    read: (ledger: Ledger) => Promise<number>,
  ): Promise<UndoPlan> => {
    using unfinished = new DisposableStack();
    const ledger = unfinished.use(
      new Ledger(new Selection(request, since, until, tokenNames, site)),
    );
    const through = await read(ledger);
    if (site !== undefined) await copyLostWrites(context, ledger);
    let count = 0;
    ledger.decide(Math.max(now, through), () => context.progress("keys compared", ++count));
    if (!request.isRestore) await skipMovedJobs(context, ledger);
    unfinished.move();
    return { ledger, source, version: through, [Symbol.dispose]: () => ledger[Symbol.dispose]() };
  };
  const fromArchive = (reason: string): Promise<UndoPlan> =>
    withArchive(
      reason,
      (archive) => build("archive", (ledger) => readBoth(context, ledger, { archive, version })),
    );
  let retained: UndoPlan;
  try {
    retained = await build("retained", (ledger) => readRetained(context, ledger));
  } catch (error) {
    return await fromArchive(tooShort(error));
  }
  if (!retained.ledger.hasUnverified) return retained;
  using unused = new DisposableStack();
  unused.use(retained);
  try {
    return await fromArchive(unverifiedText);
  } catch (error) {
    if (!(error instanceof CliError || error instanceof ArchiveError)) throw error;
    context.warn(
      `${unverifiedText}; ${(error.cause instanceof CliError ? error.cause : error).message}`,
    );
    unused.move();
    return retained;
  }
}

/** Returns the names of the caller's token and of those that it administers, also revoked ones, by ID. */
async function readTokenNames({ client }: UndoContext): Promise<ReadonlyMap<string, string>> {
  const own = await client.json<Token>("/v1/token");
  const { tokens, ended = [] } = await listTokens(client, { withEnded: true, accepted: [403] });
  return new Map([own, ...tokens, ...ended].map(({ id, name }) => [id, name]));
}

async function readRetained(context: UndoContext, ledger: Ledger): Promise<number> {
  // A write at `since` itself is read for a warning.
  const version = await copyWrites(context, ledger, Math.max(0, ledger.selection.since - 1));
  await copyDroppedKeys(context, ledger);
  if (!ledger.selection.request.isRestore) await copyTransactions(context, ledger, 0);
  return version;
}

/** Reads at least up to `version`. The retained part comes first, because it does not last. */
async function readBoth(
  context: UndoContext,
  ledger: Ledger,
  { archive, version }: { readonly archive: ArchivedHistory; readonly version: number },
): Promise<number> {
  if (archive.end >= version) {
    await archive.copyTo(ledger, version);
    return version;
  }
  const through = await copyWrites(context, ledger, archive.end).catch((error) => {
    if (!isVacuumed(error)) throw error;
    const message = `the archive lags, and ends at ${localTimeText(archive.end)}`;
    throw new CliError("not_covered", `${message}; see \`ankylo archive status\``);
  });
  await copyTransactions(context, ledger, archive.end);
  await archive.copyTo(ledger, archive.end);
  return through;
}

/** Describes where the retained history begins. Throws any error that has another cause. */
function tooShort(error: unknown): string {
  if (!isVacuumed(error)) throw error;
  const { oldest } = (error.cause ?? {}) as { readonly oldest?: string };
  if (oldest === undefined) return "the retained history does not reach back to --since";
  const earliest = versionOf(oldest) + 1;
  return `the retained history of these keys begins at ${localTimeText(earliest)} ` +
    `(--since ${versionstampText(earliest)}; \`ankylo retention set\` keeps it from moving on)`;
}
