/**
 * Reads the history that the cluster retains, for an undo.
 *
 * @module
 */
import { latin1Bytes } from "../../../storage/env/mod.ts";
import type { Origin } from "../../node/mod.ts";
import { parseTime, parseVersionstamp, versionstampText } from "../../formats/times.ts";
import { exactEntries } from "../backup/exact_entries.ts";
import { bulkTimeout } from "../support/bulk_timeout.ts";
import { CliError } from "../support/cli_error.ts";
import { withQuery } from "../support/key_argument.ts";
import type { PastTransactions, PastWrites } from "../support/responses.ts";
import type { UndoContext } from "./context.ts";
import type { Ledger, PastValue } from "./ledger.ts";
import type { UndoRequest } from "./selection.ts";

type Range = UndoRequest["range"];

/** A standby lacks the latest writes, so a plan from its history would be incomplete. */
export const onPrimary = { headers: { ...bulkTimeout, prefer: "role=primary" } } as const;

/** The cursor of a list pins its version for a minute. */
const pinEveryMs = 20_000;

/** Requests a page of writes. @throws {CliError} `version_vacuumed` */
export function writesPage(
  { client }: UndoContext,
  range: Range,
  query: { readonly after?: string; readonly cursor?: string; readonly limit?: string } = {},
): Promise<PastWrites> {
  return client.json<PastWrites>(
    withQuery("/v1/undo/writes", { ...rangeQuery(range), ...query }),
    onPrimary,
  );
}

/**
 * Adds the writes above a version, and returns the version of their snapshot.
 *
 * @throws {CliError} `version_vacuumed`
 */
export async function copyWrites(
  context: UndoContext,
  ledger: Ledger,
  afterVersion: number,
): Promise<number> {
  const { client, clock } = context;
  const { since, request: { range } } = ledger.selection;
  const after = versionstampText(afterVersion);
  let cursor: string | undefined;
  for (let count = 0, pinnedAtMs = -Infinity;;) {
    const page: PastWrites = await writesPage(context, range, { after, cursor });
    for (
      const { keyBase64, versionstamp, token, label, origins, unverified, written, base } of page
        .writes
    ) {
      const [key, version] = [atob(keyBase64), versionOf(versionstamp)];
      const op = written === undefined ? "delete" : "put";
      const write = { version, op, token, label, origins: origins?.map(originOf) } as const;
      ledger.addWrite(key, write, written && valueOf(written));
      if (unverified) ledger.markUnverified(key, version);
      if (base !== undefined && afterVersion <= since) ledger.addBase(key, valueOf(base));
    }
    for (const { keyBase64, arrivedAt, versionstamp, ...writer } of page.absorbed ?? []) {
      const times = { version: versionOf(arrivedAt), time: versionOf(versionstamp) };
      ledger.addAbsorbed(atob(keyBase64), { ...writer, ...times });
    }
    context.progress("writes read", count += page.writes.length);
    if (page.cursor === null) {
      for (const drop of page.drops) {
        const version = versionOf(drop.versionstamp);
        ledger.addWrite(atob(drop.prefixBase64), { version, op: "drop", token: "" });
      }
      return versionOf(page.versionstamp);
    }
    cursor = page.cursor;
    if (clock.monotonicMs() - pinnedAtMs < pinEveryMs) continue;
    pinnedAtMs = clock.monotonicMs();
    const pin = { ...rangeQuery(range), at: after, limit: "1", keys_only: "true" };
    await client.json(withQuery("/v1/kv", pin), { headers: bulkTimeout, accepted: [410, 504] });
  }
}

/** Adds the values that dropped partitions had at the start of the period. @throws {CliError} `version_vacuumed` */
export async function copyDroppedKeys(context: UndoContext, ledger: Ledger): Promise<void> {
  const { since, request: { range } } = ledger.selection;
  let count = 0;
  for (const prefix of new Set(ledger.droppedPrefixes)) {
    const keys = { ...rangeQuery(range), prefix: latin1Bytes(prefix) };
    const path = withQuery("/v1/kv", { ...keys, at: versionstampText(since), exact: "true" });
    const lines = context.client.lines(path, { withRoleTypes: true });
    for await (const { key, versionstamp, ...value } of exactEntries(lines)) {
      ledger.addBase(key, { ...value, version: versionOf(versionstamp) });
      context.progress("dropped keys read", ++count);
    }
  }
}

/** Adds the sizes of the selected transactions above a version, or warns that they are no longer known. */
export async function copyTransactions(
  context: UndoContext,
  ledger: Ledger,
  afterVersion: number,
): Promise<void> {
  const { first, lastCommit: last } = ledger.tally;
  try {
    for (let after = Math.max(afterVersion, first - 1); after < last;) {
      const path = withQuery("/v1/undo/transactions", { after: versionstampText(after) });
      const page: PastTransactions = await context.client.json<PastTransactions>(path, onPrimary);
      for (const { versionstamp, keyCount } of page.transactions) {
        ledger.countKeys(versionOf(versionstamp), keyCount);
      }
      after = page.cursor === null ? last : versionOf(page.cursor);
    }
  } catch (error) {
    if (!isVacuumed(error)) throw error;
    ledger.knowsCommitSizes = false;
    context.warn(
      "cannot tell whether the selected transactions also wrote other keys: " +
        "a retention rule does not keep that information",
    );
  }
}

export function isVacuumed(error: unknown): error is CliError {
  return error instanceof CliError && error.code === "version_vacuumed";
}

export function rangeQuery({ start, end }: Range): Record<string, Uint8Array | undefined> {
  return {
    start: start === "" ? undefined : latin1Bytes(start),
    end: end === undefined ? undefined : latin1Bytes(end),
  };
}

/** Parses a versionstamp or a time in a response. */
export function versionOf(text: string): number {
  const version = parseVersionstamp(text) ?? parseTime(text);
  if (version !== undefined) return version;
  throw new CliError("failed", `The server returned an invalid version: ${JSON.stringify(text)}`);
}

function originOf(
  { versionstamp, earliest, ...rest }: NonNullable<PastWrites["writes"][number]["origins"]>[number],
): Omit<Origin, "node"> {
  return { ...rest, time: optionalVersionOf(versionstamp), earliest: optionalVersionOf(earliest) };
}

function optionalVersionOf(text: string | undefined): number | undefined {
  return text === undefined ? undefined : versionOf(text);
}

export function valueOf(value: NonNullable<PastWrites["writes"][number]["base"]>): PastValue {
  return {
    version: versionOf(value.versionstamp),
    valueBase64: value.valueBase64,
    contentType: value.contentType,
    expiresAt: value.expiresAt === null ? undefined : versionOf(value.expiresAt),
    isLeased: value.leased,
    originTime: optionalVersionOf(value.originVersionstamp),
  };
}
