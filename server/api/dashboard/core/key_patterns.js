/**
 * Interprets the text that a user types to find keys.
 *
 * The text is tried as typed and without surrounding spaces, because a pasted name often has one too many, while a
 * key can really end in one.
 *
 * @module
 */
import { readTuple, showKey } from "./key_names.js";

const wildcard = /[*?]/;
const spellingsOf = (text) => [...new Set([text, text.trim()])].filter(Boolean);

export const isPattern = (text) => wildcard.test(text);

/** Returns the prefixes under which matches are most likely, narrowest first. */
export function likelyPrefixes(text) {
  const prefixes = spellingsOf(text).map((one) =>
    readTuple(one) ?? readTuple(`${one}]`) ?? one.split(wildcard)[0]
  );
  return [...new Set(prefixes)].filter(Boolean);
}

/** Returns a test for the names that contain the text, or match it as a pattern. It ignores case. */
export function matcherOf(text) {
  const spellings = spellingsOf(text.toLowerCase());
  const patterns = spellings.filter(isPattern).map(compilePattern);
  return (name) => {
    const shown = showKey(name).toLowerCase();
    return spellings.some((one) => shown.includes(one)) || patterns.some((test) => test(shown));
  };
}

/** `*` is any text and `?` one character. One regular expression for all pieces could backtrack for minutes. */
function compilePattern(pattern) {
  const pieces = pattern.split("*").map((piece, at, { length }) => {
    const source = piece.replace(/[\\^$.+()[\]{}|]/g, "\\$&").replaceAll("?", ".");
    return new RegExp(at === length - 1 ? `${source}$` : source, at === 0 ? "suy" : "sug");
  });
  return (text) => {
    let position = 0;
    return pieces.every((piece) => {
      piece.lastIndex = position;
      const isFound = piece.test(text);
      position = piece.lastIndex;
      return isFound;
    });
  };
}
