/**
 * The CA bundle that the runtime trusts for outgoing connections, such as those to a bucket.
 *
 * @module
 */
import { ignoring } from "../../storage/env/mod.ts";

/**
 * Returns the text of the file in `DENO_CERT`, or "" if the node cannot read it. The runtime itself needs no permission
 * for the file, and never reloads it.
 */
export function readRuntimeCa(): string {
  const variable = "DENO_CERT";
  if (Deno.permissions.querySync({ name: "env", variable }).state !== "granted") return "";
  const path = Deno.env.get(variable);
  if (!path || Deno.permissions.querySync({ name: "read", path }).state !== "granted") return "";
  // A pipe can be read only once.
  return ignoring(Error, () => Deno.statSync(path).isFile ? Deno.readTextFileSync(path) : "") ?? "";
}
