/**
 * Checks that the state after a restart follows from the answers before.
 *
 * Every acknowledged command is there. Those whose outcome nobody heard lay behind them in one log, of
 * which a prefix is there. Nothing else is. The histories of the keys tell which versions they got
 * and what each wrote. The final state is not enough, since several orders can lead to it.
 *
 * The log has them in the order in which they were asked, except that a command which reads before it
 * is proposed may enter it later, or never (`mayWait`). No command overtakes one that does not wait.
 *
 * @module
 */
import { AssertionError, ok } from "node:assert/strict";
import { InvariantError } from "../../../storage/env/invariant.ts";
import { ConsensusError } from "../../../consensus/errors.ts";
import { footprint } from "../../../sharding/shard/commands/command.ts";
import { ShardError } from "../../../sharding/shard/model/errors.ts";
import type { Commit, History, HistoryEntry } from "./history.ts";
import { lineOf, Model } from "./model.ts";

/** The leader probes a command with more keys in slices, even if it only writes. */
const unprobedKeyCountMax = 8;

/** Facts before a restart. */
export interface Expectation {
  /** The state after every acknowledged command. Not modified. */
  readonly acknowledged: Model;
  /** Commands without an answer, in the order in which they were asked. */
  readonly unknown: readonly HistoryEntry[];
}

/** A commit as the histories of its keys tell of it. */
export interface ToldCommit {
  readonly version: number;
  /** One line per key that it set or deleted, as `lineOf` prints it, in any order. */
  readonly lines: readonly string[];
}

/** State of a node after a restart. */
export interface FoundState {
  /** One line per key, as a `Model` prints it. */
  readonly lines: readonly string[];
  /** At which version it was looked at. */
  readonly version: number;
  /** The retention rules, as a `Model` prints them. */
  readonly ruleLines: readonly string[];
  /** The commits behind the acknowledged ones, up to that version, without expiries. */
  readonly tail: readonly ToldCommit[];
}

/** Result of the check. */
export interface Recovered {
  /** The state that was found. */
  readonly model: Model;
  /** Number of unknown commands that must have been applied. */
  readonly appliedCount: number;
  /** Those of them that changed something. */
  readonly commits: readonly Commit[];
}

/** Returns what the answers of a history allow a restart to find. */
export function expectationOf(history: History, start: Model = new Model()): Expectation {
  const commits = history.explain(start);
  return { acknowledged: commits.at(-1)?.model ?? start, unknown: unknownOf(history) };
}

/** Returns the commands of which nobody heard what became of them. */
export function unknownOf(history: History): HistoryEntry[] {
  for (const { error } of history.entries) if (error !== undefined) worldsFailure(error);
  return history.entries.filter(({ result, error }) => {
    if (result !== undefined) return false;
    return !(error instanceof ShardError) || error.code === "outcome_unknown";
  });
}

/** Looks at what a node holds, and how it came to what nobody was told of. */
export function findState(
  node: { found(options: { keys: Iterable<string>; behind: number }): Promise<FoundState> },
  expectation: Expectation,
): Promise<FoundState> {
  return node.found({ keys: keysOf(expectation), behind: expectation.acknowledged.version });
}

/** Returns all keys that may be there. */
export function keysOf({ acknowledged, unknown }: Expectation): Set<string> {
  const keys = new Set(acknowledged.keysEver());
  for (const { command } of unknown) {
    if ("key" in command) keys.add(command.key);
    if (command.kind === "transaction") { for (const { key } of command.mutations) keys.add(key); }
  }
  return keys;
}

/** Takes the world's failures as they are, and throws on what a fault must never bring about. */
export function worldsFailure(error: unknown): void {
  if (error instanceof InvariantError || error instanceof TypeError) throw error;
  if (error instanceof AssertionError) throw error;
  // No fault takes away what a member has acknowledged, unnoticed.
  if (error instanceof ConsensusError && error.code === "lost_entries") throw error;
  // Whoever asks for a version that may be gone looks at the refusal by himself.
  const isVersion = error instanceof ShardError &&
    (error.code === "version_vacuumed" || error.code === "version_to_come");
  if (isVersion) throw error;
  ok(error instanceof Error, `Not an error: ${String(error)}`);
}

/**
 * Finds the prefix of a log of the unknown commands that explains what was found.
 *
 * @throws {AssertionError} where none does.
 */
export function explainRecovered(found: FoundState, expectation: Expectation): Recovered {
  const { acknowledged, unknown } = expectation;
  const explained = explainFrom(
    { model: acknowledged, commits: [], appliedCount: 0 },
    { found, unknown },
  );
  if (explained !== undefined) return explained;
  throw new AssertionError({
    message: `No prefix of ${unknown.length} unknown commands explains what was found at ` +
      `${found.version}, with ${JSON.stringify(found.tail)} behind ${acknowledged.version}:\n` +
      differences(acknowledged.lines(found.version), found.lines).join("\n"),
  });
}

/** Goes on from some applied commands, with each of the other `unknown` ones that can be next. */
function explainFrom(
  so: Recovered,
  wanted: { readonly found: FoundState; readonly unknown: readonly HistoryEntry[] },
): Recovered | undefined {
  const { found, unknown } = wanted;
  if (so.commits.length === found.tail.length && isFound(so.model, found)) return so;
  for (const [index, entry] of unknown.entries()) {
    for (const next of outcomesOf(entry, so, found)) {
      const explained = explainFrom(next, { found, unknown: unknown.toSpliced(index, 1) });
      if (explained !== undefined) return explained;
    }
    if (!mayWait(entry)) break;
  }
  return undefined;
}

/** Yields what applying a command next can lead to: the next commit that was told, or no changed key. */
function* outcomesOf(entry: HistoryEntry, so: Recovered, found: FoundState): Generator<Recovered> {
  const { command, request } = entry;
  const { model, commits } = so;
  const appliedCount = so.appliedCount + 1;
  const told = found.tail.at(commits.length);
  if (told !== undefined && told.version > model.version) {
    const next = model.clone();
    next.apply(command, told.version, request);
    if (isTold(next, told)) {
      const commit = { entry, version: told.version, changes: next.changes, model: next };
      yield { model: next, commits: [...commits, commit], appliedCount };
    }
  }
  // Without an effect it looks like one that still waits. Trying both would take factorial time.
  if (mayWait(entry) && command.kind !== "retention") return;
  // It changed no key, at the first or the last version that it can have had.
  for (const version of [model.version + 1, (told?.version ?? found.version) - 1]) {
    const next = model.clone();
    next.apply(command, version, request);
    if (next.changes.length > 0) continue;
    next.version = model.version;
    yield { model: next, commits, appliedCount };
    return;
  }
}

/**
 * Tells whether later commands can enter the log first. The leader reads ahead what a command will
 * read, which may pause or wait for the disk (`probeInSlices`). A revert also waits for its version.
 */
function mayWait({ command, request }: HistoryEntry): boolean {
  const { reads, writes, range, past } = footprint(command);
  return (request ?? range ?? past) !== undefined || reads.length > 0 ||
    writes.length > unprobedKeyCountMax;
}

function isFound(model: Model, found: FoundState): boolean {
  return model.isShown(found.lines, found.version) &&
    model.ruleLines().join("\n") === found.ruleLines.join("\n");
}

/** Tells whether the last command of a model wrote the same keys and values as a commit. */
function isTold(model: Model, told: ToldCommit): boolean {
  const lines = model.changes.map(({ key }) => lineOf(key, model.entry(key)?.value));
  return lines.sort().join("\n") === told.lines.toSorted().join("\n");
}

/** Returns where two states differ, for a report. */
export function differences(wanted: readonly string[], found: readonly string[]): string[] {
  const brief = (line: string) => line.length > 160 ? `${line.slice(0, 160)}…` : line;
  return [
    ...wanted.filter((line) => !found.includes(line)).map((line) => `  missing ${brief(line)}`),
    ...found.filter((line) => !wanted.includes(line)).map((line) => `  found   ${brief(line)}`),
  ].slice(0, 12);
}
