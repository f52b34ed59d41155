/**
 * `deno task cache:tests`: downloads the packages of the lockfile and their registry metadata.
 *
 * Even with a lockfile, Deno requests missing metadata in the background and prints `Download` on standard error,
 * which tests of child processes compare. `deno cache` can exit before the response arrives, so this repeats a waiting
 * process until it has nothing to request.
 *
 * @module
 */
import { locked } from "./support/lockfile.ts";

const lock = JSON.parse(Deno.readTextFileSync(new URL("../deno.lock", import.meta.url)));
// Deno resolves these imports at startup. They are never executed.
const imports = Object.keys(lock.specifiers).map((specifier) => `() => import("${specifier}");`);

// Without a network the metadata stays missing, and most tests still pass.
for (const waitMs of [0, 1_000, 2_000, 4_000, 8_000]) {
  const { code, stderr } = await new Deno.Command(Deno.execPath(), {
    args: ["eval", ...locked, `${imports.join("")} setTimeout(() => {}, ${waitMs});`],
    env: { NO_COLOR: "1" },
  }).output();
  if (code !== 0) {
    Deno.stderr.writeSync(stderr);
    Deno.exit(code);
  }
  if (!/^Download /m.test(new TextDecoder().decode(stderr))) break;
}
