/**
 * Loads the packages of a node and of the command line, and does nothing else. Installations run it, because Deno
 * reports a package with a wrong hash only when a module imports it.
 *
 * @module
 */
import "string-width";
import "./cluster/serve_run.ts";
import "./run.ts";
import "./support/progress.ts";
