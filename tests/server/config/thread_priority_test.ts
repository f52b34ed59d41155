import { deepEqual, ok } from "node:assert/strict";
import { getPriority } from "node:os";
import { fileURLToPath } from "node:url";
import { withFolder } from "../../support/temporary_folder.ts";

const root = fileURLToPath(new URL("../../../", import.meta.url));

/** Returns the niceness of a process's V8 helper threads and of its main thread. */
function nicenessOf(pid: number) {
  const helpers = [...Deno.readDirSync(`/proc/${pid}/task`)]
    .filter(({ name }) => {
      try {
        return Deno.readTextFileSync(`/proc/${pid}/task/${name}/comm`).startsWith("V8 ");
      } catch {
        return false;
      }
    })
    .map(({ name }) => getPriority(Number(name)));
  return { helpers: [...new Set(helpers)], main: getPriority(pid) };
}

Deno.test("V8's helper threads get a lower priority with the permissions of each launcher", {
  ignore: Deno.build.os !== "linux" || getPriority() >= 10,
}, async () => {
  const run = [Deno.execPath(), "run", "--no-config", "--no-prompt"];
  const launchers = [
    [...run, "-A"],
    [...run, "--allow-run"],
    ["sh", `${root}deploy/with_cgroup_limits.sh`, ...run],
  ];
  await withFolder(async (folder) => {
    Deno.writeTextFileSync(
      `${folder}/probe.ts`,
      `import { lowerHelperPriority } from "${root}server/config/thread_priority.ts";
      await lowerHelperPriority(10);
      await Deno.stdin.read(new Uint8Array(1));`,
    );
    await Promise.all(launchers.map(async ([command, ...rest]) => {
      const args = [...rest, `${folder}/probe.ts`, "serve"];
      const child = new Deno.Command(command, { args, stdin: "piped" }).spawn();
      try {
        for (let tries = 0; String(nicenessOf(child.pid).helpers) !== "10"; tries++) {
          ok(tries < 1_200, `The priority stays: ${args}`);
          await new Promise((resolve) => setTimeout(resolve, 50));
        }
        deepEqual(nicenessOf(child.pid), { helpers: [10], main: getPriority() });
      } finally {
        await child.stdin.close();
        await child.status;
      }
    }));
  });
});
