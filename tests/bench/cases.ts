/**
 * Selects cases within a part, by the regular expression of `--cases`.
 *
 * @module
 */
import type { RunSettings } from "./samples.ts";

/** Returns the cases whose name matches. @throws if there is none, with all names. */
export function chosenCases<Case>(
  { casePattern }: Pick<RunSettings, "casePattern">,
  cases: readonly Case[],
  nameOf: (one: Case) => string = String,
): Case[] {
  const chosen = cases.filter((one) => casePattern?.test(nameOf(one)) ?? true);
  if (chosen.length > 0) return chosen;
  throw new Error(
    `--cases ${casePattern?.source} matches none of:\n${cases.map(nameOf).join("\n")}`,
  );
}
