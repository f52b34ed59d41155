/**
 * Long tests: those with more cases than every run has time for, such as the seeds of a simulation, the
 * points of a crash, or the planted bugs.
 *
 * `deno task test` runs a few cases of each. `deno task long` gives each file some seconds, and a test
 * goes on with further cases until they are up. The commit draws the cases, so that a run repeats itself
 * and the next commit runs others. A failure names the command that repeats its case.
 *
 * @module
 */
import { crc32 } from "node:zlib";
import { SeededRandom } from "../../storage/env/mod.ts";

const environment = {
  /** Seconds that the long tests of one file have together; `Infinity` runs all cases. */
  seconds: Number(Deno.env.get("ANKYLO_TEST_SECONDS") ?? 0),
  /** The number of the one case to run, as a failure has named it. */
  caseNumber: Number(Deno.env.get("ANKYLO_TEST_CASE") ?? 0),
};

/** False in `deno task test`, which leaves out tests of a minute that have a single case. */
export const isLongRun = environment.seconds > 0 || environment.caseNumber > 0;

/** True only in `deno task long` without a limit, which also runs the slowest and largest tests. */
export const isWholeRun = environment.seconds === Infinity;

const startMs = performance.now();
let testCount = 0;
let drawCount = 0;
let loadingPath: string | undefined;
let commitId: string | undefined;

/** Notes that the next test file of an isolate is loaded, so that it draws its rows as it would alone. */
export function beginFile(path: string): void {
  loadingPath = path;
  drawCount = 0;
}

/** The cases that one run of a long test takes. */
export class Share {
  /** True once a loop has taken every case. Only then do counts over all cases mean anything. */
  isWhole = false;
  /** The case that is under way, from 1. */
  caseNumber = 0;
  readonly #few: number;
  readonly #endMs: number;
  readonly #name: string;

  /**
   * @param few Cases that every run takes, however little time there is.
   * @param options.name Draws the cases, together with the commit.
   */
  constructor(few: number, options: { readonly name: string; readonly endMs: number }) {
    this.#few = few;
    this.#name = options.name;
    this.#endMs = options.endMs;
  }

  /** Yields cases in the order of the draw until the time is up. Called once in a test. */
  *of<Case>(cases: readonly Case[]): Generator<Case, void> {
    if (environment.caseNumber > 0) {
      this.caseNumber = environment.caseNumber;
      return yield cases[environment.caseNumber - 1];
    }
    const random = new SeededRandom(crc32(`${commit()} ${this.#name}`));
    const left = numbersTo(cases.length);
    for (let count = 0; left.length > 0; count++) {
      if (count >= this.#few && performance.now() >= this.#endMs) return;
      [this.caseNumber] = left.splice(random.below(left.length), 1);
      yield cases[this.caseNumber - 1];
    }
    this.isWhole = true;
  }
}

/**
 * Makes the function of a long test for `Deno.test`.
 *
 * @param few Cases that every run takes, about a second of them.
 */
export function withShare(
  few: number,
  test: (share: Share, context: Deno.TestContext) => void | Promise<void>,
): (context: Deno.TestContext) => Promise<void> {
  const place = ++testCount;
  const loadedPath = loadingPath;
  return async (context) => {
    const { name, origin } = context;
    const endMs = startMs + environment.seconds * 1_000 * place / testCount;
    const share = new Share(few, { name, endMs });
    try {
      await test(share, context);
    } catch (error) {
      if (share.caseNumber === 0) throw error;
      const path = loadedPath ?? origin.slice(new URL("../../", import.meta.url).href.length);
      const command = `deno test -A ${path} --filter ${JSON.stringify(name)}`;
      throw new Error(
        `Case ${share.caseNumber} failed. Again: ANKYLO_TEST_CASE=${share.caseNumber} ${command}`,
        { cause: error },
      );
    }
  };
}

/**
 * Returns a few cases, which the commit draws, and all in a long run. It is for a table that a long run
 * must take whole, or whose rows are tests of their own.
 */
export function fewOf<Case>(few: number, cases: readonly Case[]): readonly Case[] {
  if (isLongRun) return cases;
  return [...new Share(few, { name: String(++drawCount), endMs: 0 }).of(cases)];
}

/** Returns the numbers from 1 to a last one. */
export function numbersTo(last: number): number[] {
  return Array.from({ length: last }, (_, index) => index + 1);
}

/** Returns every combination of one value from each list. */
export function combinations<Choice extends object>(
  lists: { readonly [Name in keyof Choice]: readonly Choice[Name][] },
): Choice[] {
  let chosen: object[] = [{}];
  for (const [name, list] of Object.entries<readonly unknown[]>(lists)) {
    chosen = chosen.flatMap((choice) => list.map((value) => ({ ...choice, [name]: value })));
  }
  return chosen as Choice[];
}

/** Returns the id of the commit that is checked out; an empty text outside of a repository. */
export function commit(): string {
  return commitId ??= readCommit();
}

function readCommit(): string {
  const command = new Deno.Command("git", { args: ["rev-parse", "HEAD"], stderr: "null" });
  try {
    return new TextDecoder().decode(command.outputSync().stdout).trim();
  } catch (error) {
    // Git is not installed.
    if (error instanceof Deno.errors.NotFound) return "";
    throw error;
  }
}
