/**
 * Up to 0.5.0, the client and the simulator's parts had no folders by topic. The tests of those releases import the
 * files by their old paths, and list `client/` to transpile it, so they run on a copy without these folders.
 *
 * @module
 */
import { dirname, join, relative } from "node:path";

const topicFolder =
  /^(?:(client)\/(?!python\/)\w+|(tests\/sim)\/(?:checkers|configuration|crashes|disk|node|time|workloads))\//;

/** Returns the path of a file without its topic folder. */
export function flatPath(path: string): string {
  return path.replace(topicFolder, "$1$2/");
}

/** Returns the code of the module at `path`, with its relative imports adjusted to the flat layout. */
export function flatCode(path: string, code: string): string {
  return code.replaceAll(/(?<=from "|import\(")\.\.?\/[\w./]+/g, (specifier) => {
    const target = join(dirname(path), specifier);
    if (flatPath(path) === path && flatPath(target) === target) return specifier;
    const flat = relative(dirname(flatPath(path)), flatPath(target));
    return flat.startsWith(".") ? flat : `./${flat}`;
  });
}
