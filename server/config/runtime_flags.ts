/**
 * The flags of `deno run` for a node, apart from its permissions.
 *
 * Code that starts a node, or prints such a command, calls `runtimeFlags`. The tasks, shell scripts and the systemd unit
 * cannot, so a test requires each of them to contain exactly its result.
 *
 * @module
 */

/**
 * Returns the flags with which a node must run.
 *
 * @param main The path of the program: `main.ts` in a checkout, or the bundle of a package or an image.
 */
export function runtimeFlags(main: string): readonly string[] {
  return [
    // The memory plan assumes a small young generation, and the memory guard requests collections.
    // After a burst of slow requests, pretenuring would put the objects of all later ones into the old generation.
    "--v8-flags=--max-semi-space-size=8,--expose-gc,--no-allocation-site-pretenuring",
    "--no-prompt",
    // A checkout gets these features and its lockfile from `deno.jsonc`. A bundle must ignore the user's project.
    ...main.endsWith(".ts")
      ? []
      : ["--no-config", "--no-lock", "--unstable-no-legacy-abort", "--unstable-net"],
  ];
}
