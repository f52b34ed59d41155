/**
 * Selects the meaning of a command's field paths before it is proposed.
 *
 * The choice is recorded in the log, so every replica and every replay computes the same result. Only commands whose
 * result can depend on it are marked. While a member may lack peer protocol 16, a new index gets the older rules and is
 * upgraded later, and a condition is rejected if one of its numbers meets an array.
 *
 * @module
 */
import { ignoring } from "../../../storage/env/mod.ts";
import type { Command, Database } from "../api/database.ts";
import type { Check, ValueCheck } from "../commands/check.ts";
import { conditionsOf } from "../commands/value_check.ts";
import { documentForm, documentOf } from "../documents/fields.ts";
import { QuerySyntaxError } from "../documents/language.ts";
import { leadsToArray, type ValuePath } from "../documents/positions.ts";
import { dependsOnArrayPaths } from "../indexes/entries.ts";

/** Matches every condition with a position. A quoted name may spell its digits with escapes. */
const positionHint = /\.["\d]/;

/** Returns whether the result of a command can depend on the meaning of paths. */
export function usesArrayPaths(command: Command): boolean {
  if (command.kind === "transaction") return command.checks.some(isPositional);
  if (command.kind !== "declare" || command.declaration.action !== "create_index") return false;
  const { declaration } = command;
  // An index that explicitly asks for older rules keeps them.
  return declaration.isExact !== false && declaration.hasArrayPaths === undefined &&
    ignoring(QuerySyntaxError, () => dependsOnArrayPaths(declaration)) === true;
}

/** Marks a command for which {@linkcode usesArrayPaths} is true. */
export function withArrayPaths<Given extends Command>(command: Given): Given {
  if (command.kind === "declare") {
    const declaration = { ...command.declaration, isExact: true, hasArrayPaths: true };
    return { ...command, declaration };
  }
  if (command.kind !== "transaction") return command;
  const checks = command.checks.map((one) =>
    isPositional(one) ? { ...one, hasPositions: true } : one
  );
  return { ...command, checks };
}

/**
 * Returns whether a number in a condition meets an array in the current value, where the older rules would ignore the
 * position. The values are read outside the command, so a concurrent write that replaces an object by an array escapes.
 */
export async function checksArrayElement(
  command: Command,
  { database, deadlineMs }: {
    readonly database: Pick<Database, "get">;
    readonly deadlineMs: number;
  },
): Promise<boolean> {
  for (const check of command.kind === "transaction" ? command.checks.filter(isPositional) : []) {
    const { value } = await database.get(check.key, { deadlineMs });
    const document = value && documentOf(value.bytes, documentForm(value.contentType));
    if (indexedPathsOf(check).some((path) => leadsToArray(path, document?.object))) return true;
  }
  return false;
}

function isPositional(check: Check): check is ValueCheck {
  return "where" in check && check.where.some((text) => positionHint.test(text)) &&
    indexedPathsOf(check).length > 0;
}

/** Returns each path that a position follows in the conditions of a check. */
function indexedPathsOf({ where }: ValueCheck): ValuePath[] {
  // The write path reports invalid syntax later.
  return (ignoring(QuerySyntaxError, () => conditionsOf(where)) ?? []).flatMap(({ field }) =>
    typeof field === "number"
      ? []
      : field.flatMap((segment, at) => typeof segment === "number" ? [field.slice(0, at)] : [])
  );
}
