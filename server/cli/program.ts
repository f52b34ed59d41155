/**
 * The command line: all verbs, help, errors and exit codes.
 *
 * Commander parses the arguments and prints help, but never ends the process. An error is one line on
 * stderr: `ankylo: CODE: MESSAGE`.
 *
 * @module
 */
import { Command, CommanderError } from "commander";
import { ConfigError } from "../config/config.ts";
import { productVersion } from "../wire/version.ts";
import { addArchive } from "./backup/archive_verb.ts";
import { addAudit } from "./admin/audit_verb.ts";
import { addBackup } from "./backup/backup_verb.ts";
import { addBench } from "./tools/bench_verb.ts";
import { addCheck } from "./admin/check_verb.ts";
import { CliError, exitCodes, oneLine } from "./support/cli_error.ts";
import type { CliIo } from "./cli_io.ts";
import { addCluster } from "./cluster/cluster_verb.ts";
import { addComplete } from "./tools/complete_verb.ts";
import { addCompletions } from "./tools/completions.ts";
import { addConflicts } from "./admin/conflicts_verb.ts";
import { addDelete } from "./keys/delete_verb.ts";
import { addExpiryVerbs } from "./keys/expiry_verbs.ts";
import { addExport } from "./keys/export_verb.ts";
import { addGen } from "./tools/gen_verb.ts";
import { addHelp, helpWidth } from "./help.ts";
import { addHistory } from "./keys/history_verb.ts";
import { addHot } from "./cluster/hot_verb.ts";
import { addImport } from "./import/import_verb.ts";
import { addIncrement } from "./keys/increment_verb.ts";
import { addIndex } from "./admin/index_verb.ts";
import { addKeyForms } from "./keys/key_forms.ts";
import { addKeyVerbs } from "./keys/key_verbs.ts";
import { addPatch } from "./keys/patch_verb.ts";
import { addLink } from "./admin/link_verb.ts";
import { addList } from "./keys/list_verb.ts";
import { addLease } from "./keys/lease_verb.ts";
import { addLocks } from "./keys/lock_holders.ts";
import { addLockVerbs } from "./keys/lock_verb.ts";
import { addMembers, addMembershipVerbs } from "./cluster/members_verb.ts";
import { addPartition } from "./admin/partition_verb.ts";
import { addStandby } from "./backup/standby_verb.ts";
import { addFencing } from "./backup/fencing_verb.ts";
import { addSwitchover } from "./backup/switchover_verb.ts";
import { addPromoteStandby } from "./backup/promote_standby_verb.ts";
import { addQueue } from "./keys/queue_verb.ts";
import { addRecoverQuorum } from "./cluster/recover_quorum_verb.ts";
import { addReserve } from "./admin/reserve_verb.ts";
import { addRestorePoint } from "./backup/restore_point_verb.ts";
import { addRestore } from "./backup/restore_verb.ts";
import { addQuota } from "./admin/quota_verb.ts";
import { addRetention } from "./admin/retention_verb.ts";
import { addServe } from "./cluster/serve_verb.ts";
import { addShell } from "./tools/shell_verb.ts";
import { addShards } from "./cluster/shards_verb.ts";
import { addGiveUp } from "./cluster/give_up_verb.ts";
import { addMove } from "./cluster/move_verb.ts";
import { addSplit } from "./cluster/split_verb.ts";
import { addStatisticsVerbs } from "./admin/statistics_verbs.ts";
import { addStatus } from "./cluster/status_verb.ts";
import { addToken } from "./admin/token_verb.ts";
import { addTransaction } from "./keys/transaction_verb.ts";
import { addUndelete } from "./keys/undelete_verb.ts";
import { addVacuum } from "./admin/vacuum_verb.ts";
import { addWatch } from "./keys/watch_verb.ts";

/** Runs a command line and returns the exit code. Never rejects. */
export async function runCli(args: readonly string[], io: CliIo): Promise<number> {
  // Commander prints synchronously. Its text is written at the end.
  let printed = "";
  const program = buildProgram(io, (text) => printed += text);
  try {
    try {
      // Without a verb there is nothing to run but help; with a wrong one commander suggests another.
      await program.parseAsync(args.length === 0 ? ["--help"] : [...args], { from: "user" });
    } finally {
      if (printed !== "") await io.write(printed);
    }
    return exitCodes.done;
  } catch (error) {
    const { code, message, exitCode } = failureOf(error);
    const meant = meantVerbs.get(args[0]);
    const text = meant === undefined
      ? withAdvice(code, message)
      : `unknown command '${args[0]}' (Did you mean ${meant}?)`;
    if (message !== "") io.writeError(`ankylo: ${code}: ${text}\n`);
    return exitCode;
  }
}

/** Returns the program with all verbs. `print` receives help and version. */
export function buildProgram(io: CliIo, print: (text: string) => void): Command {
  const program = new Command("ankylo")
    .description("Ankylo, a distributed key-value database server")
    .version(productVersion, "-V, --version", "print the version")
    .helpCommand(false)
    .exitOverride()
    .configureOutput({
      writeOut: print,
      // `runCli` prints the message of commander's error.
      outputError: () => {},
      // The help of a command that lacks its subcommand.
      writeErr: print,
      getOutHelpWidth: () => helpWidth,
      getErrHelpWidth: () => helpWidth,
      // Commander would read variables of the environment without permission.
      getOutHasColors: () => false,
      getErrHasColors: () => false,
    })
    .showHelpAfterError(false);
  addServe(program, io);
  addStatus(program, io);
  addCluster(program, io);
  addMembers(program, io);
  addMembershipVerbs(program, io);
  addShards(program, io);
  addSplit(program, io);
  addMove(program, io);
  addHot(program, io);
  addGiveUp(program, io);
  addRecoverQuorum(program, io);
  addStandby(program, io);
  addSwitchover(program, io);
  addFencing(program, io);
  addPromoteStandby(program, io);
  addKeyVerbs(program, io);
  addDelete(program, io);
  addList(program, io);
  addTransaction(program, io);
  addHistory(program, io);
  addUndelete(program, io);
  addConflicts(program, io);
  addWatch(program, io);
  addLockVerbs(program, io);
  addLocks(program, io);
  addLease(program, io);
  addQueue(program, io);
  addIncrement(program, io);
  addPatch(program, io);
  addExpiryVerbs(program, io);
  addShell(program, io, runCli);
  addImport(program, io);
  addExport(program, io);
  addBench(program, io);
  addRestore(program, io);
  addIndex(program, io);
  addRetention(program, io);
  addQuota(program, io);
  addPartition(program, io);
  addStatisticsVerbs(program, io);
  addVacuum(program, io);
  addCheck(program, io);
  addAudit(program, io);
  addReserve(program, io);
  addBackup(program, io);
  addRestorePoint(program, io);
  addArchive(program, io);
  addLink(program, io);
  addToken(program, io);
  addGen(program, io);
  addCompletions(program, io);
  addComplete(program, io);
  addKeyForms(program, io);
  addHelp(program, io);
  return program;
}

/** Advice by the code and the message of a failure. The texts for `unreachable` are those of the runtime. */
const advices: readonly (readonly [RegExp, string])[] = [
  [/^key_missing: /, "specify the correct key file with --encryption-key-file or --key-file"],
  [/^unauthorized: /, "provide a token with --token or ANKYLO_TOKEN"],
  [/^unreachable: .*UnknownIssuer/, "provide the CA certificate with --tls-ca or ANKYLO_TLS_CA"],
  [/^unreachable: .*invalid HTTP version/, "the server may require https://"],
  [/^unreachable: .*InvalidContentType/, "the server may require http://"],
];

/** Verbs of other programs. By its letters alone, `delete` is nearest to `undelete`. */
const meantVerbs: ReadonlyMap<string, string> = new Map([["delete", "del"], ["rm", "del"], [
  "set",
  "put",
]]);

/** Names the flag that helps. The runtime's advice about permissions is for those who call deno themselves. */
function withAdvice(code: string, message: string): string {
  const advice = advices.find(([pattern]) => pattern.test(`${code}: ${message}`));
  if (advice !== undefined) return `${message}; ${advice[1]}`;
  return message.replace(
    /, run again with the (--allow-\w+) flag/,
    ": use `deno task ankylo serve`, or run deno with $1",
  );
}

function failureOf(error: unknown): { code: string; message: string; exitCode: number } {
  if (error instanceof CliError) {
    // The code before the message already says so.
    const message = oneLine(error.message).replace(/^Operation refused: /, "");
    return { code: error.code, message, exitCode: error.exitCode };
  }
  if (error instanceof ConfigError) {
    return { code: error.code, message: oneLine(error.message), exitCode: exitCodes.usage };
  }
  if (error instanceof CommanderError) {
    if (error.exitCode === 0) return { code: error.code, message: "", exitCode: exitCodes.done };
    const message = error.code === "commander.help"
      ? "missing subcommand"
      : oneLine(error.message.replace(/^error: /, ""));
    return { code: "invalid_usage", message, exitCode: exitCodes.usage };
  }
  if (error instanceof Deno.errors.BrokenPipe) {
    // Whoever read our output has seen enough, as with `| head`.
    return { code: "output_closed", message: "", exitCode: exitCodes.failed };
  }
  const message = oneLine(error instanceof Error ? error.message : String(error));
  return { code: codeOf(error), message, exitCode: exitCodes.failed };
}

function codeOf(error: unknown): string {
  if (error instanceof Deno.errors.NotFound) return "file_not_found";
  if (error instanceof Deno.errors.NotCapable) return "not_permitted";
  const code = (error as { code?: unknown } | null)?.code;
  return typeof code === "string" ? code : "failed";
}
