/**
 * The environment variables that select the cases of a test run.
 *
 * @module
 */

/**
 * - `default`: a few cases of each test, without the long tests.
 * - `long`: a few cases of each test, with the long tests.
 * - `sweep`: the larger sample that each test declares.
 * - `whole`: every case.
 */
export const tiers = ["default", "long", "sweep", "whole"] as const;

/** The seed of a run that sets none. */
export const defaultSeed = 1;

/** What selects the cases of a run. */
export interface RunSettings {
  /** `ANKYLO_TEST_TIER`. */
  readonly tier: typeof tiers[number];
  /** `ANKYLO_TEST_SEED`. */
  readonly seed: number;
  /** `ANKYLO_TEST_CASE`: the only case to run, from 1, or 0. */
  readonly caseNumber: number;
}

/** @throws if a variable is malformed, which would otherwise run fewer cases unnoticed. */
export function readRunSettings(variables: Pick<Deno.Env, "get">): RunSettings {
  const integer = (name: string, fallback: number): number => {
    const text = variables.get(name) || String(fallback);
    if (/^\d{1,15}$/.test(text)) return Number(text);
    throw new RangeError(`${name} must be a non-negative integer, not "${text}"`);
  };
  const caseNumber = integer("ANKYLO_TEST_CASE", 0);
  // The tiers replaced this time limit. Saved commands that set it still enable the long tests.
  const seconds = Number(variables.get("ANKYLO_TEST_SECONDS"));
  const implied = seconds === Infinity
    ? "whole"
    : seconds > 0 || caseNumber > 0
    ? "long"
    : "default";
  const name = variables.get("ANKYLO_TEST_TIER") || implied;
  // Saved commands may use the former name of a tier.
  const tier = tiers.find((tier) => tier === (name === "ci" ? "sweep" : name));
  if (tier === undefined) {
    throw new RangeError(`ANKYLO_TEST_TIER must be one of ${tiers.join(", ")}, not "${name}"`);
  }
  return { tier, seed: integer("ANKYLO_TEST_SEED", defaultSeed), caseNumber };
}

/** Returns the environment for a child process. It overrides all that the child would inherit. */
export function environmentOf({ tier, seed, caseNumber }: RunSettings): Record<string, string> {
  return {
    ANKYLO_TEST_TIER: tier,
    ANKYLO_TEST_SEED: String(seed),
    ANKYLO_TEST_CASE: caseNumber > 0 ? String(caseNumber) : "",
    ANKYLO_TEST_SAMPLES: "",
  };
}

/** Returns the same as a prefix for a shell command. */
export function variablesOf(settings: RunSettings): string {
  return Object.entries(environmentOf(settings)).filter(([, value]) => value !== "")
    .map((entry) => entry.join("=")).join(" ");
}

/** Returns the shell command that runs tests with these settings. */
export function replayCommand(
  { tier, seed, caseNumber }: RunSettings,
  { paths, filter }: { readonly paths: readonly string[]; readonly filter?: string },
): string {
  const words = ["deno", "task", "long", ...paths, "--tier", tier, "--seed", String(seed)];
  if (caseNumber > 0) words.push("--case", String(caseNumber));
  // With an equals sign, the name of a test may begin with a hyphen.
  return words.map(shellWord).join(" ") + (filter ? ` --filter=${shellWord(filter)}` : "");
}

/** Quotes a word for the shell, if it needs that. */
export function shellWord(word: string): string {
  return /^[\w./=-]+$/.test(word) ? word : `'${word.replaceAll("'", "'\\''")}'`;
}
