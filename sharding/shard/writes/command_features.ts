/**
 * Finds the protocol features that a command needs, and enables them.
 *
 * @module
 */
import type { Feature } from "../../../consensus/mod.ts";
import type { Command } from "../api/database.ts";
import type { ClusterFeatures } from "../api/features.ts";
import { type Check, featureOfChecks, isOfWholeValue } from "../commands/check.ts";
import { isBulkDeletion } from "../commands/command.ts";
import { isPatchWithTtl } from "../commands/edit.ts";
import { featureFor, type Mutation } from "../commands/mutation.ts";
import { leaseActionOf, traitsOf } from "../commands/mutation_traits.ts";
import {
  declaresArrayPaths,
  declaresCompoundUnique,
  declaresWholeValue,
  isExactDeclaration,
} from "../model/declarations.ts";
import { bringsDerivedWrites } from "./derived_commands.ts";

/** Returns the protocol feature that all members need for a command, if any. */
export function featureOf(command: Command): Feature | undefined {
  if (isBulkDeletion(command)) return "bulkDeletions";
  switch (command.kind) {
    case "put":
    case "delete":
    case "delete_range":
    case "revert":
    case "retention":
      return undefined;
    case "transaction": {
      if (command.checks.some(isOfWholeValue)) return "wholeValues";
      if (command.checks.some(isComparison)) return "compareChecks";
      if (command.mutations.some(isPatchWithTtl)) return "patchTtls";
      if (command.mutations.some(isForReusableLease)) return "etcd";
      const ofMutations = featureFor(command.mutations);
      // No check needs a newer protocol than these two, or an older one than the other mutations.
      return ofMutations === "upserts" || ofMutations === "etcd"
        ? ofMutations
        : featureOfChecks(command.checks) ?? ofMutations;
    }
    case "declare":
      if (declaresWholeValue(command.declaration)) return "wholeValues";
      if (declaresArrayPaths(command.declaration)) return "arrayPaths";
      if (declaresCompoundUnique(command.declaration)) return "compoundUnique";
      if (isExactDeclaration(command.declaration)) return "exactJson";
      return command.declaration.action === "set_links" ? "links" : "catalog";
    case "link":
    case "resolve":
      return "links";
    default:
      return command satisfies never;
  }
}

/** Returns whether a command has an edit, a condition on a value or a range check. */
export function isUpdate(command: Command): boolean {
  return command.kind === "transaction" &&
    (featureOfChecks(command.checks) !== undefined ||
      command.mutations.some(isEditing));
}

/** Records the first use of a command's features. Returns undefined if there is nothing to wait for. */
export function enableFeatures(
  command: Command,
  features: ClusterFeatures,
  deadlineMs: number,
): Promise<unknown> | undefined {
  const feature = featureOf(command);
  if (feature === undefined) return undefined;
  const own = features.enable(feature, deadlineMs);
  if (feature === "bulkDeletions" && command.kind === "transaction") {
    // Only etcd's API sends one. Its other mutations and its checks need no newer protocol.
    return Promise.all([own, features.enable("etcd", deadlineMs)]);
  }
  if (feature === "wholeValues" && command.kind === "transaction") {
    const checks = command.checks.map((one) => isOfWholeValue(one) ? { ...one, where: [] } : one);
    const others = enableFeatures({ ...command, checks }, features, deadlineMs);
    return own && others ? Promise.all([own, others]) : own ?? others;
  }
  if (feature === "compareChecks" && command.kind === "transaction") {
    const checks = command.checks.filter((check) => !isComparison(check));
    const others = enableFeatures({ ...command, checks }, features, deadlineMs);
    return own && others ? Promise.all([own, others]) : own ?? others;
  }
  if (feature === "patchTtls" && command.kind === "transaction") {
    const mutations = command.mutations.map((mutation) =>
      isPatchWithTtl(mutation) ? { ...mutation, ttlMicros: undefined } as Mutation : mutation
    );
    const others = enableFeatures({ ...command, mutations }, features, deadlineMs);
    return own && others ? Promise.all([own, others]) : own ?? others;
  }
  if (feature === "patches" || !(isUpdate(command) || bringsDerivedWrites(command))) return own;
  const updates = features.enable("patches", deadlineMs);
  return own && updates ? Promise.all([own, updates]) : own ?? updates;
}

function isComparison(check: Check): boolean {
  return "attribute" in check;
}

function isForReusableLease(mutation: Mutation): boolean {
  const action = leaseActionOf(mutation);
  return action === "grant_id" || action === "expect";
}

function isEditing(mutation: Mutation): boolean {
  const { feature } = traitsOf(mutation);
  return feature === "patches" || feature === "upserts";
}
