/**
 * A shell process that stops a command with all its descendants, even if `ankylo` is killed or paused.
 *
 * The command stays in the caller's process group, so that it keeps the terminal and job control. Its descendants are
 * found by their parents and, on Linux, by a variable in their environment, which also identifies orphans. This takes
 * a shell because Deno needs every permission to read `/proc`.
 *
 * @module
 */
import { ignoring } from "../../../storage/env/mod.ts";

/**
 * Arguments: the variable, and the seconds between SIGTERM and SIGKILL. Input: the seconds until the first deadline,
 * if there is one, which it confirms with a line; the command's process ID; then lines of `in SECONDS` (stop unless
 * another such line comes by then), `term` (only send SIGTERM), `check` (exit if no process is left, or else print a
 * line), `stop SECONDS` or `leave`. The end of input means stop, and SIGUSR2 means kill. It exits with 3 if it has
 * stopped the command without a line of `stop`.
 */
const script = String.raw`
mark=$1 grace=$2 timer= code=3
# The name of a process need not be valid in the user's locale.
export LC_ALL=C
# The /proc of another PID namespace has other numbers. Then only the command itself is known.
own=$$
[ -r /proc/self/stat ] && read -r own rest </proc/self/stat
processes() {
  [ $own = $$ ] || return
  if [ -r /proc/self/stat ]; then cat /proc/[0-9]*/stat | sed 's/ (.*) / /'
  else ps -A -o pid= -o state= -o ppid=; fi
}
scan() {
  marked=$([ $own = $$ ] && grep -lF "$mark" /proc/[0-9]*/environ | cut -d/ -f3 | tr '\n' ' ')
  if found=$(processes | awk -v seeds="$pids $marked" '
    # Parents come first, or a shell would go on to its next command when its child ends.
    function emit(p) { if (p in tree && !seen[p]++) { emit(parent[p]); printf "%s ", p } }
    $2 !~ /^Z/ { parent[$1] = $3 }
    END {
      if (!NR) exit 1
      for (n = split(seeds, list); n; n--) if (list[n] in parent) tree[list[n]]
      do {
        more = 0
        for (p in parent) if (!(p in tree) && parent[p] in tree) { tree[p]; more = 1 }
      } while (more)
      for (p in tree) emit(p)
    }')
  then pids=$found
  else pids=$(for p in $pids $marked; do kill -0 $p && printf '%s ' $p; done); fi
}
# A subshell that has only just started can miss a signal.
cancel() { while [ -n "$timer" ] && kill $timer; do sleep 0.01; done; timer=; }
after() {
  cancel
  (sleep $1 & trap 'kill -KILL $!; wait; exit' TERM; wait $! && kill -$2 $$) >/dev/null &
  timer=$!
}
halt() {
  after $grace USR2
  scan
  kill -TERM $pids
  kill -CONT $pids
  while [ -n "$pids" ] && [ -z "$late" ]; do sleep 0.05; scan; done
  for round in 1 2 3 4 5 6 7 8 9 10; do
    [ -n "$pids" ] || break
    kill -KILL $pids
    scan
  done
}
stop() { trap '' USR1; halt; finish $code; }
finish() { trap '' USR1; cancel; kill -TERM -$$; exit $1; }
late= pids= overdue= woken=
trap : TERM INT HUP PIPE
trap 'late=1' USR2
# If ankylo is paused before it names the command, that either has the variable, or starts later and is stopped then.
trap 'halt; cancel; late= overdue=1 woken=1' USR1
read -r seconds && [ -n "$seconds" ] && after $seconds USR1
echo
until read -r named; do [ -n "$woken" ] || break; woken=; done
trap 'overdue=1' USR1
pids=$named
trap stop USR1
[ -z "$overdue" ] || stop
while read -r order seconds; do
  case $order in
    in) after $seconds USR1 ;;
    term) scan; kill -TERM $pids; kill -CONT $pids ;;
    check) scan; [ -n "$pids" ] || finish 0; echo ;;
    stop) grace=$seconds code=0; break ;;
    leave) finish 0 ;;
  esac
done
stop
`;

const stoppedCode = 3;
const encoder = new TextEncoder();

/** The watchdog of one command. */
export class Watchdog {
  /** Variables that the command must be started with. */
  readonly env: Readonly<Record<string, string>>;
  /** Resolves when the watchdog has exited: with true if it has stopped the command without a call of `stop`. */
  readonly exited: Promise<boolean>;
  readonly #process: Deno.ChildProcess;
  readonly #input: WritableStreamDefaultWriter<Uint8Array>;
  readonly #armed = Promise.withResolvers<void>();
  #isChecking = false;

  private constructor(graceMs: number) {
    // The name is unique, so that nested commands carry the marks of all their watchdogs.
    const mark = `SUPERVISED_BY_ANKYLO_${crypto.randomUUID().replaceAll("-", "")}`;
    this.env = { [mark]: "1" };
    this.#process = new Deno.Command("sh", {
      args: ["-c", script, "ankylo-watchdog", mark, secondsOf(graceMs)],
      stdin: "piped",
      stdout: "piped",
      stderr: "null",
      // Signals for the terminal's foreground group must not reach it.
      detached: true,
    }).spawn();
    this.#input = this.#process.stdin.getWriter();
    const replies = new WritableStream({
      write: () => {
        this.#isChecking = false;
        this.#armed.resolve();
      },
    });
    this.exited = Promise.all([this.#process.status, this.#process.stdout.pipeTo(replies)])
      .then(([{ code }]) => code === stoppedCode);
  }

  /** Starts a watchdog, or returns undefined without a shell or the permission to run it. */
  static start(graceMs: number): Watchdog | undefined {
    const { state } = Deno.permissions.querySync({ name: "run", command: "sh" });
    if (state !== "granted" || Deno.build.os === "windows") return undefined;
    return ignoring(Deno.errors.NotFound, () => new Watchdog(graceMs));
  }

  /** Sets the first deadline, and resolves once its timer runs. The command must not start before. */
  async arm(delayMs: number): Promise<void> {
    this.#send(delayMs < Infinity ? secondsOf(delayMs) : "");
    await Promise.race([this.#armed.promise, this.exited]);
  }

  /** Names the command. This follows `arm`. */
  watch(pid: number): void {
    this.#send(`${pid}`);
  }

  /** Stops the command after a delay, unless this is called again before. */
  stopIn(delayMs: number): void {
    this.#send(`in ${secondsOf(delayMs)}`);
  }

  /** Sends SIGTERM to the command and its descendants, without a time limit. `stopIn` still applies. */
  terminate(): void {
    this.#send("term");
  }

  /** Makes the watchdog exit if the command and its descendants have. */
  check(): void {
    // A backlog of checks would delay `stopIn`.
    if (!this.#isChecking) this.#send("check");
    this.#isChecking = true;
  }

  /** Sends SIGTERM to the command and its descendants, and SIGKILL to those that remain after a time. */
  stop(graceMs: number): void {
    this.#send(`stop ${secondsOf(graceMs)}`);
  }

  /** Cuts the time of `stop` short. */
  hurry(): void {
    signalChild(this.#process, "SIGUSR2");
  }

  /** Ends the watchdog, after any stop that it has begun. @returns As `exited`. */
  async close(): Promise<boolean> {
    this.#send("leave");
    await this.#input.close().catch(() => {});
    return await this.exited;
  }

  #send(line: string): void {
    // It may have exited.
    this.#input.write(encoder.encode(`${line}\n`)).catch(() => {});
  }
}

/** Sends a signal to a child process, unless it has exited. */
export function signalChild(child: Deno.ChildProcess, signal: Deno.Signal): void {
  try {
    child.kill(signal);
  } catch (error) {
    if (!(error instanceof TypeError || error instanceof Deno.errors.NotFound)) throw error;
  }
}

function secondsOf(durationMs: number): string {
  return (Math.max(0, durationMs) / 1_000).toFixed(3);
}
