/**
 * `ankylo watch --exec`: runs a program for an event. Keys and values never reach its arguments or a shell.
 *
 * @module
 */
import type { Commit } from "../../../client/mod.ts";
import { CliError } from "../support/cli_error.ts";
import { type CliIo, givenPath } from "../cli_io.ts";
import { entryKey, shownKey, storedBytes } from "../support/entry_text.ts";
import { withInheritedHangUp } from "../support/hang_up.ts";

/**
 * Runs a command to its end, with the value on stdin.
 *
 * @param options.event From a watch with `exact` and without `prev`.
 * @throws {CliError} `command_failed`, with the command's exit code.
 */
export async function runForEvent(
  io: CliIo,
  [program, ...args]: readonly string[],
  { event, signal }: {
    readonly event: Commit["events"][number] & { readonly cursor: string };
    readonly signal: AbortSignal;
  },
): Promise<void> {
  const entry = JSON.parse(event.data);
  const keyBase64 = event.type === "progress" ? "" : entryKey({
    key: entry.key ?? entry.prefix,
    keyBase64: entry.keyBase64 ?? entry.prefixBase64,
  }).toBase64();
  const key = shownKey({ keyBase64 });
  const env = {
    ANKYLO_WATCH_EVENT: event.type,
    // A variable cannot contain NUL.
    ANKYLO_WATCH_KEY: key.includes("\0") ? `base64:${keyBase64}` : key,
    ANKYLO_WATCH_KEY_BASE64: keyBase64,
    ANKYLO_WATCH_VERSIONSTAMP: entry.versionstamp,
    ANKYLO_WATCH_CURSOR: event.cursor,
    ANKYLO_WATCH_CONTENT_TYPE: entry.contentType ?? "",
  };
  const child = spawn(program, { args, env, signal, cwd: givenPath(io, "."), stdin: "piped" });
  // The command may exit without reading its input.
  const fed = ReadableStream.from([storedBytes(event.data, entry)]).pipeTo(child.stdin).catch(
    () => {},
  );
  const [{ code }] = await Promise.all([child.status, fed]);
  if (code === 0 || signal.aborted) return;
  const message = `${program} exited with code ${code} for the event at ${entry.versionstamp}`;
  throw new CliError("command_failed", message, { exitCode: code });
}

function spawn(program: string, options: Deno.CommandOptions): Deno.ChildProcess {
  const [launcher, ...args] = withInheritedHangUp([program, ...options.args ?? []]);
  try {
    return new Deno.Command(launcher, { ...options, args }).spawn();
  } catch (cause) {
    if (!(cause instanceof Deno.errors.NotFound)) throw cause;
    const message = `Cannot find the program ${
      JSON.stringify(program)
    }; no shell is used, so write --exec -- PROGRAM ARGUMENT...`;
    throw new CliError("file_not_found", message, { cause });
  }
}
