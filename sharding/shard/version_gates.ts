/**
 * Refuses the queries and commands that a member of release 0.6.0 would misread, until the cluster has version 20.
 *
 * @module
 */
import { ignoresCase } from "../../storage/mod.ts";
import type { Command } from "./commands/command.ts";
import { hasNewForms } from "./commands/value_check.ts";
import { needsProtocol20 } from "./documents/conditions.ts";
import type { Query } from "./documents/language.ts";
import { tailOf } from "./model/declarations.ts";
import { ShardError } from "./model/errors.ts";

/** Absent in a database that serves no clients. */
type Mark = { readonly version: number } | undefined;

/** Returns the refusal of a query, if it has to wait for the upgrade. */
export function queryGate({ where, order }: Query, mark: Mark): ShardError | undefined {
  if (isOpen(mark)) return undefined;
  const isNew = where.some(needsProtocol20) || order.some(({ isFolded }) => isFolded);
  return isNew ? upgrading() : undefined;
}

/** As {@linkcode queryGate}, for a command. */
export function commandGate(command: Command, mark: Mark): ShardError | undefined {
  if (isOpen(mark)) return undefined;
  if (command.kind === "declare" && tailOf(command.declaration) !== undefined) {
    return upgrading("an index on a pattern");
  }
  if (command.kind === "retention" && command.rule?.isPattern) {
    return upgrading("a retention rule on a pattern");
  }
  const isNew = command.kind === "declare"
    ? command.declaration.action === "create_index" && ignoresCase(command.declaration)
    : command.kind === "transaction" &&
      command.checks.some((check) => "where" in check && hasNewForms(check.where));
  return isNew ? upgrading() : undefined;
}

function isOpen(mark: Mark): boolean {
  return mark === undefined || mark.version >= 20;
}

function upgrading(feature: string = "parentheses, *= or nocase()"): ShardError {
  return new ShardError(
    "upgrading",
    `Cannot use ${feature} until the upgrade of the cluster is finalized`,
  );
}
