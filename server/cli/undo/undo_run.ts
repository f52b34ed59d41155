/**
 * Runs `ankylo undo`: plans, shows the preview, asks, reverts and reports.
 *
 * @module
 */
import { prefixRange } from "../../node/definitions.ts";
import { timeText, versionstampText } from "../../formats/times.ts";
import { type ArchiveOptions, keyFileOptions } from "../backup/archive_options.ts";
import { findTakenValues } from "../backup/taken_values.ts";
import type { CliIo } from "../cli_io.ts";
import { CliError, exitCodes, usageError } from "../support/cli_error.ts";
import { type KeyFormOptions, prefixText, withQuery } from "../support/key_argument.ts";
import { readMoment } from "../support/moment_argument.ts";
import { counted, shellOptions, shorten, visible } from "../support/output.ts";
import { shownKey } from "../support/entry_text.ts";
import { CommandContext } from "./command_context.ts";
import type { UndoContext } from "./context.ts";
import type { Ledger } from "./ledger.ts";
import { planUndo, type UndoPlan } from "./plan.ts";
import {
  checkOneToken,
  noMatchError,
  partialText,
  printJsonReport,
  printPreview,
  printSkipped,
  skippedCount,
  warningsOf,
} from "./report.ts";
import { rangeQuery } from "./retained_history.ts";
import { Reverter } from "./reverter.ts";
import type { UndoRequest } from "./selection.ts";

export interface UndoOptions extends ArchiveOptions, KeyFormOptions, Omit<UndoRequest, "range"> {
  readonly prefix?: string;
  readonly key?: string;
  readonly all?: boolean;
  readonly diff?: boolean;
  readonly yes?: boolean;
}

export async function runUndo(io: CliIo, options: UndoOptions): Promise<void> {
  const request = requestOf(options);
  const isJson = options.output === "json";
  using context = new CommandContext(io, options);
  using plan = await planUndo(context, request);
  context.endProgress();
  const { ledger } = plan;
  const { selection, tally } = ledger;
  checkOneToken(ledger);
  await skipTakenValues(context, ledger);
  if (tally.selectedCount > 0 && !isJson) await printPreview(io, plan);
  for (const warning of warningsOf(ledger)) context.warn(warning);
  if (tally.selectedCount === 0) throw noMatchError(ledger);
  let partial = ledger.partialCommits();
  if (partial.count > 0) context.warn(partialText(partial));
  if (options.diff === true) {
    if (isJson) await printJsonReport(io, plan, { partialTransactions: partial.count });
    return;
  }

  const { pending = 0 } = ledger.counts();
  let undoCommand: string | undefined;
  if (pending > 0) {
    if (options.yes !== true) confirm(io, pending);
    const again = commandText(options, { ...request, since: selection.since, until: tally.last });
    io.writeError(`if this is interrupted, continue with: ${again}\n`);
    const { first, last, revertedCount } = await revert(context, plan);
    context.endProgress();
    if (revertedCount < pending) {
      partial = ledger.partialCommits();
      if (partial.count > 0) context.warn(partialText(partial));
    }
    // Earlier runs belong to this undo only if it continued their work.
    const isContinued = ledger.counts().unchanged !== undefined;
    const since = Math.min(first, isContinued ? tally.firstReverted : first) - 1;
    if (revertedCount > 0) undoCommand = commandText(options, { since, until: last, op: "undo" });
  }

  const counts = ledger.counts();
  if (isJson) await printJsonReport(io, plan, { partialTransactions: partial.count, undoCommand });
  else {
    await printSkipped(io, ledger);
    await io.write(`reverted ${counted(counts.reverted ?? 0, "key")}\n`);
    if (undoCommand !== undefined) await io.write(`to undo this: ${undoCommand}\n`);
  }
  if (skippedCount(counts) === 0) return;
  const message = `The undo skipped ${counted(skippedCount(counts), "key")}`;
  throw new CliError("keys_skipped", message, { exitCode: exitCodes.incomplete });
}

function requestOf(options: UndoOptions): UndoRequest {
  const { prefix, key, all, since, until, by, op, site } = options;
  if ([prefix, key, all].filter((given) => given !== undefined).length !== 1) {
    throw usageError("Specify exactly one of --prefix, --key and --all");
  }
  if (readMoment(since, Date.now()).kind === "latest") {
    throw usageError(`Invalid --since ${since}: give a time before the mistake`);
  }
  const start = prefixText(key ?? prefix, options.keyBase64);
  const end = key !== undefined ? `${start}\0` : prefixEnd(start, options);
  return { range: { start, end }, since, until, by: by?.trim(), op, site };
}

function prefixEnd(prefix: string, { keyFormat }: KeyFormOptions): string | undefined {
  // This byte continues the last part of a tuple; see `tupleEnd`.
  if (keyFormat === "tuple" && prefix.endsWith("\0")) return `${prefix}\xff`;
  return prefixRange(prefix).end;
}

async function skipTakenValues(context: UndoContext, ledger: Ledger): Promise<void> {
  const taken = await findTakenValues(context.client, {
    range: rangeQuery(ledger.selection.request.range),
    writes: () =>
      ledger.keys(["pending"]).map(({ key, target }) => ({ keyBase64: btoa(key), value: target })),
    warn: (text) => context.warn(text),
  });
  for (const keyBase64 of taken) ledger.settle(atob(keyBase64), "not_unique");
}

function confirm(io: CliIo, keyCount: number): void {
  if (!io.isInputTerminal) {
    throw usageError("Nothing was changed: without a terminal, add --yes, or --diff to preview");
  }
  if (!io.confirm(`Revert ${counted(keyCount, "key")}?`)) {
    throw new CliError("cancelled", "Undo cancelled");
  }
}

/** Reverts between two events. The first one also checks that the token may write the whole range. */
async function revert(context: UndoContext, plan: UndoPlan): Promise<Reverter> {
  const { ledger } = plan;
  const { since, request: { op, by, site } } = ledger.selection;
  const filters = shorten(shellOptions({ op, by, site }), 200).replaceAll(/[^ -~]/g, "?");
  const started = `started: ${counted(ledger.counts().pending ?? 0, "key")}, ` +
    `--since ${timeText(since)} --until ${timeText(ledger.tally.last)}${filters}`;
  await recordEvent(context, ledger, started);
  const reverter = new Reverter(context, plan);
  let ending = "failed";
  try {
    await reverter.run();
    ending = "finished";
    return reverter;
  } finally {
    const summary = `${ending}: reverted ${counted(reverter.revertedCount, "key")}, ` +
      `skipped ${skippedCount(ledger.counts())}`;
    if (ending === "failed") context.warn(`the undo ${summary}; run it again to continue`);
    await recordEvent(context, ledger, summary);
  }
}

/** A cluster that cannot record the event, as on a full disk, may need the undo all the more. */
async function recordEvent(context: UndoContext, ledger: Ledger, summary: string): Promise<void> {
  const path = withQuery("/v1/undo/events", rangeQuery(ledger.selection.request.range));
  try {
    const { recorded } = await context.client.json(path, { method: "POST", json: { summary } });
    if (recorded !== true) context.warn("no event was recorded: too many undos in a day");
  } catch (error) {
    if (!(error instanceof CliError) || error.code === "forbidden") throw error;
    context.warn(`cannot record the event: ${error.message}`);
  }
}

/** Returns an undo of the same keys, with fixed times. */
function commandText(
  options: UndoOptions,
  { since, until, by, op, site }: Pick<UndoRequest, "by" | "op" | "site"> & {
    readonly since: number;
    readonly until: number;
  },
): string {
  const { url, from, target } = options;
  const period = { since: versionstampText(since), until: versionstampText(until) };
  return `ankylo undo${keysText(options)}${shellOptions({ ...period, by, op, site })}` +
    shellOptions({ url, "tls-ca": options.tlsCa, from, target }) + keyFileOptions(options) +
    (options.plaintextTokens ? " --plaintext-tokens" : "");
}

function keysText({ key, prefix, keyBase64, keyFormat }: UndoOptions): string {
  const given = key ?? prefix;
  if (given === undefined) return " --all";
  const name = key === undefined ? "prefix" : "key";
  const text = keyFormat === "tuple" ? shownKey({ keyBase64: given }) : given;
  // Control characters do not survive a terminal.
  if ((keyBase64 !== true || keyFormat === "tuple") && visible(text) === text) {
    return shellOptions({ [name]: text, "key-format": keyFormat });
  }
  return `${shellOptions({ [name]: btoa(prefixText(given, keyBase64)) })} --key-base64`;
}
