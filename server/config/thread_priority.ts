/**
 * Lowers the priority of V8's helper threads on Linux, which collect garbage and compile code.
 *
 * A major collection keeps all of them busy for about 100 ms. On a machine with few cores, they would take half of the
 * main thread's CPU time meanwhile, and requests would queue up.
 *
 * Deno opens `/proc` only with `--allow-all`. A process that may run any program uses a shell instead. For one with
 * narrower permissions, `deploy/with_cgroup_limits.sh` runs the same commands.
 *
 * @module
 */
import { getPriority, setPriority } from "node:os";
import { hasAllPermissions } from "./cgroup_memory.ts";

const script = `for name in $(grep -l '^V8 ' /proc/$PPID/task/*/comm); do
  thread=\${name%/comm}
  renice "$1" -p "\${thread##*/}"
done`;

/** Never rejects: the node works without it. */
export async function lowerHelperPriority(niceness: number): Promise<void> {
  if (Deno.build.os !== "linux") return;
  try {
    if (hasAllPermissions()) {
      for (const { name } of Deno.readDirSync("/proc/self/task")) {
        lowerIfHelper(Number(name), niceness);
      }
    } else if (Deno.permissions.querySync({ name: "run" }).state === "granted") {
      const options = { stdin: "null", stdout: "null", stderr: "null" } as const;
      await new Deno.Command("sh", { args: ["-c", script, "sh", String(niceness)], ...options })
        .output();
    }
  } catch {
    // There is no `/proc` or no shell.
  }
}

function lowerIfHelper(threadId: number, niceness: number): void {
  try {
    if (!Deno.readTextFileSync(`/proc/self/task/${threadId}/comm`).startsWith("V8 ")) return;
    if (getPriority(threadId) < niceness) setPriority(threadId, niceness);
  } catch {
    // The thread has ended, or a sandbox forbids the call.
  }
}
