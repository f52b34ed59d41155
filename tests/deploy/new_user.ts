/**
 * The account of a user who has just cloned the repository: no root, empty caches, and spaces in every path.
 *
 * @module
 */
import { execFileSync } from "node:child_process";
import { cpSync } from "node:fs";
import { buildInputs } from "../../deploy/npm/prepare.ts";
import type { ShellOptions } from "./shell_examples.ts";

const root = new URL("../../", import.meta.url);
const nobody = 65_534;
/** The variables that describe the machine's access to the package registry. */
const networkVariable = /proxy$|registry$|cafile$|cert|_CA_/i;

/** Creates a home directory with a copy of the source. @returns The options of a shell in that copy. */
export function createNewUser(): ShellOptions & Disposable {
  const home = Deno.makeTempDirSync({ prefix: "ankylo user " });
  const cwd = `${home}/my project`;
  for (const name of buildInputs) {
    cpSync(new URL(name, root), `${cwd}/${name}`, { recursive: true });
  }
  const isRoot = Deno.uid() === 0;
  if (isRoot) execFileSync("chown", ["-R", `${nobody}:${nobody}`, home]);
  const { PATH, no_proxy, NO_PROXY, ...others } = Deno.env.toObject();
  // npm may need a proxy, but requests to the nodes must bypass it.
  const noProxy = ["127.0.0.1", no_proxy, NO_PROXY].filter(Boolean).join();
  return {
    cwd,
    ...isRoot ? { uid: nobody, gid: nobody } : {},
    env: {
      ...Object.fromEntries(Object.entries(others).filter(([name]) => networkVariable.test(name))),
      HOME: home,
      TMPDIR: home,
      // npx has added the directory of the Deno that runs this test.
      PATH: PATH.split(":").filter((folder) => !folder.includes("node_modules")).join(":"),
      no_proxy: noProxy,
      NO_PROXY: noProxy,
      NPM_CONFIG_REGISTRY: execFileSync("npm", ["config", "get", "registry"]).toString().trim(),
      npm_config_audit: "false",
      npm_config_update_notifier: "false",
      DENO_NO_UPDATE_CHECK: "1",
    },
    clearEnv: true,
    [Symbol.dispose]: () => Deno.removeSync(home, { recursive: true }),
  };
}
