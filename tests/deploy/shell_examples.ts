/**
 * Extracts the shell examples of a Markdown page and runs them as a reader would paste them.
 *
 * @module
 */
import { equal, match, ok } from "node:assert/strict";

/** An `sh` block, and the `text` block directly below it, in which `...` stands for any text. */
export interface ShellExample {
  readonly commands: string;
  readonly output?: string;
}

/** Where and as whom examples run. Unless `clearEnv` is set, they inherit all variables but Ankylo's. */
export type ShellOptions = Pick<Deno.CommandOptions, "cwd" | "env" | "clearEnv" | "uid" | "gid">;

const separator = "--- end of example ---";
const sessionMsMax = 600_000;

/** Returns a page's examples. @throws if it has a code block that would go untested. */
export function shellExamples(page: string): ShellExample[] {
  const pattern = /^```sh\n([\s\S]*?)^```\n(?:\n```text\n([\s\S]*?)^```\n)?/gm;
  ok(!page.replace(pattern, "").includes("```"), "a code block is neither commands nor output");
  return [...page.matchAll(pattern)].map(([, commands, output]) => ({ commands, output }));
}

/**
 * Runs examples in one Bash session, then kills whatever they left running.
 *
 * @throws if a command fails or an example's output differs from the page.
 */
export async function runExamples(
  examples: readonly ShellExample[],
  options: ShellOptions = {},
): Promise<void> {
  const script = examples.map(({ commands }) => `${commands}\necho '${separator}'\n`).join("");
  const inherited = Object.entries(Deno.env.toObject()).filter(([name]) =>
    !options.clearEnv && !/^ANKYLO_/.test(name)
  );
  const shell = new Deno.Command("bash", {
    args: ["-e", "-o", "pipefail", "-c", script],
    cwd: options.cwd,
    uid: options.uid,
    gid: options.gid,
    clearEnv: true,
    env: { ...Object.fromEntries(inherited), NO_COLOR: "1", ...options.env },
    // Its own process group, which includes the background jobs.
    detached: true,
    stdin: "null",
    stdout: "piped",
    stderr: "piped",
  }).spawn();
  const timer = setTimeout(() => killGroup(shell.pid), sessionMsMax);
  const [stdout, stderr, { code }] = await Promise.all([
    new Response(shell.stdout).text(),
    new Response(shell.stderr).text(),
    shell.status.finally(() => {
      clearTimeout(timer);
      killGroup(shell.pid);
    }),
  ]);
  const outputs = stdout.split(`${separator}\n`);
  const last = examples[outputs.length - 1]?.commands;
  equal(code, 0, `Exit status ${code} in:\n${last}\n${outputs.at(-1)}\n${stderr}`);
  for (const [index, { commands, output }] of examples.entries()) {
    if (output === undefined) continue;
    const pattern = output.trim().split("...").map((part) => RegExp.escape(part)).join(".*");
    const message = `${commands}\nprinted:\n${outputs[index]}\nbut the page shows:\n${output}`;
    match(outputs[index].trim(), new RegExp(`^${pattern}$`, "s"), message);
  }
}

function killGroup(pid: number): void {
  try {
    Deno.kill(-pid, "SIGKILL");
  } catch (error) {
    if (!(error instanceof Deno.errors.NotFound)) throw error;
  }
}
