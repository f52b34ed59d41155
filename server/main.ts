/**
 * The process: the command line of this process's arguments, and its exit code.
 *
 * @module
 */
import "./runtime_check.ts";

// The import is dynamic so that the check runs even if Deno cannot load the program.
if (import.meta.main) await import("./cli/start.ts");
