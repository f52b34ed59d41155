/**
 * Planted bugs: changes of one line, made in a copy of the tree. The tests named beside each must fail.
 *
 * A change that no longer fits the tree counts as a failure, so the tables have to follow the code.
 *
 * @module
 */
import * as fs from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { runProcess } from "../gate/processes.ts";
import { simulatorFlags } from "../gate/test_run.ts";
import { defaultSeed, environmentOf, type RunSettings } from "../support/run_settings.ts";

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
  /** The first test that failed. */
  readonly caughtBy: string;
  readonly seconds: number;
}

/** The part of the tree that tests need. */
const copied = [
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
  readonly #settings: RunSettings;
  readonly #idleRoots: string[] = [];

  /** @param tier The cases that may catch a bug. */
  constructor(tier: RunSettings["tier"] = "whole") {
    // With a fixed seed, a bug is caught in every run or in none.
    this.#settings = { tier, seed: defaultSeed, caseNumber: 0 };
  }

  /** Runs the tests of a bug until one fails. Calls may overlap. */
  async plant(bug: PlantedBug, signal?: AbortSignal): Promise<MutantResult> {
    const root = this.#idleRoots.pop() ?? copyTree();
    try {
      return await plant(root, bug, { settings: this.#settings, signal });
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
  return root;
}

async function plant(
  root: string,
  bug: PlantedBug,
  { settings, signal }: { readonly settings: RunSettings; readonly signal?: AbortSignal },
): Promise<MutantResult> {
  if (!fits(root, bug)) return { bug, outcome: "does_not_fit", caughtBy: "", seconds: 0 };
  using planted = new DisposableStack();
  for (const { file, find, replace } of [bug, ...bug.more ?? []]) {
    const path = join(root, file);
    const before = fs.readFileSync(path, "utf8");
    fs.writeFileSync(path, before.replace(find, () => replace));
    planted.defer(() => fs.writeFileSync(path, before));
  }
  const filter = bug.filter === undefined ? [] : ["--filter", bug.filter];
  const flags = [simulatorFlags, "--lock=deno.lock", "--frozen", "-A", "--no-check", "--fail-fast"];
  const { succeeded, output, seconds } = await runProcess(
    ["deno", "test", ...flags, ...filter, ...bug.tests],
    { cwd: root, env: { ...environmentOf(settings), ANKYLO_FRONTS: "0" }, signal },
  );
  const failed = /^(.*?) \.\.\..*FAILED/m.exec(output)?.[1];
  // A bug that keeps the tests from being loaded proves nothing about them.
  const outcome = succeeded ? "missed" : output.includes("FAILED") ? "caught" : "broken";
  return { bug, outcome, caughtBy: failed ?? output.slice(-300), seconds };
}

/** Returns one line of the table of outcomes. */
export function resultRow({ bug, outcome, caughtBy, seconds }: MutantResult): string {
  const test = outcome === "caught" ? caughtBy : outcome.toUpperCase();
  return `${seconds.toFixed(1).padStart(6)} s  ${bug.name.padEnd(52)} ${test}`;
}
