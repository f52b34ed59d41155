/**
 * Runs the command line of this process, and exits with its code.
 *
 * @module
 */
import { processIo } from "./cli_io.ts";
import { runCli } from "./program.ts";

Deno.exit(await runCli(Deno.args, processIo()));
