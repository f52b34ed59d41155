/**
 * The gate for commands: all that a client has the database do passes `admitCommand`.
 *
 * A command is checked by its footprint, before anything is read. So a refusal is the same whatever the keys hold.
 *
 * @module
 */
import {
  clientPolicyOf,
  type Command,
  type CommandResult,
  footprint,
  hasCondition,
  type NewValue,
  newValueOf,
  type RequestIdentity,
} from "../../node/mod.ts";
import { findRoles, type RoleOptions, unmarkedWritesIn } from "../../queues/mod.ts";
import { itemType, openItem } from "../../queues/formats/queue_item.ts";
import { type KeyOperation, mayWriteVerbatim, prefersVerbatim } from "./old_values.ts";
import type { Rights } from "./rights.ts";
import type { RequestView } from "./request_view.ts";

/** Options of {@linkcode submit}. */
export interface SubmitOptions extends Pick<RoleOptions, "roleOf"> {
  /** Left out, that of the request. */
  readonly deadlineMs?: number;
  readonly request?: RequestIdentity;
  readonly label?: string;
  /** See `WriteOptions`. */
  readonly budgetBytes?: number;
  /** Set if an earlier attempt may have been applied. No quota refuses it then. */
  readonly isInDoubt?: boolean;
  /**
   * Set if a transaction changes the state of a queue item, whose value was checked when it was enqueued. It runs on a
   * full disk and over a quota, within bounds. Never set it for a transaction with a client's own writes.
   */
  readonly isMove?: boolean;
  /** Set if the command writes old values again. By default, `old_values.ts` decides. */
  readonly isVerbatim?: boolean;
  /** Set once the command has waited for the usage of its quotas. */
  readonly isMeasured?: boolean;
  /** Fails the command, unless it repeats a request whose result is remembered. */
  readonly refusal?: Error;
}

/** Runs a command for a request. @throws {RequestError} as `admitCommand`; `quota_exceeded`. @throws {ShardError} */
export function submit(
  exchange: RequestView,
  command: Command,
  given: SubmitOptions = {},
): Promise<CommandResult> {
  const { deadlineMs = exchange.deadlineMs, request, label, isInDoubt, isMove } = given;
  const { roleOf, budgetBytes, isVerbatim, refusal } = given;
  const { context: { database }, caller: { id: writer, rights } } = exchange;
  exchange.touched = command;
  admitCommand(exchange, command, isMove);
  if (isVerbatim === undefined && !isMove && prefersVerbatim(exchange)) {
    return mayWriteVerbatim(exchange, operationsOf(command))
      .then((isVerbatim) => submit(exchange, command, { ...given, isVerbatim }));
  }
  const { quotas } = exchange;
  const measuring = given.isMeasured
    ? undefined
    : quotas.whenKnown(() => clientPolicyOf(command).quotaKeys(command), deadlineMs);
  if (measuring !== undefined) {
    return measuring.then(() => submit(exchange, command, { ...given, isMeasured: true }));
  }
  exchange.usage.submitted(command);
  const refusalOf = refusal ? () => refusal : isInDoubt ? undefined : quotas.refusalOf;
  const marked = isMove && command.kind === "transaction" ? { ...command, isMove } : command;
  const options = {
    deadlineMs,
    writer,
    label,
    request,
    refusalOf,
    budgetBytes,
    // A move rewrites a job that was accepted when it was enqueued.
    isVerbatim: isVerbatim ?? (marked.kind === "transaction" && marked.isMove),
  };
  const unmarked = isMove ? undefined : unmarkedWritesIn(command);
  const running = unmarked === undefined
    ? database.run(marked, options)
    : findRoles(exchange, unmarked, { deadlineMs, roleOf }).then(({ roles, failures }) => {
      const [failure] = failures.values();
      if (failure !== undefined) throw failure;
      return database.run(marked, { ...options, roles });
    });
  exchange.trace?.step("commit", running);
  const isChecked = "checks" in command
    ? command.checks.length > 0 || command.mutations.some(hasCondition)
    : "condition" in command && command.condition !== undefined;
  if (rights.isAll && !isChecked) return running;
  return running.then((result) => {
    if (result.outcome === "condition_failed") exchange.failedChecks(footprint(command).reads);
    if (result.outcome === "check_failed" && "checks" in command) {
      // A retry can have fewer checks than the command whose result it gets.
      exchange.failedChecks(
        result.failedChecks.flatMap((at) => command.checks[at] ?? [])
          .map((check) => "key" in check ? check.key : check.range.start ?? ""),
      );
    }
    return shownResult(rights, result);
  });
}

/** Lets a command pass: that of `submit`, or one operation of a batch. @throws {RequestError} `forbidden` */
export function admitCommand(
  { caller: { rights } }: RequestView,
  command: Command,
  isMove = false,
): void {
  if (!rights.isAll) checkRights(rights, command, isMove);
}

/** Returns a result without the name and values of another key, if that may not be read. */
export function shownResult<Result extends CommandResult>(rights: Rights, result: Result): Result {
  const isHidden = result.outcome === "not_unique" && !rights.has("read", result.key);
  return isHidden ? { ...result, key: "", values: undefined } : result;
}

function operationsOf(command: Command): readonly KeyOperation[] {
  if (command.kind === "put") return [{ op: "set", key: command.key, value: command.value }];
  return command.kind === "transaction" ? command.mutations : [];
}

function checkRights(rights: Rights, command: Command, isMove: boolean): void {
  if (clientPolicyOf(command).access === "admin") rights.checkPrefix("admin", "");
  const { reads, writes, range, checkedRanges = [] } = footprint(withoutLeaseChecks(command));
  // A stamped key begins with the key that its mutation names, and so lies under the same prefixes.
  for (const key of writes) rights.checkKey("write", key);
  for (const key of reads) rights.checkKey("read", key);
  for (const check of checkedRanges) rights.checkRange("read", check.range);
  if (range !== undefined) rights.checkRange("write", range);
  if (isMove) return;
  if (command.kind === "put") checkItem(rights, command.value);
  if (command.kind !== "transaction") return;
  for (const mutation of command.mutations) {
    const value = newValueOf(mutation);
    if (value !== undefined) checkItem(rights, value);
  }
}

/** A lease belongs to no key, so its ID is enough to check it. */
function withoutLeaseChecks(command: Command): Command {
  if (command.kind !== "transaction") return command;
  return { ...command, checks: command.checks.filter((check) => !("lease" in check)) };
}

/** An item of a queue can name keys that get its value later, by a worker that may have more rights. */
function checkItem(rights: Rights, item: NewValue): void {
  if (item.contentType !== itemType) return;
  const { value, terms } = openItem(item);
  // Terms that cannot be read yet could be completed by appends, and those of an inner item count later.
  if (value.contentType === itemType) rights.checkPrefix("write", "");
  for (const key of terms.undelivered) rights.checkKey("write", key);
}
