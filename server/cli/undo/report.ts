/**
 * Prints the preview and the result of an undo.
 *
 * @module
 */
import { unknownSite } from "../../node/lifecycle.ts";
import { keyDetails } from "../../formats/keys.ts";
import { versionstampText } from "../../formats/times.ts";
import type { CliIo } from "../cli_io.ts";
import { CliError, usageError } from "../support/cli_error.ts";
import { shownKey, shownValue } from "../support/entry_text.ts";
import { localTimeText } from "../support/moment_argument.ts";
import { counted, grouped, jsonLine, printJson, printTable, visible } from "../support/output.ts";
import { printInPieces } from "../support/piece_writer.ts";
import type { Outcome, SkipReason } from "./key_replay.ts";
import type { Ledger, PlannedKey } from "./ledger.ts";
import type { UndoPlan } from "./plan.ts";
import type { WriteGroup } from "./tally.ts";

const skipTexts: Readonly<Record<SkipReason, string>> = {
  changed: "has another write since",
  received: "its change came over a link, and may include other writes; revert it at its site",
  unverified:
    "a linked site may have made the same change; `ankylo restore --into-prefix` copies its earlier value",
  not_unique: "its unique value is taken",
  job: "belongs to a job",
  leased: "attached to a lease",
  lock: "is a lock",
  refused: "refused by the server",
};
const skipReasons = Object.keys(skipTexts) as SkipReason[];
const shownCountMax = 20;

/** Returns the number of keys that are skipped. */
export function skippedCount(counts: Partial<Record<Outcome, number>>): number {
  return skipReasons.reduce((sum, reason) => sum + (counts[reason] ?? 0), 0);
}

/** Prints the selected writes, the first keys and the totals. */
export async function printPreview(io: CliIo, { ledger, source }: UndoPlan): Promise<void> {
  const { selectedCount, first, last, groups } = ledger.tally;
  await io.write(
    `selected ${counted(selectedCount, "write")} from ${localTimeText(first)} to ` +
      `${localTimeText(last)}, in the ${source === "archive" ? "archive" : "retained history"}: ` +
      `${groupsText(groups.filter(({ isSelected }) => isSelected))}\n`,
  );
  const others = groups.filter(({ isSelected }) => !isSelected);
  if (others.length > 0) await io.write(`not selected: ${groupsText(others)}\n`);
  const { lateCount, lateSites } = ledger.tally;
  if (lateCount > 0) {
    await io.write(
      `kept: ${counted(lateCount, "write")} that ${sitesText(lateSites)} made before --since, ` +
        "but that arrived after it\n",
    );
  }
  const rows = [["pending"] as const, skipReasons].flatMap((outcomes) =>
    ledger.keys(outcomes).take(shownCountMax).map((planned) => {
      const { key, outcome, target, keepsOthers } = planned;
      const note = keepsOthers ? " (keeps writes that are not selected)" : "";
      const detail = outcome === "pending"
        ? target === undefined ? "" : shownValue(target) + note
        : skipTexts[outcome as SkipReason];
      return [actionOf(planned), shownKey({ keyBase64: btoa(key) }), detail];
    }).toArray()
  );
  if (rows.length > 0) await printTable(io, ["action", "key", "value or reason"], rows);
  const counts = ledger.counts();
  const { pending = 0, unchanged = 0, expired = 0 } = counts;
  const [deletionCount, skipped] = [ledger.deletionCount(), skippedCount(counts)];
  const totals = [
    `${counted(pending - deletionCount, "key")} to restore`,
    `${grouped(deletionCount)} to delete`,
    `${grouped(skipped)} to skip`,
    ...unchanged > 0 ? [`${grouped(unchanged)} already as before`] : [],
    ...expired > 0 ? [`${grouped(expired)} expired since`] : [],
  ];
  const rest = pending + skipped > rows.length ? "; --diff --output json lists them all" : "";
  await io.write(`${totals.join(", ")}${rest}\n`);
}

/** Lists every skipped key. */
export async function printSkipped(io: CliIo, ledger: Ledger): Promise<void> {
  await printInPieces(io, async (print) => {
    for (const { key, outcome } of ledger.keys(skipReasons)) {
      await print(`skipped ${keyText(key)}: ${skipTexts[outcome as SkipReason]}\n`);
    }
  });
}

/** Prints a line for each key that is pending or skipped, and then the totals. */
export async function printJsonReport(
  io: CliIo,
  { ledger, source }: UndoPlan,
  more: { readonly partialTransactions: number; readonly undoCommand?: string },
): Promise<void> {
  await printInPieces(io, async (print) => {
    for (const planned of ledger.keys(["pending", ...skipReasons])) {
      const { key, outcome, target, current, keepsOthers } = planned;
      const [then, now] = [target, current].map((one) =>
        one ? versionstampText(one.version) : null
      );
      const details = outcome === "pending"
        ? { then, now, ...keepsOthers && { keepsOthers } }
        : { reason: outcome };
      await print(jsonLine({ action: actionOf(planned), ...keyDetails(key), ...details }));
    }
  });
  const counts = ledger.counts();
  const { pending = 0, reverted = 0, unchanged = 0, expired = 0 } = counts;
  const totals = { pending, reverted, skipped: skippedCount(counts), unchanged, expired };
  const { selectedCount: writes, lateCount } = ledger.tally;
  const late = lateCount > 0 && { keptLateWrites: lateCount };
  await printJson(io, { source, writes, ...totals, ...late, ...more });
}

/** Returns the ways in which the selection may differ from what the user means. */
export function warningsOf(ledger: Ledger): string[] {
  const { tally, selection: { since, request: { op, by } } } = ledger;
  const has = (kind: WriteGroup["op"], isSelected: boolean): boolean =>
    tally.groups.some((group) => group.op === kind && group.isSelected === isSelected);
  return [
    tally.hasWriteAtStart &&
    `the write at exactly --since is not selected; to include it, use --since ${
      versionstampText(since - 1)
    }`,
    tally.earlierSince < since &&
    `an earlier run of this command began further back; to continue it, use --since ${
      versionstampText(tally.earlierSince)
    }`,
    tally.ambiguousSites.size > 0 &&
    `changes from ${sitesText(tally.ambiguousSites)} may include matching writes that this ` +
      "site's history cannot tell apart; to revert those, run the undo there",
    op !== "undo" && has("undo", true) && "this reverts the writes of an earlier undo",
    has("drop", true) &&
    "a partition that is older than the --keep of its rule will be dropped again",
    by !== undefined && has("drop", false) &&
    "a dropped partition has no token, so --by does not select it; use --op drop alone",
    ledger.counts().job !== undefined &&
    "jobs are left as they are; `ankylo restore --prefix` brings deleted jobs back, and they run again",
  ].filter((warning) => warning !== false);
}

export function partialText({ count, key }: ReturnType<Ledger["partialCommits"]>): string {
  return `this reverts only part of ${counted(count, "transaction")}, such as one that wrote ` +
    `${keyText(key)}; the other writes are not selected, or are skipped`;
}

/** It does not repeat `--by`, which may be a secret that was given instead of its name. */
export function noMatchError({ tally: { groups }, selection }: Ledger): CliError {
  const found = groups.length === 0
    ? "these keys have no writes in that period; check the prefix and the time"
    : `the writes in that period are ${groupsText(groups)}; check --op and --by, ` +
      "which takes a token's name or ID, never its secret";
  const since = localTimeText(selection.since);
  return new CliError("no_match", `No write after ${since} matches: ${found}`);
}

/** A revoked token's name can be given to its replacement, whose writes are probably correct. Another site may use it too. */
export function checkOneToken({ tally, selection }: Ledger): void {
  const selected = tally.groups.filter(({ isSelected }) => isSelected);
  if (selection.request.by === undefined) return;
  const sites = new Set(selected.map(({ cluster }) => cluster ?? selection.ownSite ?? ""));
  if (sites.size > 1) {
    throw usageError(
      `--by names a token at each of ${sitesText(sites)}, so add --site: ${groupsText(selected)}`,
    );
  }
  const ids = new Set(selected.map(({ token }) => token));
  if (ids.size <= 1) return;
  throw usageError(`--by names ${ids.size} tokens, so give an ID: ${groupsText(selected)}`);
}

function groupsText(groups: readonly WriteGroup[]): string {
  const texts = groups.slice(0, shownCountMax).map(({ op, cluster, token, tokenName, count }) =>
    counted(count, op === "undo" ? "undo write" : op) +
    (token === "" ? " without a token" : ` by ${visible(tokenName)}`) +
    (tokenName === token ? "" : ` (${token})`) +
    (cluster === undefined ? "" : ` from ${sitesText([cluster])}`)
  );
  return texts.join(", ") + (groups.length > texts.length ? " and others" : "");
}

/** Names sites for a message. */
export function sitesText(sites: Iterable<string>): string {
  return [...sites].map((site) => site === unknownSite ? "a linked site" : visible(site)).join(
    ", ",
  );
}

function actionOf({ outcome, target }: PlannedKey): string {
  if (outcome !== "pending") return "skip";
  return target === undefined ? "delete" : "restore";
}

function keyText(key: string): string {
  return visible(shownKey({ keyBase64: btoa(key) }));
}
