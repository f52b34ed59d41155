/**
 * Counts the coverage marks that a run reaches (`storage/env/buggify.ts`), and finds all that exist.
 *
 * Source: the code probes of FoundationDB's simulator, and TigerBeetle's coverage marks.
 *
 * @module
 */
import { readdirSync, readFileSync } from "node:fs";
import { fileURLToPath } from "node:url";
import { simulation } from "../../../storage/env/buggify.ts";

const root = fileURLToPath(new URL("../../../", import.meta.url));
const folders = ["storage", "consensus", "sharding", "server", "tests/sim/cluster"];

/** Counts marks until it is disposed. */
export function withMarks(counts: Map<string, number>): Disposable {
  simulation.onMark = (name) => counts.set(name, (counts.get(name) ?? 0) + 1);
  return { [Symbol.dispose]: () => delete simulation.onMark };
}

/** Returns the name of each mark in the source. @throws if one is not a literal, which would hide it from reports. */
export function markNames(): string[] {
  return sourceFiles().flatMap(({ path, text }) => marksIn(text, path));
}

/** Returns the files that may have marks, with their paths from the root of the repository. */
export function sourceFiles(): { readonly path: string; readonly text: string }[] {
  return folders.flatMap((folder) =>
    readdirSync(root + folder, { recursive: true, encoding: "utf8" })
      .filter((path) => path.endsWith(".ts") && !path.endsWith("_test.ts")).sort()
      .map((name) => `${folder}/${name.replaceAll("\\", "/")}`)
      .map((path) => ({ path, text: readFileSync(root + path, "utf8") }))
  );
}

/** Returns the names of the marks in the text of one file. */
export function marksIn(text: string, path: string): string[] {
  return [...text.matchAll(/(?<!function )\bcoverageMark\(\s*(?:"([^"]+)")?/g)].map(([, name]) => {
    if (name === undefined) throw new Error(`The name of a mark in ${path} is not a literal`);
    return name;
  });
}
