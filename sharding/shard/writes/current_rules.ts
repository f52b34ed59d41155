/**
 * Marks a command with the current rules before it is proposed.
 *
 * @module
 */
import { ignoring } from "../../../storage/env/mod.ts";
import type { Command } from "../api/database.ts";
import type { Check } from "../commands/check.ts";
import type { Mutation } from "../commands/mutation.ts";
import { traitsOf } from "../commands/mutation_traits.ts";
import { canTestNumber, conditionsOf, holdsWithoutFields } from "../commands/value_check.ts";
import { QuerySyntaxError } from "../documents/language.ts";
import { hasPosition } from "../documents/positions.ts";
import { dependsOnArrayPaths } from "../indexes/entries.ts";

/** Returns a command with the marks of the current rules. */
export function withCurrentRules<Given extends Command>(command: Given): Given {
  if (command.kind === "transaction") {
    const { checks, mutations } = command;
    return { ...command, checks: checks.map(markedCheck), mutations: mutations.map(marked) };
  }
  if (command.kind !== "declare" || command.declaration.action !== "create_index") return command;
  const { declaration } = command;
  const hasArrayPaths = declaration.isExact !== false &&
    ignoring(QuerySyntaxError, () => dependsOnArrayPaths(declaration)) === true;
  return { ...command, declaration: { isExact: true, hasArrayPaths, ...declaration } };
}

function marked(mutation: Mutation): Mutation {
  if ("operand" in mutation) return { ...mutation, isExact: true };
  const isDerived = traitsOf(mutation).link.isDerivable?.(mutation);
  return isDerived ? { ...mutation, isDerived } as Mutation : mutation;
}

function markedCheck(check: Check): Check {
  if (!("where" in check)) return check;
  const { where } = check;
  return ignoring(QuerySyntaxError, () => ({
    ...check,
    ...(holdsWithoutFields(where) || canTestNumber(where)) && { isStrict: true },
    ...conditionsOf(where).some(({ field }) => hasPosition(field)) &&
      { hasPositions: true as const },
  })) ?? check;
}
