/**
 * The bundled program, which is built once for all tests in a process.
 *
 * @module
 */
import { cpSync } from "node:fs";
import { buildProgram } from "../../deploy/npm/build.ts";

let built: Promise<string> | undefined;

/** Writes the command and its threads into `lib` of a directory. */
export async function copyProgram(folder: string): Promise<void> {
  built ??= build();
  cpSync(`${await built}/lib`, `${folder}/lib`, { recursive: true });
}

async function build(): Promise<string> {
  const folder = Deno.makeTempDirSync({ prefix: "ankylo_program_" });
  addEventListener("unload", () => Deno.removeSync(folder, { recursive: true }));
  await buildProgram(folder);
  return folder;
}
