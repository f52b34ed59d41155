/**
 * Programs of the machine that tests run, and a network of their own for them.
 *
 * @module
 */
import { existsSync } from "node:fs";

/** Set for a process that `runApart` has started. */
const apartName = "ANKYLO_TEST_APART";

/** True if this process has a network, mounts and processes of its own. */
export const isApart = Deno.env.has(apartName);

/** Runs a line of `sh`, and returns what it printed. @throws if it fails, with what it said. */
export async function sh(line: string, options: Deno.CommandOptions = {}): Promise<string> {
  const command = new Deno.Command("sh", { ...options, args: ["-ec", line], stdin: "null" });
  const { code, stdout, stderr } = await command.output();
  const decoder = new TextDecoder();
  if (code === 0) return decoder.decode(stdout);
  throw new Error(
    `${line}\nhas ended with ${code}:\n${decoder.decode(stdout)}${decoder.decode(stderr)}`,
  );
}

/** Tells whether a line of `sh` succeeds. */
export function succeeds(line: string): Promise<boolean> {
  return sh(line).then(() => true, () => false);
}

/** Returns the path of a program on the `PATH`. */
export function findProgram(name: string): string | undefined {
  const folders = (Deno.env.get("PATH") ?? "").split(":");
  return folders.map((folder) => `${folder}/${name}`).find((path) => existsSync(path));
}

/** Tells whether the kernel allows `runApart`. It takes root. */
export function canRunApart(): Promise<boolean> {
  return succeeds("unshare --net --mount --pid --fork --mount-proc ip link set lo up");
}

/**
 * Runs Deno in namespaces of its own. No packet leaves them, and however it ends, the kernel removes all
 * processes, devices, mounts and firewall rules that it has made.
 *
 * @returns Its exit code.
 */
export async function runApart(args: readonly string[]): Promise<number> {
  // The shell stays: the first process has to bury orphans.
  const script = 'ip link set lo up && mount -t tmpfs none /run && "$@"; exit $?';
  const { code } = await new Deno.Command("setpriv", {
    args: [
      ...["--pdeathsig", "KILL", "unshare"],
      ...["--net", "--mount", "--pid", "--kill-child", "--mount-proc"],
      ...["sh", "-c", script, "sh", Deno.execPath(), ...args],
    ],
    env: { [apartName]: "1" },
  }).spawn().status;
  return code;
}
