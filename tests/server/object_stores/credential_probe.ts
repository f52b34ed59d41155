/**
 * The process of `credential_chain_test.ts`: writes an object twice, two seconds apart by a shifted clock.
 *
 * @module
 */
import { openStore } from "../../../server/object_stores/open_store.ts";
import { ArchiveError } from "../../../server/node/mod.ts";

const [url, home] = Deno.args;
if (Deno.permissions.querySync({ name: "env", variable: "HOME" }).state === "granted") {
  Deno.env.set("HOME", home);
}
const realNow = Date.now;
let shiftMs = 0;
Date.now = () => realNow() + shiftMs;
try {
  const { store } = openStore(url, { environment: (name) => Deno.env.get(name) });
  await store.put("a", new Uint8Array(1));
  shiftMs = 2_000;
  await store.put("a", new Uint8Array(1));
} catch (error) {
  if (!(error instanceof ArchiveError)) throw error;
  Deno.stdout.writeSync(new TextEncoder().encode(`${error.code}: ${error.message}\n`));
}
