/**
 * `ankylo restore --prefix` into the running cluster: what had a prefix then, against what has it now.
 *
 * ```
 * keys at T ────┐
 *               ├─▶ differences ─▶ a file ─▶ shown ─▶ written, each if its key has not changed since
 * snapshot now ─┘
 * ```
 *
 * Both sides come in the order of the keys, so no more than a pair is in memory. Jobs are then decided in a second pass
 * over the file (`restore_jobs.ts`). A difference that fits one
 * transaction is written as one. A larger one becomes a row of them, which leaves half of the time to others.
 *
 * @module
 */
import { keyDetails } from "../../formats/keys.ts";
import { transactionCheckCountMax, ttlMsMin } from "../../formats/limits.ts";
import { timeText } from "../../formats/times.ts";
import type { ItemRole } from "../../node/mod.ts";
import { rolePreference, verbatimPreference } from "../../formats/preferences.ts";
import { isItemKey } from "../../queues/formats/queue_item.ts";
import { roleInType, withoutRoleType } from "../../queues/formats/role_type.ts";
import { bulkTimeout } from "../support/bulk_timeout.ts";
import { CliError, exitCodes } from "../support/cli_error.ts";
import type { CliIo } from "../cli_io.ts";
import { shownKey } from "../support/entry_text.ts";
import { type KeyFormOptions, prefixText, queryOf } from "../support/key_argument.ts";
import { counted, grouped, jsonLine, printJson, printTable, visible } from "../support/output.ts";
import { printInPieces } from "../support/piece_writer.ts";
import { Progress } from "../support/progress.ts";
import type { ServerCalls } from "../support/server_calls.ts";
import { rangeClientOf, type ServerVerbOptions } from "../support/verb_options.ts";
import type { KeyOptions } from "../support/local_disk.ts";
import {
  type ChangeKind,
  type Difference,
  differences,
  type SkipReason,
  skipReasons,
} from "./differences.ts";
import { exactEntries } from "./exact_entries.ts";
import { linesOf, type PastKeys, rangeOf, writeLines } from "./past_keys.ts";
import { JobRestore, mayBeJob } from "./restore_jobs.ts";
import { findTakenValues } from "./taken_values.ts";
import { remainingTtl } from "../import/import_line.ts";

/** Options of a restore into the running cluster. */
export interface PrefixOptions extends KeyOptions, ServerVerbOptions, KeyFormOptions {
  readonly prefix?: string;
  /** Only the key that equals `prefix`. */
  readonly isExactKey?: boolean;
  readonly intoPrefix?: string;
  readonly diff?: boolean;
  readonly deleteNew?: boolean;
  readonly renewTtl?: boolean;
  readonly yes?: boolean;
}

const changeTexts: Readonly<Record<ChangeKind, string>> = {
  deleted: "deleted since",
  changed: "changed since",
  new: "new since",
  expired: "expired since",
};

/** The numbers of differences, of skipped keys, and of the locks that the restore writes. */
type Counts = Record<ChangeKind | SkipReason | "restoredLocks", number> & {
  /** The first keys that are skipped as `received`, as they are shown. */
  readonly receivedKeys: readonly string[];
};

/** What a restore has done so far. */
interface Written {
  writtenCount: number;
  /** The keys that changed during the restore, as they are shown. */
  readonly left: string[];
  /** The keys whose unique value another key has, in base64. */
  taken: Set<string>;
  versionstamp: string | null;
}

const shownCountMax = 50;
/** A transaction takes 16 MiB, and base64 is longer than bytes. */
const stepLengthMax = 8 * 1_048_576;

/**
 * Shows how a prefix has changed since a moment and, unless `--diff` is given, brings it back.
 *
 * @param source.folder A temporary directory, which the caller removes.
 */
export async function restorePrefix(
  io: CliIo,
  options: PrefixOptions,
  { past, folder }: { readonly past: PastKeys; readonly folder: string },
): Promise<void> {
  const client = rangeClientOf(io, options).retryOverload(io);
  const path = `${folder}/differences`;
  const found = await writeDifferences(io, path, { past, client, options }).catch((error) => {
    // The stream of present keys stands still during a long run of deleted keys, so it can lose its version.
    if (!isVacuumed(error)) throw error;
    io.writeError(
      "the comparison outlasted the retention period, retrying with a copy of the present keys\n",
    );
    return writeDifferences(io, path, { past, client, options, copiesPresent: true });
  });
  const { deleted, changed, expired } = found;
  const counts = { deleted, changed, new: found.new, expired };
  const wanted: ReadonlySet<ChangeKind> = new Set<ChangeKind>([
    "deleted",
    "changed",
    ...(options.deleteNew === true ? ["new" as const] : []),
    ...(options.renewTtl === true ? ["expired" as const] : []),
  ]);
  const total = [...wanted].reduce((sum, kind) => sum + counts[kind], 0);
  const isPreviewed = options.diff === true || (options.yes !== true && io.isInputTerminal);
  const target = prefixText(options.intoPrefix ?? options.prefix, options.keyBase64);
  const taken = !isPreviewed || total === 0 ? new Set<string>() : await findTakenValues(client, {
    range: rangeOf(target, options.isExactKey),
    async *writes() {
      for await (const one of differencesIn(path)) if (wanted.has(one.kind)) yield one;
    },
    warn: (text) => io.writeError(`warning: ${text}\n`),
  });
  await showDifferences(io, path, { counts, options, taken, origin: past.origin });
  for (const notice of noticesOf(found)) io.writeError(`${notice}\n`);
  if (options.output !== "json" && options.intoPrefix === undefined && changed > 0) {
    io.writeError(
      `the restore overwrites ${counted(changed, "key")} that changed since, whoever wrote them; ` +
        "to revert only some writes, use `ankylo undo`\n",
    );
  }
  if (options.diff === true) return;
  if (total === 0) {
    io.writeError("nothing to restore\n");
    return checkNoneReceived(found);
  }
  if (
    options.yes !== true && io.isInputTerminal && !io.confirm(`Write ${counted(total, "key")}?`)
  ) {
    throw new CliError("cancelled", "Restore cancelled");
  }
  const writing = { client, wanted, label: `restore to ${timeText(past.version)}` };
  const done: Written = { writtenCount: 0, left: [], taken: new Set(), versionstamp: null };
  await writeBack(io, differencesIn(path), { ...writing, total, done });
  // A later step may have released a unique value.
  for (let before = 0; done.taken.size > 0 && done.writtenCount > before;) {
    const again = differencesIn(path, done.taken);
    [before, done.taken] = [done.writtenCount, new Set()];
    await writeBack(io, again, { ...writing, total, done });
  }
  const { writtenCount, left, versionstamp } = done;
  const notUnique = [...done.taken].map((keyBase64) => shownKey({ keyBase64 }));
  if (options.output === "json") {
    const skipped = Object.fromEntries(
      skipReasons.filter((reason) => found[reason] > 0).map((reason) => [reason, found[reason]]),
    );
    const conflicts = notUnique.length > 0 && { notUnique };
    await printJson(io, { restored: writtenCount, left, versionstamp, ...skipped, ...conflicts });
  } else {
    await io.write(`restored ${counted(writtenCount, "key")}\n`);
    await printSkipped(io, left, "that changed during the restore");
    await printSkipped(io, notUnique, "whose unique value is taken");
  }
  if (notUnique.length === 0) {
    if (left.length === 0) return checkNoneReceived(found);
    const skipped = `The restore skipped ${
      counted(left.length, "key")
    }; run it again to overwrite them`;
    throw new CliError("keys_skipped", skipped, { exitCode: exitCodes.incomplete });
  }
  const message = `Cannot restore ${
    counted(notUnique.length, "key")
  }: another key has the unique value`;
  throw new CliError("not_unique", message);
}

function checkNoneReceived({ received }: Counts): void {
  if (received === 0) return;
  const message = `The restore skipped ${counted(received, "key")} that a linked site has changed`;
  throw new CliError("keys_skipped", message, { exitCode: exitCodes.incomplete });
}

async function printSkipped(io: CliIo, keys: readonly string[], reason: string): Promise<void> {
  if (keys.length > 0) await io.write(`skipped ${grouped(keys.length)} ${reason}:\n`);
  for (const key of keys) await io.write(`  ${visible(key)}\n`);
}

/** Reports the keys that a partial restore leaves out. */
export function leasedText(count: number): string {
  return `skipped ${
    counted(count, "key")
  } attached to leases, which only a full restore brings back`;
}

/** Describes the keys that will not be as they were. */
function noticesOf(counts: Counts): string[] {
  const { leased, locked, extended, existingJobs, runningJobs, undecidedJobs, restoredLocks } =
    counts;
  return [
    leased > 0 && leasedText(leased),
    locked > 0 && `skipped ${counted(locked, "lock")} held at present`,
    extended > 0 && `kept the longer TTL of ${counted(extended, "key")} with an unchanged value`,
    counts.received > 0 &&
    `skipped ${counted(counts.received, "key")} that a linked site may have written before ` +
      "the target; restore them at the site that wrote them, or copy them with --into-prefix: " +
      counts.receivedKeys.map(visible).join(", ") +
      (counts.received > shownCountMax ? " and others" : ""),
    existingJobs > 0 && `skipped ${counted(existingJobs, "job")} still in a queue`,
    runningJobs > 0 && `kept ${counted(runningJobs, "new job")} that workers have at present`,
    undecidedJobs > 0 &&
    `kept ${
      counted(undecidedJobs, "job")
    } that may only have moved; restore the whole queue, or purge it`,
    restoredLocks > 0 &&
    `${
      counted(restoredLocks, "lock")
    } to restore will have no holder, and block others until expiry`,
  ].filter((notice) => notice !== false);
}

function isVacuumed(error: unknown): boolean {
  return error instanceof CliError &&
    (error.code === "version_vacuumed" || isVacuumed(error.cause));
}

/** Compares then and now, and writes each difference as a line. Returns their numbers. */
async function writeDifferences(
  io: CliIo,
  path: string,
  { past, client, options, copiesPresent = false }: {
    readonly past: PastKeys;
    readonly client: ServerCalls;
    readonly options: PrefixOptions;
    /** A last resort: the copy is unencrypted and larger than the prefix, and `TMPDIR` may be in memory. */
    readonly copiesPresent?: boolean;
  },
): Promise<Counts> {
  const { keyBase64, isExactKey } = options;
  const prefix = prefixText(options.prefix, keyBase64);
  const target = options.intoPrefix === undefined
    ? prefix
    : prefixText(options.intoPrefix, keyBase64);
  const counts = {
    deleted: 0,
    changed: 0,
    new: 0,
    expired: 0,
    leased: 0,
    locked: 0,
    extended: 0,
    received: 0,
    receivedKeys: [] as string[],
    existingJobs: 0,
    runningJobs: 0,
    undecidedJobs: 0,
    restoredLocks: 0,
  };
  const query = queryOf({ ...rangeOf(target, isExactKey), exact: "true" });
  using phases = new DisposableStack();
  let comparing: Progress | undefined;
  const presentLines = async function* (): AsyncGenerator<string, void, undefined> {
    const lines = client.lines(`/v1/kv${query}`, { withRoleTypes: true });
    if (copiesPresent) {
      using reading = new Progress(io, { unit: "present keys read", isDeferred: true });
      await writeLines(`${path}.present`, withProgress(lines, reading));
    }
    comparing = phases.use(new Progress(io, { unit: "keys compared", isDeferred: true }));
    yield* copiesPresent ? linesOf(`${path}.present`) : lines;
  };
  const now = exactEntries(presentLines());
  const onKey = (): void => comparing?.add(1);
  const moved = { prefix, target, to: past.version, renews: options.renewTtl === true };
  const then = past.entries();
  using jobs = new JobRestore(client, {
    covers: (queue) => isExactKey !== true && queue.startsWith(target),
    deletesNew: options.deleteNew === true,
  });
  const count = ({ kind, skipped, wasLock }: Difference): void => {
    counts[skipped ?? kind]++;
    if (skipped !== undefined) return;
    if (wasLock && (kind !== "expired" || moved.renews)) counts.restoredLocks++;
  };
  const compared = async function* () {
    for await (const found of differences(then, () => now, { ...moved, onKey })) {
      // This byte continues the last part of a tuple; see `tupleEnd`.
      if (options.keyFormat === "tuple" && atob(found.keyBase64)[target.length] === "\xff") {
        continue;
      }
      const isWritten = found.skipped === undefined && (found.kind !== "new" || options.deleteNew);
      const isKept = isWritten && await past.keeps?.(atob(found.keyBase64));
      if (isKept && counts.received++ < shownCountMax) counts.receivedKeys.push(shownKey(found));
      const difference = isKept ? undefined : jobs.note(found);
      if (difference === undefined) continue;
      if (!mayBeJob(difference)) count(difference);
      if (difference.skipped === undefined) {
        yield JSON.stringify({ ...difference, present: undefined });
      }
    }
  };
  try {
    await writeLines(path, compared());
  } finally {
    await then.return();
    await now.return();
  }
  if (!jobs.hasJobs) return counts;
  const undecided = `${path}.undecided`;
  await Deno.rename(path, undecided);
  const decided = async function* () {
    for await (const difference of jobs.decide(differencesIn(undecided))) {
      if (mayBeJob(difference)) count(difference);
      if (difference.skipped === undefined) yield JSON.stringify({ ...difference, job: undefined });
    }
  };
  await writeLines(path, decided());
  return counts;
}

async function* withProgress(
  lines: AsyncIterable<string>,
  progress: Progress,
): AsyncGenerator<string, void, undefined> {
  for await (const line of lines) {
    progress.add(1);
    yield line;
  }
}

/** Prints the numbers of the differences, and the first of them; as JSON all of them. */
async function showDifferences(
  io: CliIo,
  path: string,
  { counts, options, taken, origin }: {
    /** The keys whose unique value is taken, in base64. */
    readonly taken: ReadonlySet<string>;
    readonly origin: PastKeys["origin"];
    readonly counts: Readonly<Record<ChangeKind, number>>;
    readonly options: PrefixOptions;
  },
): Promise<void> {
  const isJson = options.output === "json";
  if (isJson && options.diff !== true) return;
  const rows: string[][] = [];
  await printInPieces(io, async (print) => {
    for await (const { kind, keyBase64, then, now } of differencesIn(path)) {
      if (isJson) {
        const conflict = taken.has(keyBase64) && { notUnique: true };
        await print(
          jsonLine({ change: kind, ...keyDetails(atob(keyBase64)), then, now, ...conflict }),
        );
      } else if (
        rows.push([changeTexts[kind], shownKey({ keyBase64 }), then ?? "", now ?? ""]) ===
        shownCountMax
      ) break;
    }
  });
  if (isJson) return;
  if (rows.length > 0) {
    await printTable(io, ["change", "key", `${origin} version`, "current version"], rows);
  }
  const total = Object.values(counts).reduce((sum, count) => sum + count, 0);
  const shown = total > rows.length ? `, of which ${rows.length} are shown` : "";
  const numbers = Object.entries(counts).map(([kind, count]) =>
    `${grouped(count)} ${changeTexts[kind as ChangeKind]}`
  );
  await io.write(`${numbers.join(", ")}${shown}\n`);
  if (taken.size === 0) return;
  await io.write(`will skip ${grouped(taken.size)} whose unique value is taken:\n`);
  for (const keyBase64 of taken.values().take(shownCountMax)) {
    await io.write(`  ${visible(shownKey({ keyBase64 }))}\n`);
  }
}

/** Writes the values of then back, in as few transactions as possible. */
async function writeBack(
  io: CliIo,
  differences: AsyncIterable<Difference>,
  { client, wanted, total, label, done }: {
    readonly done: Written;
    readonly client: ServerCalls;
    readonly wanted: ReadonlySet<ChangeKind>;
    readonly total: number;
    /** Names the commits in the history. */
    readonly label: string;
  },
): Promise<void> {
  using progress = new Progress(io, { unit: "keys", total });
  let step: Difference[] = [];
  let length = 0;
  let checkCount = 0;
  let tookMs = 0;
  // A request declares one role for all its keys with the names of items.
  let stepRole: ItemRole | undefined;
  const commit = async () => {
    if (step.length === 0) return;
    // As long as the last one took.
    if (tookMs > 0) await new Promise((resolve) => setTimeout(resolve, tookMs));
    const startMs = performance.now();
    await commitStep(client, step, { label, role: stepRole ?? "job", done });
    tookMs = performance.now() - startMs;
    progress.update(done.writtenCount + done.left.length + done.taken.size);
    step = [];
    stepRole = undefined;
    length = checkCount = 0;
  };
  try {
    for await (const difference of differences) {
      if (!wanted.has(difference.kind)) continue;
      const { value, keyBase64, writes } = difference;
      const added = (value?.valueBase64.length ?? 0) + keyBase64.length +
        (writes === undefined ? 0 : JSON.stringify(writes).length);
      const addedChecks = 1 + (writes?.checks.length ?? 0);
      const role = value && isItemKey(atob(keyBase64)) ? roleInType(value) : undefined;
      if (role && stepRole && role !== stepRole) await commit();
      if (checkCount + addedChecks > transactionCheckCountMax || length + added > stepLengthMax) {
        await commit();
      }
      step.push(difference);
      stepRole ??= role;
      length += added;
      checkCount += addedChecks;
    }
    await commit();
  } catch (error) {
    const { writtenCount } = done;
    if (writtenCount > 0) {
      io.writeError(
        `${grouped(writtenCount)} keys were restored; run the command again to restore the rest\n`,
      );
    }
    throw error;
  }
}

/**
 * Writes some keys in one transaction, without those that have changed since the difference was taken. If a unique value
 * is taken, it halves the step until it has found the key.
 */
async function commitStep(
  client: ServerCalls,
  step: readonly Difference[],
  options: { readonly label: string; readonly role: ItemRole; readonly done: Written },
): Promise<void> {
  const { label, role, done } = options;
  let rest = step;
  while (rest.length > 0) {
    const checks = rest.map(({ keyBase64, now }) => ({ keyBase64, versionstamp: now }));
    /** The position in `rest` that each check belongs to. */
    const owners = [...rest.keys()];
    const mutations = rest.map(mutationOf);
    for (const [at, { writes }] of rest.entries()) {
      if (writes === undefined) continue;
      checks.push(...writes.checks);
      owners.push(...writes.checks.map(() => at));
      mutations.push(...writes.mutations);
    }
    const answer = await client.json("/v1/txn", {
      method: "POST",
      headers: { ...bulkTimeout, prefer: `${verbatimPreference}, ${rolePreference}${role}` },
      json: { checks, mutations, label },
      accepted: [400, 409],
    });
    if (answer.ok === true) {
      done.writtenCount += rest.length;
      done.versionstamp = String(answer.versionstamp);
      return;
    }
    if (answer.code === "not_unique") {
      if (rest.length === 1) return void done.taken.add(rest[0].keyBase64);
      await commitStep(client, rest.slice(0, rest.length >> 1), options);
      return await commitStep(client, rest.slice(rest.length >> 1), options);
    }
    const failed = new Set((answer.failedChecks as number[] | undefined)?.map((at) => owners[at]));
    if (failed.size === 0) throw new CliError(String(answer.code), String(answer.detail));
    done.left.push(
      ...rest.filter((_, at) => failed.has(at)).map(({ keyBase64 }) => shownKey({ keyBase64 })),
    );
    rest = rest.filter((_, at) => !failed.has(at));
  }
}

function mutationOf({ keyBase64, value, expiresAt }: Difference): object {
  if (value === undefined) return { op: "delete", keyBase64 };
  return { op: "set", keyBase64, ...withoutRoleType(value), ttl: expiresAt && ttlText(expiresAt) };
}

/** Returns the time that a value has left. Rounded up: it may live a moment too long, but never too short. */
function ttlText(expiresAt: number): string {
  return remainingTtl(Math.max(ttlMsMin, expiresAt / 1_000 - Date.now()));
}

/** @param keys Selects some, in base64. */
async function* differencesIn(
  path: string,
  keys?: ReadonlySet<string>,
): AsyncGenerator<Difference, void, undefined> {
  for await (const line of linesOf(path)) {
    const difference: Difference = JSON.parse(line);
    if (keys?.has(difference.keyBase64) ?? true) yield difference;
  }
}
