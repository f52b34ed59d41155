/**
 * Corrects the source of a live restore in a linked cluster. The cluster's state at the recovery target lacks the writes
 * that other sites had made by then, but that arrived later. The plan of an undo of everything since the target has them.
 *
 * @module
 */
import { latin1Bytes } from "../../../storage/env/mod.ts";
import { prefixRange } from "../../node/definitions.ts";
import { isRoleRefusal } from "../../formats/roles.ts";
import { parseTime, versionstampText } from "../../formats/times.ts";
import type { ArchiveOptions } from "../backup/archive_options.ts";
import type { ExactEntry } from "../backup/exact_entries.ts";
import type { KeySelection, PastKeys } from "../backup/past_keys.ts";
import type { CliIo } from "../cli_io.ts";
import { CliError } from "../support/cli_error.ts";
import { historyPath, prefixText, withQuery } from "../support/key_argument.ts";
import { counted } from "../support/output.ts";
import type { HistoryPage } from "../support/responses.ts";
import { CommandContext } from "./command_context.ts";
import type { Ledger } from "./ledger.ts";
import { planUndo } from "./plan.ts";
import { sitesText } from "./report.ts";
import { versionOf, writesPage } from "./retained_history.ts";

/** Runs a restore with the keys as the sites had written them by the target. @throws {CliError | ArchiveError} */
export async function withLinkedWrites(
  io: CliIo,
  options: ArchiveOptions & KeySelection & { readonly intoPrefix?: string },
  past: PastKeys,
  restore: (past: PastKeys) => Promise<void>,
): Promise<void> {
  const start = prefixText(options.prefix, options.keyBase64);
  const range = { start, end: options.isExactKey ? `${start}\0` : prefixRange(start).end };
  using context = new CommandContext(io, options);
  const present = await writesPage(context, range).catch((error) => {
    // Older nodes lack the route, a standby refuses it, and a copy needs no right to read its source here.
    const isUnanswered = error instanceof CliError && (options.intoPrefix !== undefined ||
      isRoleRefusal(error.code) || ["not_found", "upgrading"].includes(error.code));
    if (!isUnanswered) throw error;
  });
  if (!present?.site) return await restore(past);
  const isCopy = options.intoPrefix !== undefined;
  const request = { range, since: versionstampText(past.version), isRestore: true, isCopy };
  using plan = await planUndo(context, request).catch((error) => {
    if (!(error instanceof CliError) || error.code !== "not_covered") throw error;
    context.warn(
      "the history since the target is incomplete, so earlier writes of linked sites that arrived " +
        `after it are ${
          isCopy ? "missing from the copy" : "kept only where they are a key's latest"
        }`,
    );
    return undefined;
  });
  context.endProgress();
  if (plan === undefined) {
    const keeps = (key: string): Promise<boolean> => mayBeLate(context, key, past.version);
    return await restore({ ...past, ...!isCopy && { keeps } });
  }
  const { ledger } = plan;
  const lateCount = ledger.lateKeys().reduce((count) => count + 1, 0);
  if (lateCount > 0) {
    io.writeError(
      `keeping the writes to ${counted(lateCount, "key")} that linked sites made before the ` +
        `target, but that arrived after it (${sitesText(ledger.tally.lateSites)})\n`,
    );
  }
  const keeps = (key: string): boolean => ledger.isUndecided(key);
  await restore({ ...past, entries: () => corrected(past, ledger), ...!isCopy && { keeps } });
}

async function* corrected(
  past: PastKeys,
  ledger: Ledger,
): AsyncGenerator<ExactEntry, void, undefined> {
  const late = ledger.lateKeys();
  let next = late.next().value;
  function* lateUpTo(key: string | undefined): Generator<ExactEntry> {
    for (; next !== undefined && (key === undefined || next.key <= key); next = late.next().value) {
      if (next.value === undefined) continue;
      const { version, ...value } = next.value;
      yield { key: next.key, versionstamp: versionstampText(version), ...value };
    }
  }
  try {
    for await (const entry of past.entries()) {
      while (next !== undefined && next.key < entry.key) yield* lateUpTo(next.key);
      if (next?.key === entry.key) yield* lateUpTo(entry.key);
      else yield entry;
    }
    yield* lateUpTo(undefined);
  } finally {
    late.return(undefined);
  }
}

/** Tells whether the latest change of a key arrived after a version, and is not known to have been made after it. */
async function mayBeLate(
  { client }: CommandContext,
  key: string,
  target: number,
): Promise<boolean> {
  const path = withQuery(historyPath(latin1Bytes(key)), { limit: "1", values: "false" });
  const { versions } = await client.json<Partial<HistoryPage>>(path, { accepted: [404] });
  const latest = versions?.at(0);
  return latest?.cluster !== undefined && versionOf(latest.versionstamp) > target &&
    (parseTime(latest.originTime ?? "") ?? 0) <= target;
}
