/**
 * The command line with every command loaded, for tests and references that inspect it.
 *
 * @module
 */
import type { Command } from "commander";
import { buildProgram } from "../../../server/cli/program.ts";
import { fakeIo } from "./harness.ts";

/** It has no environment and no terminal, so its help is the same on every machine. */
export const program: Command = buildProgram(fakeIo().io);
