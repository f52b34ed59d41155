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
import { defaultSeed, environmentOf } from "../support/run_settings.ts";
import { isLongRun, withShare } from "../support/share.ts";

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

/** The simulator needs a minute for some bugs; with all its seeds it takes longer than this. */
const runMsMax = 600_000;

/** Plants bugs one after another in one copy of the tree, and yields the outcome of each. */
export async function* plantEach(bugs: Iterable<PlantedBug>): AsyncGenerator<MutantResult, void> {
  const root = fs.mkdtempSync(join(tmpdir(), "ankylo-mutant-"));
  try {
    for (const name of copied) fs.cpSync(name, join(root, name), { recursive: true });
    for (const bug of bugs) yield await plant(root, bug);
  } finally {
    fs.rmSync(root, { recursive: true, force: true });
  }
}

/** Makes a long test in which each bug of a table must be caught. CI plants `ci` of them. */
export function testBugs(title: string, bugs: readonly PlantedBug[], { ci = 1 } = {}): void {
  Deno.test({
    name: `planted bugs of ${title} are caught`,
    ignore: !isLongRun,
    fn: withShare({ few: 1, ci }, async (share) => {
      for await (const result of plantEach(share.of(bugs))) {
        if (result.outcome !== "caught") throw new Error(resultRow(result));
      }
    }),
  });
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

async function plant(root: string, bug: PlantedBug): Promise<MutantResult> {
  if (!fits(root, bug)) return { bug, outcome: "does_not_fit", caughtBy: "", seconds: 0 };
  using planted = new DisposableStack();
  for (const { file, find, replace } of [bug, ...bug.more ?? []]) {
    const path = join(root, file);
    const before = fs.readFileSync(path, "utf8");
    fs.writeFileSync(path, before.replace(find, () => replace));
    planted.defer(() => fs.writeFileSync(path, before));
  }
  const filter = bug.filter === undefined ? [] : ["--filter", bug.filter];
  const startMs = performance.now();
  const { success, stdout, stderr } = await new Deno.Command(Deno.execPath(), {
    args: [
      "test",
      "--lock=deno.lock",
      "--frozen",
      "-A",
      "--no-check",
      "--fail-fast",
      ...filter,
      ...bug.tests,
    ],
    cwd: root,
    // With a fixed seed, a bug is caught in every run or in none.
    env: { NO_COLOR: "1", ...environmentOf({ tier: "whole", seed: defaultSeed, caseNumber: 0 }) },
    signal: AbortSignal.timeout(runMsMax),
  }).output();
  const seconds = (performance.now() - startMs) / 1_000;
  const output = new TextDecoder().decode(stdout) + new TextDecoder().decode(stderr);
  const failed = /^(.*?) \.\.\..*FAILED/m.exec(output)?.[1];
  // A bug that keeps the tests from being loaded proves nothing about them.
  const outcome = success ? "missed" : output.includes("FAILED") ? "caught" : "broken";
  return { bug, outcome, caughtBy: failed ?? output.slice(-300), seconds };
}

/** Returns one line of the table of outcomes. */
export function resultRow({ bug, outcome, caughtBy, seconds }: MutantResult): string {
  const test = outcome === "caught" ? caughtBy : outcome.toUpperCase();
  return `${seconds.toFixed(1).padStart(6)} s  ${bug.name.padEnd(52)} ${test}`;
}
