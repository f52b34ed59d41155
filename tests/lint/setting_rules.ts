/**
 * Verifies the tables in `server/config/readers.ts`. The compiler requires a row for each setting, but cannot tell
 * whether a property is ever read.
 *
 * @module
 */
import { withoutComments } from "./source_rules.ts";
import { sourcePaths, type Tree } from "./tree.ts";

const tablePath = "server/config/readers.ts";

interface Readers {
  readonly apiSettings: Readonly<Record<string, string>>;
  readonly startupSettings: Readonly<Record<string, readonly string[]>>;
}

/** Finds API options that nothing takes from a `config`, and settings that their listed file does not name. */
export function unreadSettings(tree: Tree, { apiSettings, startupSettings }: Readers): string[] {
  const codeOf = (path: string): string => withoutComments(tree.get(path) ?? "");
  const reads = /\bconfig\.\w+|\bconfig: \{[^{}]*\}|\{[^{}]*\} =\s[\w.#]*config;/g;
  const options = new Set(
    sourcePaths(tree).filter((path) => path.startsWith("server/"))
      .flatMap((path) => codeOf(path).match(reads) ?? []).flatMap((text) => text.split(/\W+/)),
  );
  return [
    ...Object.keys(apiSettings).filter((option) => !options.has(option))
      .map((option) => `${tablePath}: nothing reads config.${option}`),
    ...Object.entries(startupSettings).flatMap(([file, names]) =>
      names.filter((name) => !codeOf(`server/${file}`).includes(`"${name}"`))
        .map((name) => `${tablePath}: ${file} does not read ${name}`)
    ),
  ];
}
