/**
 * Planted bugs: changes of one line, made in a copy of the tree. The tests named beside each must fail.
 *
 * A change that no longer fits the tree counts as a failure, so the tables have to follow the code.
 *
 * @module
 */
import * as fs from "node:fs";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { runTests, simulatorFlags, type TestRun } from "../gate/test_run.ts";
import { defaultSeed, type RunSettings } from "../support/run_settings.ts";
import type { Kill } from "./kills.ts";

/** A change of one place. */
export interface Change {
  readonly file: string;
  /** Text that stands in the file exactly once. */
  readonly find: string;
  readonly replace: string;
}

/** One bug, and the tests that must see it. */
export interface PlantedBug extends Change {
  /** The bug in words. */
  readonly name: string;
  /** Further changes, if one place is not enough. */
  readonly more?: readonly Change[];
  /** Test files, run one after the other until a test fails. */
  readonly tests: readonly string[];
  /** Runs only those of their tests that have this in their name. */
  readonly filter?: string;
}

/** Outcome of one bug. */
export interface MutantResult {
  readonly bug: PlantedBug;
  readonly outcome: "caught" | "missed" | "does_not_fit" | "broken";
  /** The first test and case that failed, if they are known. */
  readonly kill?: Kill;
  /** How the outcome was reached. */
  readonly detail: string;
  readonly seconds: number;
}

/** Options of `MutantRunner.plant`. */
export interface PlantOptions {
  /** Tried before the search. */
  readonly recorded?: Kill;
  /** The cases that the search tries; all by default. */
  readonly tier?: RunSettings["tier"];
  /** The time limit of the search, and of the replay. */
  readonly timeoutMs?: number;
}

type Verdict = Omit<MutantResult, "bug" | "seconds">;

/** A case takes longer to pass than to fail, so the run without the mutant has its own limit, against a hang. */
const controlMsMax = 1_800_000;

/** The part of the tree that tests need. */
const copied = [
  "CHANGELOG.md",
  "client",
  "consensus",
  "deno.json",
  "deno.lock",
  "server",
  "sharding",
  "storage",
  "tests",
];

/** Plants bugs in copies of the tree. It reuses the copies, because Deno caches compiled modules by path. */
export class MutantRunner implements Disposable {
  readonly #idleRoots: string[] = [];

  /** Replays the recorded kill of a bug, and otherwise runs its tests until one fails. Calls may overlap. */
  async plant(bug: PlantedBug, options: PlantOptions = {}): Promise<MutantResult> {
    const root = this.#idleRoots.pop() ?? copyTree();
    const startMs = performance.now();
    try {
      let verdict = await attempt(root, bug, options);
      if (options.recorded !== undefined && verdict.outcome !== "caught") {
        verdict = await attempt(root, bug, { ...options, recorded: undefined });
      }
      return { bug, ...verdict, seconds: (performance.now() - startMs) / 1_000 };
    } finally {
      this.#idleRoots.push(root);
    }
  }

  [Symbol.dispose](): void {
    for (const root of this.#idleRoots.splice(0)) fs.rmSync(root, { recursive: true, force: true });
  }
}

/** Tells whether a bug can be planted in the tree below a folder, and its tests are there. */
export function fits(root: string, bug: PlantedBug): boolean {
  const isThere = ({ file, find, replace }: Change) => {
    const path = join(root, file);
    const sound = fs.existsSync(path) ? fs.readFileSync(path, "utf8") : "";
    return sound.split(find).length === 2 && find !== replace;
  };
  return [bug, ...bug.more ?? []].every(isThere) &&
    bug.tests.every((test) => fs.existsSync(join(root, test)));
}

function copyTree(): string {
  const root = fs.mkdtempSync(join(tmpdir(), "ankylo-mutant-"));
  for (const name of copied) fs.cpSync(name, join(root, name), { recursive: true });
  // The differential test reads the previous release from the history.
  fs.symlinkSync(resolve(".git"), join(root, ".git"));
  return root;
}

/** Runs only the recorded case if there is one, and otherwise the search. */
async function attempt(root: string, bug: PlantedBug, options: PlantOptions): Promise<Verdict> {
  if (!fits(root, bug)) return { outcome: "does_not_fit", detail: "" };
  using changes = applyChanges(root, bug);
  const run = await runTestsOf(root, bug, options);
  changes.dispose();
  if (run.succeeded) return { outcome: "missed", detail: "every case passed" };
  if (!run.output.includes("FAILED")) {
    // A bug that keeps the tests from being loaded proves nothing about them.
    return run.isTimedOut
      ? { outcome: "missed", detail: "no case failed within the time limit" }
      : { outcome: "broken", detail: run.output.slice(-300) };
  }
  const kill = options.recorded ?? firstKill(run);
  if (kill !== undefined && kill.caseNumber > 0) {
    // The gate may never run this case, so it is not known to pass.
    const control = await runTestsOf(root, bug, {
      ...options,
      recorded: kill,
      timeoutMs: controlMsMax,
    });
    if (!control.succeeded) return { outcome: "broken", kill, detail: "fails without the mutant" };
  }
  return { outcome: "caught", kill, detail: options.recorded ? "replayed" : "searched" };
}

/** Changes the files until the result is disposed. */
function applyChanges(root: string, bug: PlantedBug): DisposableStack {
  using changes = new DisposableStack();
  for (const { file, find, replace } of [bug, ...bug.more ?? []]) {
    const path = join(root, file);
    const before = fs.readFileSync(path, "utf8");
    fs.writeFileSync(path, before.replace(find, () => replace));
    changes.defer(() => fs.writeFileSync(path, before));
  }
  return changes.move();
}

async function runTestsOf(
  root: string,
  bug: PlantedBug,
  { recorded, tier = "whole", timeoutMs }: PlantOptions,
): Promise<TestRun & { readonly isTimedOut: boolean }> {
  const flags = [simulatorFlags, "--lock=deno.lock", "--frozen", "-A", "--no-check", "--fail-fast"];
  const signal = timeoutMs === undefined ? undefined : AbortSignal.timeout(timeoutMs);
  const run = await runTests(["test", ...flags, ...bug.tests], {
    // With a fixed seed, a case catches a bug in every run or in none.
    settings: { tier, seed: defaultSeed, caseNumber: recorded?.caseNumber ?? 0 },
    filter: recorded ? `/^${RegExp.escape(recorded.test)}$/` : bug.filter,
    cwd: root,
    env: { ANKYLO_HTTP_WORKERS: "0" },
    signal,
  });
  return { ...run, isTimedOut: signal?.aborted ?? false };
}

function firstKill({ results, samples }: TestRun): Kill | undefined {
  const sample = samples.find(({ failedCase }) => failedCase > 0);
  const failed = results.filter(({ outcome, isStep }) => outcome === "failed" && !isStep);
  if (sample !== undefined && failed.some(({ name }) => name === sample.name)) {
    return { test: sample.name, caseNumber: sample.failedCase };
  }
  return failed.length > 0 ? { test: failed[0].name, caseNumber: 0 } : undefined;
}

/** Returns one line of the table of outcomes. */
export function resultRow({ bug, outcome, kill, detail, seconds }: MutantResult): string {
  const words = [outcome === "caught" ? outcome : outcome.toUpperCase()];
  if (detail !== "") words.push(`(${detail})`);
  if (kill?.caseNumber) words.push(`case ${kill.caseNumber} of`);
  if (kill !== undefined) words.push(`"${kill.test}"`);
  return `${seconds.toFixed(1).padStart(6)} s  ${bug.name.padEnd(52)} ${words.join(" ")}`;
}
