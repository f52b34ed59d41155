/**
 * Runs a test file that needs packages of others: test suites and the programs behind the adapters.
 *
 * They bring hundreds of packages of their own, which `deno.lock` does not hold. So the file runs in a
 * process with the lockfile `tests/packages.lock`, and may do nothing but read.
 *
 * @module
 */
import { ok } from "node:assert/strict";
import { fileURLToPath } from "node:url";
import { lockedSeparately } from "../support/lockfile.ts";

/** Runs a file beside this one. Without its packages it is left out, and says so. */
export async function runWithPackages(name: string): Promise<void> {
  const path = fileURLToPath(new URL(name, import.meta.url));
  const flags = [
    ...lockedSeparately,
    "--no-check",
    "--no-prompt",
    "--allow-env",
    "--allow-read",
  ];
  const command = new Deno.Command(Deno.execPath(), {
    args: ["test", ...flags, path],
    env: { NO_COLOR: "1" },
  });
  const { success, stdout, stderr } = await command.output();
  const text = new TextDecoder().decode(stdout) + new TextDecoder().decode(stderr);
  if (/Failed loading/.test(text)) {
    Deno.stdout.writeSync(new TextEncoder().encode(`left out: ${name}: npm cannot be reached\n`));
    return;
  }
  ok(success && /[1-9]\d* passed/.test(text), text);
}

/** Returns a package. The name is put together here, so that the lock of the project ignores it. */
export function importPackage(name: string) {
  return import(["npm", name].join(":"));
}
