/**
 * The record of the test case that last caught each mutant.
 *
 * @module
 */

/** A test case that fails with a mutant. */
export interface Kill {
  readonly test: string;
  /** The case of a sampled test, which for a simulator is the seed; otherwise 0. */
  readonly caseNumber: number;
}

const file = new URL("kills.tsv", import.meta.url);

/** Returns the recorded kills by the name of the mutant. */
export function readKills(): Map<string, Kill> {
  return new Map(
    Deno.readTextFileSync(file).trim().split(/\r?\n/).slice(1).map((line) => {
      const [name, caseNumber, test] = line.split("\t");
      if (!/^\d+$/.test(caseNumber) || !test) throw new Error(`Invalid row in kills.tsv: ${line}`);
      return [name, { test, caseNumber: Number(caseNumber) }];
    }),
  );
}

/** Adds or replaces the kill of one mutant. */
export function recordKill(name: string, kill: Kill): void {
  const rows = [...readKills().set(name, kill)]
    .map(([name, { caseNumber, test }]) => `${name}\t${caseNumber}\t${test}\n`);
  Deno.writeTextFileSync(file, `mutant\tcase\ttest\n${rows.sort().join("")}`);
}
