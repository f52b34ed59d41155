/**
 * Detects that this process was started with SIGHUP ignored, as by `nohup`, and passes that on to its commands.
 *
 * With the first listener of any signal, Deno installs a handler for SIGHUP too. From then on the signal ends the
 * process unless it has a listener, and child processes no longer inherit that it is ignored.
 *
 * @module
 */

let isIgnored: boolean | undefined;

/** Tells whether SIGHUP was ignored at the start. The first call must precede the first signal listener. */
export function isHangUpIgnored(): boolean {
  return isIgnored ??= Deno.build.os !== "windows" && (survivesHangUp() ?? !hasTerminal());
}

/** Returns a command line that runs a command with SIGHUP ignored, if this process was started so. */
export function withInheritedHangUp(command: readonly string[]): readonly string[] {
  if (!isHangUpIgnored()) return command;
  // `nohup` would redirect a terminal, whereas a shell may drop variables with names such as `a.b`.
  if (canRun("nohup") && !hasTerminal()) return ["nohup", ...command];
  return canRun("sh") ? ["sh", "-c", 'trap "" HUP; exec "$@"', "ankylo", ...command] : command;
}

/** Has a shell, which inherits an ignored signal, send SIGHUP to itself. Returns undefined without a shell. */
function survivesHangUp(): boolean | undefined {
  if (!canRun("sh")) return undefined;
  try {
    return new Deno.Command("sh", { args: ["-c", "kill -HUP $$"] }).outputSync().success;
  } catch (error) {
    if (error instanceof Deno.errors.NotFound || error instanceof Deno.errors.NotCapable) {
      return undefined;
    }
    throw error;
  }
}

function hasTerminal(): boolean {
  return [Deno.stdin, Deno.stdout, Deno.stderr].some((stream) => stream.isTerminal());
}

function canRun(command: string): boolean {
  return Deno.permissions.querySync({ name: "run", command }).state === "granted";
}
