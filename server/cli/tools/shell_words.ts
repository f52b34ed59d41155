/**
 * Splits a command line into words.
 *
 * @module
 */

/** Returns the words of a line, as a POSIX shell reads plain quotes; undefined if one is open. */
export function wordsOf(line: string): string[] | undefined {
  const word = /^\s*((?:[^\s"'\\]|\\.|"(?:[^"\\]|\\.)*"|'[^']*')+)/s;
  const part = /\\(.)|"((?:[^"\\]|\\.)*)"|'([^']*)'/gs;
  const words: string[] = [];
  let rest = line.trim();
  while (rest !== "") {
    const match = word.exec(rest);
    if (match === null) return undefined;
    words.push(
      match[1].replace(
        part,
        (_, escaped, double, single) =>
          escaped ?? single ?? double.replaceAll(/\\(["\\$`])/g, "$1"),
      ),
    );
    const next = rest.slice(match[0].length);
    // A quote that begins inside a word and stays open.
    if (next !== "" && !/^\s/.test(next)) return undefined;
    rest = next.trim();
  }
  return words;
}
