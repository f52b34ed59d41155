/**
 * `ankylo lock` and `ankylo elect`: run a command while this process holds a lock.
 *
 * The command finds the token of the lock in `ANKYLO_LOCK_TOKEN`. Tokens grow with every holder, so that a store can
 * refuse who comes too late: a command may go on for a moment after the lock was lost, before it is ended.
 *
 * @module
 */
import type { Command } from "commander";
import {
  AnkyloError,
  type Client,
  connect,
  type Duration,
  type HeldLock,
} from "../../../client/mod.ts";
import { SystemClock } from "../../../storage/env/mod.ts";
import { trustingFetch } from "../../wire/trusting_fetch.ts";
import { CliError, exitCodes } from "../support/cli_error.ts";
import type { CliIo } from "../cli_io.ts";
import { holderOf, ownHolderName } from "./lock_holders.ts";
import { printJson, visible } from "../support/output.ts";
import {
  clientOf,
  duration,
  type ServerVerbOptions,
  withExamples,
  withServer,
} from "../support/verb_options.ts";

interface LockOptions extends ServerVerbOptions {
  readonly lease: Duration;
  readonly wait?: Duration;
  readonly prefix: string;
  readonly holder?: string;
}

/** Time that a command has to end by itself. */
const endMsMax = 5_000;
const retryMs = 1_000;
const signals: readonly Deno.Signal[] = ["SIGINT", "SIGTERM", "SIGHUP"];

/** Adds `lock` and `elect`. */
export function addLockVerbs(program: Command, io: CliIo): void {
  const withLease = (command: Command) =>
    withServer(command).option(
      "--lease <duration>",
      "time until the lock is released if its holder stops renewing it",
      duration,
      "30s",
    ).option("--prefix <prefix>", "key prefix under which locks are stored", "lock/")
      .option("--holder <name>", "name that others see (default: user, host and process ID)");
  const lock = program
    .command("lock")
    .description(
      "run a command while holding a distributed lock. Exits with the command's exit " +
        "code, and terminates the command if the lock is lost",
    )
    .argument("<name>", "name of the lock")
    .argument(
      "<command...>",
      "command to run, after --; it receives a fencing token in ANKYLO_LOCK_TOKEN",
    )
    .option(
      "--wait <duration>",
      "maximum time to wait for the lock (default: no limit)",
      duration,
    );
  withExamples(withLease(lock), [
    "lock nightly -- ./backup.sh",
    "lock nightly --wait 0s -- ./backup.sh --all",
  ]);
  lock.action((name: string, command: string[], options: LockOptions) =>
    runLock(io, { name, command, options })
  );
  const elect = program
    .command("elect")
    .description(
      "take part in a leader election. Prints leadership changes, or runs a command " +
        "while this process is the leader",
    )
    .argument("<name>", "name of the election, which uses the lock of that name")
    .argument("[command...]", "command to run, after --");
  withExamples(withLease(elect), ["elect scheduler", "elect scheduler -- ./scheduler.sh"]);
  elect.action((name: string, command: string[], options: LockOptions) =>
    runElect(io, { name, command, options })
  );
}

interface LockRequest {
  readonly name: string;
  readonly command: readonly string[];
  readonly options: LockOptions;
}

async function runLock(io: CliIo, { name, command, options }: LockRequest): Promise<void> {
  const { lease, wait, prefix, holder = ownHolderName(io) } = options;
  const exitCode = await withClient(io, options, async (db, signal) => {
    const otherHolder = async () =>
      holderOf(await db.get(prefix + name, { signal }).catch(() => undefined));
    const awaited = io.isErrorTerminal ? await otherHolder() : undefined;
    if (awaited !== undefined) io.writeError(`waiting for the lock, held by ${visible(awaited)}\n`);
    try {
      return await db.lock(name, async (lock) => {
        const code = await runCommand(command, lock);
        if (!lock.signal.aborted || signal.aborted) return code;
        const message = `Terminated ${command[0]}: the lock ${name} was lost`;
        throw new CliError("lock_lost", message);
      }, { lease, wait, prefix, holder, signal });
    } catch (error) {
      if (!(error instanceof AnkyloError) || error.code !== "conflict") throw error;
      const other = await otherHolder();
      throw new CliError(
        "locked",
        `Cannot run ${command[0]}: another client holds the lock ${name}` +
          (other === undefined ? "" : `: ${visible(other)}`),
      );
    }
  });
  endWith(exitCode);
}

async function runElect(io: CliIo, { name, command, options }: LockRequest): Promise<void> {
  const { lease, output, prefix, holder = ownHolderName(io) } = options;
  let told: string | null | undefined;
  /** Tells of a change; null while another one leads. A command has the output for itself. */
  const tell = async (token: string | null) => {
    if (command.length > 0 || token === told) return;
    told = token;
    if (output === "json") await printJson(io, { leading: token !== null, token });
    else await io.write(token === null ? "not leading\n" : `leading ${token}\n`);
  };
  const exitCode = await withClient(io, options, async (db, signal) => {
    while (!signal.aborted) {
      await tell(null);
      try {
        const code = await db.lock(name, async (lock) => {
          await tell(lock.token);
          const code = await (command.length > 0 ? runCommand(command, lock) : lossOf(lock));
          return lock.signal.aborted ? undefined : code;
        }, { lease, prefix, holder, signal });
        if (code !== undefined) return code;
      } catch (error) {
        if (signal.aborted) break;
        // Until a node can be reached again.
        const isPassing = error instanceof AnkyloError && /^(un|fail)/.test(error.code);
        if (!isPassing) throw error;
        await new SystemClock().sleep(retryMs);
      }
    }
    return exitCodes.done;
  });
  endWith(exitCode);
}

/** Runs with a client, and a signal that aborts when this process is asked to end. */
async function withClient(
  io: CliIo,
  options: ServerVerbOptions,
  run: (db: Client, signal: AbortSignal) => Promise<number>,
): Promise<number> {
  const { urls, token, ca } = clientOf(io, options);
  const { fetch: send, close } = trustingFetch(ca);
  const ending = new AbortController();
  const end = () =>
    ending.abort(new CliError("interrupted", "", { exitCode: exitCodes.interrupted }));
  for (const signal of signals) Deno.addSignalListener(signal, end);
  try {
    await using db = connect(urls, { token, fetch: (url, init = {}) => send(String(url), init) });
    return await run(db, ending.signal);
  } finally {
    for (const signal of signals) Deno.removeSignalListener(signal, end);
    close();
  }
}

/** Runs a command until it ends, or is ended because the lock is lost. Returns its exit code. */
async function runCommand(
  [program, ...args]: readonly string[],
  { token, signal }: HeldLock,
): Promise<number> {
  const child = new Deno.Command(program, { args, env: { ANKYLO_LOCK_TOKEN: token } }).spawn();
  let timer: ReturnType<typeof setTimeout> | undefined;
  const end = () => {
    kill(child, "SIGTERM");
    timer = setTimeout(() => kill(child, "SIGKILL"), endMsMax);
  };
  signal.addEventListener("abort", end);
  if (signal.aborted) end();
  try {
    return (await child.status).code;
  } finally {
    signal.removeEventListener("abort", end);
    clearTimeout(timer);
  }
}

function kill(child: Deno.ChildProcess, signal: Deno.Signal): void {
  try {
    child.kill(signal);
  } catch (error) {
    // It has ended already.
    if (!(error instanceof TypeError)) throw error;
  }
}

function lossOf({ signal }: HeldLock): Promise<undefined> {
  return new Promise((resolve) => {
    signal.addEventListener("abort", () => resolve(undefined));
    if (signal.aborted) resolve(undefined);
  });
}

/** Ends the verb with the exit code of a command, which has said itself why. */
function endWith(exitCode: number): void {
  if (exitCode !== exitCodes.done) throw new CliError("command_failed", "", { exitCode });
}
