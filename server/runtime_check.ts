/**
 * Exits with one line if Deno is too old. It has no imports and runs before the program loads, because an old
 * Deno fails on the lockfile, the task syntax or the imports without mentioning its version.
 *
 * @module
 */
const [major, minor] = Deno.version.deno.split(".").map(Number);

if (major < 2 || (major === 2 && minor < 8)) {
  const message = "ankylo: deno_too_old: Ankylo requires Deno 2.8 or later, but this is " +
    `${Deno.version.deno}; run "deno upgrade" or use "npx -y deno@2.9.11"\n`;
  Deno.stderr.writeSync(new TextEncoder().encode(message));
  Deno.exit(2);
}
