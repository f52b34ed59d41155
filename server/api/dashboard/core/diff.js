/**
 * Compares lists of lines with Myers' algorithm, whose cost grows with the number of differences.
 *
 * @module
 */
/** The cost of one search is quadratic in its edits, so a longer comparison takes several searches. */
const editCountMax = 256;

/**
 * Returns `[{ text, change }]` with a `change` of `same`, `added` or `removed`. Lines are equal if `keyOf` returns the
 * same text for them.
 */
export function compareLines(before, after, keyOf = (line) => line) {
  const [oldKeys, newKeys] = [before.map(keyOf), after.map(keyOf)];
  // A line that only one list has cannot match. Without those lines, most comparisons need few edits.
  const [oldShared, newShared] = [sharedIndexes(oldKeys, newKeys), sharedIndexes(newKeys, oldKeys)];
  const matches = findMatches(
    oldShared.map((index) => oldKeys[index]),
    newShared.map((index) => newKeys[index]),
  );
  const lines = [];
  let oldAt = 0, newAt = 0;
  const changeUpTo = (oldEnd, newEnd) => {
    while (oldAt < oldEnd) lines.push({ text: before[oldAt++], change: "removed" });
    while (newAt < newEnd) lines.push({ text: after[newAt++], change: "added" });
  };
  for (const [x, y] of matches) {
    changeUpTo(oldShared[x], newShared[y]);
    lines.push({ text: after[newAt++], change: "same" });
    oldAt++;
  }
  changeUpTo(before.length, after.length);
  return lines;
}

/** Replaces each run of unchanged lines that is far from any change with one line, whose `change` is `folded`. */
export function foldUnchanged(lines, contextCount) {
  const isFar = (_, at) =>
    lines.slice(Math.max(0, at - contextCount), at + contextCount + 1)
      .every(({ change }) => change === "same");
  const folded = [];
  for (const [at, line] of lines.entries()) {
    if (!isFar(line, at)) folded.push(line);
    else if (folded.at(-1)?.change === "folded") folded.at(-1).count++;
    else folded.push({ text: "", change: "folded", count: 1 });
  }
  return folded;
}

function sharedIndexes(keys, others) {
  const known = new Set(others);
  return [...keys.keys()].filter((index) => known.has(keys[index]));
}

/** Returns the index pairs of a longest common subsequence. With too many edits, it continues from its best point. */
function findMatches(left, right) {
  const matches = [];
  for (let start = { x: 0, y: 0 }; start.x < left.length && start.y < right.length;) {
    const end = searchFrom(start, { left, right });
    const runs = [];
    for (let path = end; path !== undefined; path = path.previous) runs.push(path);
    for (const { x, y, length } of runs.reverse()) {
      for (let back = length; back > 0; back--) matches.push([x - back, y - back]);
    }
    start = end;
  }
  return matches;
}

/** Returns the furthest path. Each of its steps has one edit, and then `length` matches that end at `x` and `y`. */
function searchFrom(start, { left, right }) {
  const extend = (from, y, previous) => {
    let x = from;
    for (; x < left.length && left[x] === right[y]; x++) y++;
    return { x, y, length: x - from, previous };
  };
  // One path for each diagonal that this number of edits can reach.
  let paths = [extend(start.x, start.y, undefined)];
  for (let editCount = 0; editCount < editCountMax; editCount++) {
    const complete = paths.find(({ x, y }) => x >= left.length && y >= right.length);
    if (complete !== undefined) return complete;
    paths = Array.from({ length: paths.length + 1 }, (_, slot) => {
      const removing = paths[slot - 1], adding = paths[slot];
      return removing === undefined || adding?.x > removing.x
        ? extend(adding.x, adding.y + 1, adding)
        : extend(removing.x + 1, removing.y, removing);
    });
  }
  const progress = ({ x, y }) => Math.min(x, left.length) + Math.min(y, right.length);
  return paths.reduce((best, path) => progress(path) > progress(best) ? path : best);
}
