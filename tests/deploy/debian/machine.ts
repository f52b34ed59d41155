/**
 * A throwaway machine with a real systemd, in namespaces and a cgroup of its own.
 *
 * @module
 */
import { existsSync } from "node:fs";
import { fileURLToPath } from "node:url";
import { findProgram, sh, succeeds } from "../../support/programs.ts";
import { eventually } from "../trials.ts";

/** Runs a line of `sh` as root, and returns its stdout and stderr. @throws if it fails. */
export type RootShell = (line: string) => Promise<string>;

const namespaces = "--mount --pid --net --ipc --uts --cgroup";
const cgroupRoot = ["/sys/fs/cgroup", "/sys/fs/cgroup/unified"]
  .find((path) => existsSync(`${path}/cgroup.controllers`));
const PATH = "/usr/sbin:/usr/bin";

/** Tells whether this host can run `withMachine`, which takes root and Debian's programs. */
export async function canBoot(): Promise<boolean> {
  return Deno.uid() === 0 && cgroupRoot !== undefined && existsSync("/usr/lib/systemd/systemd") &&
    ["dpkg", "ip", "nsenter", "setpriv"].every(findProgram) &&
    await succeeds(
      `test -w ${cgroupRoot}; grep -qw overlay /proc/filesystems; unshare ${namespaces} --fork true`,
    );
}

/** @param folder An empty `root` directory is created in it. The machine sees its files in `/media`. */
export async function withMachine(
  folder: string,
  use: (shell: RootShell) => Promise<void>,
): Promise<void> {
  const cgroup = `${cgroupRoot}/ankylo-test-${crypto.randomUUID()}`;
  Deno.mkdirSync(cgroup);
  const script = `echo $$ >${cgroup}/cgroup.procs; ` +
    `exec setpriv --pdeathsig KILL unshare ${namespaces} --kill-child sh "$@"`;
  const child = new Deno.Command("sh", {
    args: ["-ec", script, "sh", fileURLToPath(new URL("boot.sh", import.meta.url)), folder],
    env: { PATH },
    stdin: "null",
    stdout: "null",
  }).spawn();
  try {
    // systemd moves there after the change of root, so no command can reach the host.
    let pid = "";
    await eventually(async () => {
      pid = (await sh(`grep -vxm1 ${child.pid} ${cgroup}/init.scope/cgroup.procs`)).trim();
      await sh(`grep -q '^NSpid:.*\\s1$' /proc/${pid}/status`);
    });
    const shell: RootShell = (line) =>
      sh(`nsenter --target ${pid} ${namespaces} --root --wd timeout 300 sh -ec "$LINE" 2>&1`, {
        clearEnv: true,
        env: { PATH, HOME: "/root", LINE: line },
      }).catch((error) => Promise.reject(new Error(`${line}\n${error.message}`)));
    await eventually(() => shell("systemctl is-active multi-user.target"));
    await use(shell);
  } finally {
    await succeeds(`kill -KILL ${child.pid}`);
    await child.status;
    await eventually(() => sh(`find ${cgroup} -type d -delete`));
  }
}
