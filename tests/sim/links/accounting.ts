/**
 * The general property of links: every acknowledged write is reflected in the final value, was overwritten by a write
 * that had seen it, or is listed as a conflict.
 *
 * It knows each key's state just before and after each write, at the writer's site, and nothing of the merge rules.
 * The difference is the write's **effect**: words that it has added, a deletion, or another expiry. Each must be
 * accounted for. In addition, two updates with one result do not both count, and a write competes only for its effect.
 *
 * Of a counter, only the changes of its expiry are checked here. `oracle.ts` judges sums.
 *
 * A site of the previous release follows its own rules, so only the words and deletions of its writes are checked.
 *
 * @module
 */

/** A key with a value. */
export interface State {
  readonly text: string;
  /** `Infinity` without a TTL. */
  readonly expiry: number;
}

/** An acknowledged write. */
export interface Entry {
  readonly id: string;
  readonly site: string;
  readonly kind: string;
  /** Set if it depends on the previous value or version. */
  readonly isDerived: boolean;
  readonly isTouch: boolean;
  /** Set if its site runs the previous release. */
  readonly isPrevious: boolean;
  readonly startMs: number;
  readonly endMs: number;
  readonly before: State | undefined;
  readonly after: State | undefined;
  /** The ID of the write that the history names for the state before. */
  readonly parent: string | undefined;
}

/** A key at a site of this release, once the links are idle. */
export interface Balance {
  readonly shown: State | undefined;
  /** The losing sides of its conflicts. */
  readonly lost: readonly { readonly id: string; readonly state: State | undefined }[];
  /** Set if every site runs this release. */
  readonly mergesExpiries: boolean;
  readonly isCounter: boolean;
}

type Rule = (entry: Entry, all: readonly Entry[], balance: Balance) => string | undefined;

/** Returns the first write of a key that is not accounted for, with the reason; undefined if there is none. */
export function whyNotAccounted(all: readonly Entry[], balance: Balance): string | undefined {
  const rules = balance.isCounter
    ? [lostExpiry]
    : [lostWord, lostDeletion, lostExpiry, lostUpdate, revival, oldExpiry];
  for (const entry of all) {
    for (const rule of rules) {
      const why = rule(entry, all, balance);
      if (why !== undefined) return `${entry.id} (${entry.kind}) ${why}`;
    }
  }
  return undefined;
}

const lostWord: Rule = (entry, all, { shown, lost }) => {
  const word = wordsOf(entry.after).find((word) =>
    !has(entry.before, word) && !has(shown, word) && !lost.some(({ state }) => has(state, word)) &&
    !later(entry, all).some(({ before, after }) => has(before, word) && !has(after, word))
  );
  return word && `has added ${word}, which is gone without a conflict`;
};

const lostDeletion: Rule = (entry, all, { shown, lost }) => {
  const isAccounted = entry.after !== undefined || shown === undefined ||
    lost.some(({ id }) => id === entry.id) ||
    later(entry, all).some(({ before }) => before === undefined);
  return isAccounted ? undefined : "is overridden without a conflict";
};

const lostExpiry: Rule = (entry, all, { shown, lost, isCounter }) => {
  if (entry.isPrevious || !changesExpiry(entry)) return undefined;
  // The TTL of an increment that creates its key applies only to that increment.
  if (entry.kind === "add" && entry.before === undefined) return undefined;
  const { expiry } = entry.after;
  const isShortening = expiry < (entry.before?.expiry ?? 0);
  // A key that lives longer fulfills an extension.
  const fulfills = (state?: State) =>
    state !== undefined && (state.expiry === expiry ||
      (isCounter && Math.abs(state.expiry - expiry) <= 1_000_000) ||
      (!isShortening && expiry < state.expiry && state.expiry < Infinity));
  const isAccounted = fulfills(shown) ||
    lost.some(({ id, state }) => id === entry.id || fulfills(state)) ||
    later(entry, all).some((one) =>
      one.isPrevious || (fulfills(one.before) && one.after?.expiry !== one.before?.expiry)
    ) ||
    all.some((one) =>
      one !== entry && changesExpiry(one) && fulfills(one.after) && !follows(entry, one, all)
    );
  return isAccounted ? undefined : `has set the expiry ${expiry}, which is gone without a conflict`;
};

/** Of the updates that have the same result and that nothing has replaced, only one can have taken effect. */
const lostUpdate: Rule = (entry, all, { lost }) => {
  const isListed = (id: string | undefined): boolean => lost.some((one) => one.id === id);
  // An equal value that wins makes no version. A write whose parent is still listed has replaced such a value.
  const mayHaveReplaced = (next: Entry, one: Entry): boolean =>
    mayHaveSeen(next, one, all) ||
    (!next.isTouch && isListed(next.parent) && next.before?.text === one.after?.text);
  // A touch takes the place of the write that it has seen.
  const isSettled = (one: Entry): boolean =>
    isListed(one.id) ||
    later(one, all).some((next) =>
      next.isTouch && !next.isPrevious && next.parent === one.id
        ? isSettled(next)
        : mayHaveReplaced(next, one)
    );
  const isOpen = (one: Entry) =>
    one.isDerived && !one.isPrevious && one.after?.text === entry.after?.text && !isSettled(one);
  // The writes of one site are never concurrent.
  const twin = isOpen(entry) && all.find((one) => one.site !== entry.site && isOpen(one));
  return twin ? `has the same result as ${twin.id}, and neither is listed` : undefined;
};

/** A word that a write has removed is shown only if another write than a `touch` has kept it. */
const revival: Rule = (entry, all, { shown, lost }) => {
  // A document that was created independently merges with the touched one, and the removal is listed.
  if (all.filter(({ before }) => before === undefined).length > 1 && lost.length > 0) {
    return undefined;
  }
  const word = wordsOf(entry.before).find((word) => {
    if (has(entry.after, word) || !has(shown, word)) return false;
    const adders = all.filter(({ before, after }) => has(after, word) && !has(before, word));
    return adders.length === 1 &&
      !all.some((one) =>
        has(one.after, word) && one !== adders[0] && (one.isPrevious || !one.isTouch) &&
        !follows(entry, one, all)
      );
  });
  return word && `has removed ${word}, which a touch has brought back`;
};

/** An expiry that a write has changed does not return with a write that has merely kept it. */
const oldExpiry: Rule = (entry, all, { shown, lost, mergesExpiries }) => {
  if (!mergesExpiries || !changesExpiry(entry) || shown === undefined) return undefined;
  const isBack = shown.expiry === entry.before?.expiry && shown.expiry < Infinity;
  // If other changes have competed, the loser is listed.
  const isContested = lost.length > 0 && all.filter(changesExpiry).length > 2;
  return isBack && !isContested
    ? `has changed the expiry ${shown.expiry}, which is back`
    : undefined;
};

function changesExpiry(entry: Entry): entry is Entry & { readonly after: State } {
  return entry.after !== undefined && entry.after.expiry !== entry.before?.expiry;
}

/** Returns the writes that may have come after one. */
function later(entry: Entry, all: readonly Entry[]): Entry[] {
  return all.filter((one) => one !== entry && one.endMs >= entry.startMs);
}

/** A site may have forgotten a deletion, and a merged document names only one of its writers. */
function mayHaveSeen({ before, parent }: Entry, other: Entry, all: readonly Entry[]): boolean {
  const { id, after } = other;
  if (before === undefined || after === undefined) return before === after;
  const isMerged = all.find((one) => one.id === parent)?.after?.text !== before.text;
  return parent === id ||
    ((isMerged || before.text !== after.text) && wordsOf(after).some((word) => has(before, word)));
}

/** Returns whether a chain of writers leads from one write back to another. */
function follows(entry: Entry, other: Entry, all: readonly Entry[]): boolean {
  const parent = all.find(({ id }) => id === entry.parent);
  return parent !== undefined && (parent === other || follows(parent, other, all));
}

function wordsOf(state: State | undefined): string[] {
  return state?.text.match(/w\d+/g) ?? [];
}

function has(state: State | undefined, word: string): boolean {
  return wordsOf(state).includes(word);
}
