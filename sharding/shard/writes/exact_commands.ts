/**
 * Selects the number semantics of a command before it is proposed.
 *
 * The choice is recorded in the log, so every replica and every replay computes the same result. While a member may
 * lack peer protocol 14, arithmetic uses doubles, and the proposer rejects the operations that it can see would round.
 *
 * @module
 */
import type { BatchOperation, Command, Database, WriteOptions } from "../api/database.ts";
import { operandText } from "../commands/mutation.ts";
import { calculate } from "../model/decimal.ts";
import { ShardError } from "../model/errors.ts";
import { numberTextIn, wouldRound } from "../model/numbers.ts";

const readCountAtOnce = 64;
/** An `add` must stay below 2^53 even if this many like it commit between the check and its own commit. */
const concurrentAddCount = 1_024;

/** Returns whether a command has `add`, `min` or `max`. */
export function hasArithmetic(command: Command): boolean {
  return command.kind === "transaction" && command.mutations.some((one) => "operand" in one);
}

/** Returns whether a batch has `add`, `min` or `max`. */
export function batchHasArithmetic(operations: readonly BatchOperation[]): boolean {
  return operations.some((one) => "operand" in one);
}

/** Returns the command with exact semantics. An index that explicitly asks for the legacy rules keeps them. */
export function withExactNumbers(command: Command): Command {
  if (command.kind === "declare" && command.declaration.action === "create_index") {
    return { ...command, declaration: { isExact: true, ...command.declaration } };
  }
  if (command.kind !== "transaction") return command;
  const mutations = command.mutations.map((one) =>
    "operand" in one ? { ...one, isExact: true } : one
  );
  return { ...command, mutations };
}

/**
 * Returns write options that reject arithmetic on the keys where doubles could round a large number, or that cannot
 * be read. The values are read outside the commands, so a concurrent write of a much larger number escapes the check.
 * A version check would catch it, but would fail busy counters, and idempotency records would keep those failures.
 *
 * @param context.message The error message for arithmetic that could round.
 */
export async function refusingToRound<Options extends WriteOptions>(
  commands: readonly Command[],
  options: Options,
  { database, message, deadlineMs }: {
    readonly database: Pick<Database, "get">;
    readonly message: string;
    readonly deadlineMs: number;
  },
): Promise<Options> {
  const keys = [...new Set(commands.flatMap(arithmeticKeys))];
  const numbers = new Map<string, string | undefined>();
  const refusals = new Map<string, ShardError>();
  for (let start = 0; start < keys.length; start += readCountAtOnce) {
    await Promise.all(
      keys.slice(start, start + readCountAtOnce).map(async (key) => {
        const found = await database.get(key, { deadlineMs }).catch((error) => {
          if (!(error instanceof ShardError)) throw error;
          refusals.set(key, error);
          return undefined;
        });
        numbers.set(key, found?.value && numberTextIn(found.value.bytes));
      }),
    );
  }
  const rounded = roundedKeys(commands, numbers);
  if (rounded.size + refusals.size === 0) return options;
  const refusal = new ShardError("upgrading", message);
  for (const key of rounded) refusals.set(key, refusal);
  return {
    ...options,
    refusalOf: (command: Command) =>
      options.refusalOf?.(command) ??
        arithmeticKeys(command).map((key) => refusals.get(key)).find(Boolean),
  };
}

function arithmeticKeys(command: Command): string[] {
  if (command.kind !== "transaction") return [];
  return command.mutations.filter((one) => "operand" in one).map(({ key }) => key);
}

/** Applies commands to `numbers`, and returns the keys at which doubles could round. */
function roundedKeys(
  commands: readonly Command[],
  numbers: Map<string, string | undefined>,
): Set<string> {
  const rounded = new Set<string>();
  for (const command of commands) {
    if (command.kind === "put") numbers.set(command.key, numberTextIn(command.value.bytes));
    for (const mutation of command.kind === "transaction" ? command.mutations : []) {
      const { key } = mutation;
      if (mutation.op === "set") numbers.set(key, numberTextIn(mutation.value.bytes));
      if (mutation.op === "delete") numbers.delete(key);
      if (!("operand" in mutation)) continue;
      const current = numbers.get(key);
      const operation = [
        current === undefined ? "add" : mutation.op,
        current ?? "0",
        operandText(mutation),
      ] as const;
      const isNearLimit = mutation.op === "add" &&
        Math.abs(Number(current ?? 0)) + concurrentAddCount * Math.abs(mutation.operand) >
          Number.MAX_SAFE_INTEGER;
      if (isNearLimit || wouldRound(...operation)) rounded.add(key);
      numbers.set(key, calculate(...operation));
    }
  }
  return rounded;
}
