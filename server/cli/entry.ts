/**
 * Runs the command line of this process, and exits with its code.
 *
 * @module
 */
import { exemptLoopback } from "../wire/proxy.ts";
import { processIo } from "./cli_io.ts";
import { runCli } from "./program.ts";

// Before any thread or request, and for the life of the process.
exemptLoopback();
if (Deno.args[0] === "serve") {
  const { lowerHelperPriority } = await import("../config/thread_priority.ts");
  await lowerHelperPriority();
}
Deno.exit(await runCli(Deno.args, processIo()));
