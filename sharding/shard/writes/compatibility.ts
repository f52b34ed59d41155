/**
 * Adapts commands to the oldest member of the cluster.
 *
 * A command carries its semantics into the log, so every replica and every replay computes the same result. The node
 * that receives it selects the newest semantics that all members support. Where the older ones would give a wrong
 * result, it refuses the command with `upgrading`.
 *
 * @module
 */
import type { Clock } from "../../../storage/env/mod.ts";
import type { Command, Database, WriteOptions } from "../api/database.ts";
import type { ClusterFeatures } from "../api/features.ts";
import type { Transaction } from "../commands/transaction.ts";
import { ShardError } from "../model/errors.ts";
import { checksArrayElement, usesArrayPaths, withArrayPaths } from "./array_path_commands.ts";
import { enableFeatures, featureOf, isUpdate } from "./command_features.ts";
import { sharedRolesOf, withOneSharedRole } from "./command_roles.ts";
import { hasDerivable, withDerivedWrites } from "./derived_commands.ts";
import { hasArithmetic, refusingToRound, withExactNumbers } from "./exact_commands.ts";

/** A command and its options. */
export interface Write {
  readonly command: Command;
  readonly options: WriteOptions;
}

/** Dependencies of {@linkcode Compatibility}. */
export interface CompatibilityConfig {
  readonly features: ClusterFeatures;
  readonly database: Pick<Database, "get">;
  readonly clock: Clock;
  hasSeveralShards?(): boolean;
}

/** The rules for clusters whose members run different versions. */
export class Compatibility {
  readonly #config: CompatibilityConfig;

  constructor(config: CompatibilityConfig) {
    this.#config = config;
  }

  /** Returns a write with the newest semantics that all members support. */
  rewrite(given: Command, options: WriteOptions): Write {
    const command = this.#rewriteCommand(given);
    const { roles } = options;
    const mergesRoles = roles !== undefined && needsItemRoles({ command, options }) &&
      !this.#config.features.isAvailable("itemRoles");
    return mergesRoles
      ? { command, options: { ...options, roles: withOneSharedRole(command, roles) } }
      : { command, options };
  }

  /** As `rewrite`, for a transaction that only reads, and bypasses the log. @throws {ShardError} `upgrading`. */
  async rewriteRead(command: Transaction, deadlineMs: number): Promise<Transaction> {
    if (this.#config.features.isAvailable("arrayPaths")) return withArrayPaths(command);
    const refusal = await this.#arrayPathRefusal(command, deadlineMs);
    if (refusal !== undefined) throw refusal;
    return command;
  }

  /** Records the first use of the features of a rewritten write. Returns undefined if there is nothing to wait for. */
  enable(write: Write): Promise<unknown> | undefined {
    const { features } = this.#config;
    const { command, options: { deadlineMs } } = write;
    const ofRoles = needsItemRoles(write) ? features.enable("itemRoles", deadlineMs) : undefined;
    const ofCommand = enableFeatures(command, features, deadlineMs);
    return ofRoles && ofCommand ? Promise.all([ofRoles, ofCommand]) : ofRoles ?? ofCommand;
  }

  /** Checks that every member can decode a rewritten command. @throws {ShardError} `upgrading`. */
  checkSupported(command: Command): void {
    const feature = featureOf(command);
    const message = feature && this.#config.features.commandRefusal(feature);
    if (message !== undefined) throw new ShardError("upgrading", message);
  }

  /** Returns whether a command will get older semantics that are wrong for some stored values. */
  needsGuard(command: Command): boolean {
    const { features } = this.#config;
    return hasArithmetic(command) && !features.isAvailable("exactJson") ||
      usesArrayPaths(command) && !features.isAvailable("arrayPaths");
  }

  /** Reads those values, and returns options whose `refusalOf` rejects the command if its result would be wrong. */
  async guard(command: Command, options: WriteOptions): Promise<WriteOptions> {
    const refusal = await this.#arrayPathRefusal(command, options.deadlineMs);
    if (refusal !== undefined) return { ...options, refusalOf: () => refusal };
    return await this.guardArithmetic([command], options);
  }

  /** As `guard`, for the arithmetic of consecutive commands, which may build on each other. */
  guardArithmetic<Options extends WriteOptions>(
    commands: readonly Command[],
    options: Options,
  ): Promise<Options> {
    const { features, database, clock } = this.#config;
    const message = features.refusal("exactJson");
    if (message === undefined) return Promise.resolve(options);
    // One unavailable shard must leave time for the operations on the others.
    const deadlineMs = (clock.monotonicMs() + options.deadlineMs) / 2;
    return refusingToRound(commands, options, { database, message, deadlineMs });
  }

  #rewriteCommand(command: Command): Command {
    const { features, hasSeveralShards } = this.#config;
    if (usesArrayPaths(command) && features.isAvailable("arrayPaths")) {
      command = withArrayPaths(command);
    }
    if (hasDerivable(command) && (features.isInUse("patches") || isUpdate(command))) {
      command = withDerivedWrites(command);
    }
    if (command.kind === "declare" || hasArithmetic(command)) {
      // Every member that supports whole values also has exact numbers.
      const isExact = features.isAvailable("exactJson") || featureOf(command) === "wholeValues";
      if (isExact) command = withExactNumbers(command);
    }
    if (command.kind === "transaction" && command.isMove && !features.isAvailable("markedMoves")) {
      return { ...command, isMove: false };
    }
    if (command.kind === "delete_range" && !features.isAvailable("rangeDeleteWithin")) {
      return { ...command, within: undefined };
    }
    if (
      command.kind === "retention" && hasSeveralShards?.() && features.isAvailable("reconciliation")
    ) {
      // A declaration changes all shards atomically.
      const { prefix, rule } = command;
      return { kind: "declare", declaration: { action: "set_retention", prefix, rule } };
    }
    return command;
  }

  async #arrayPathRefusal(command: Command, deadlineMs: number): Promise<ShardError | undefined> {
    const { features, database } = this.#config;
    const message = features.refusal("arrayPaths");
    const isWrong = message !== undefined &&
      await checksArrayElement(command, { database, deadlineMs });
    return isWrong ? new ShardError("upgrading", message) : undefined;
  }
}

/** Returns whether a write computes queue items with different roles. */
function needsItemRoles({ command, options: { roles } }: Write): boolean {
  return roles !== undefined && sharedRolesOf(command, roles).length > 1;
}
