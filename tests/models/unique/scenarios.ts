/**
 * Scenarios of the model, and its planted mistakes.
 *
 * @module
 */

/** A start, and what is done at the same time. */
export interface Scenario {
  /** Values by key, and owners by claim. */
  readonly stored: Record<string, string>;
  /** One transaction each. An empty value deletes the key, as a drop does. */
  readonly writes: readonly Record<string, string>[];
  /** Keys whose first values may expire. */
  readonly mortal?: string[];
  /** Claims that a sweep looks at. */
  readonly sweeps?: readonly string[];
  /** Keys that the build has yet to pass. Without them the index is whole. */
  readonly builds?: readonly string[];
  /** Set after a forced recovery: the index was whole, and the builds revalidate it. */
  readonly isRecovered?: true;
}

const held = { A: "x", x: "A" };
const takers: Scenario = { stored: {}, writes: [{ A: "x" }, { B: "x" }] };
const swap: Scenario = {
  stored: { ...held, B: "y", y: "B" },
  writes: [{ A: "y", B: "x" }, { C: "x" }],
};
const back: Scenario = { stored: { x: "A" }, writes: [{ A: "x" }, { B: "x" }], sweeps: ["x"] };
const renewed: Scenario = {
  stored: { A: "x" },
  writes: [{ A: "x" }],
  mortal: ["A"],
  builds: ["A"],
};
const second: Scenario = { stored: { A: "x" }, writes: [{ B: "x" }], builds: ["A"] };
const twice: Scenario = { stored: { A: "x", B: "x" }, writes: [{ A: "y" }], builds: ["A", "B"] };
const leaves: Scenario = { stored: held, writes: [{ A: "" }, { B: "x" }, { A: "x" }] };
const lostClaim: Scenario = { ...second, isRecovered: true };

export const small: Record<string, Scenario> = {
  "two takers of one value": takers,
  "two takers in one transaction": { stored: {}, writes: [{ A: "x", B: "x" }, { B: "x" }] },
  "a swap": swap,
  "an owner that is deleted and comes back": leaves,
  "an owner that expires or is renewed": { ...takers, stored: held, mortal: ["A"] },
  "a sweep beside takers": back,
  "a build beside a renewal": renewed,
  "a build beside a second holder": second,
  "a build over two holders": twice,
  "a recovery that has lost a claim": lostClaim,
  "a recovery that has lost a delete": {
    ...twice,
    writes: [{ A: "" }, { C: "x" }],
    isRecovered: true,
  },
};

export const large: Record<string, Scenario> = {
  "a build beside a swap, a taker and a sweep": {
    stored: { A: "x", B: "y" },
    writes: [{ A: "y", B: "x" }, { C: "x" }],
    ...{ mortal: ["A"], builds: ["A", "B"], sweeps: ["x"] },
  },
  "an owner that leaves in every way": { ...leaves, mortal: ["A"], sweeps: ["x"] },
};

const unclaimed = "a holder without its claim";
const twoHolders = "two holders of one value";
const noClash = "a clash that is none";

/** Each with a scenario that shows it, and what is found. */
export const mistakes = {
  claimUnchecked: ["a claim is taken without a look at it", takers, twoHolders],
  ownerUnlocked: ["the owner is not locked", leaves, noClash],
  ownerAsBefore: ["the owner is judged by its value before the commit", swap, noClash],
  takerUnchecked: ["a build claims what a key has given up", twice, noClash],
  trustsUnpassed: [
    "a key that the build has not passed keeps its value unclaimed",
    renewed,
    unclaimed,
  ],
  sweepsBlindly: ["a sweep does not check the owner again", back, unclaimed],
  endsAlone: ["a shard ends the build without the others", twice, twoHolders],
  failsAfterwards: ["a second holder commits before the build has failed", second, unclaimed],
  staysWhole: ["an index stays whole after a recovery", lostClaim, twoHolders],
  unfenced: [
    "clients write during a revalidation",
    lostClaim,
    "a client has failed a revalidation",
  ],
} satisfies Record<string, readonly [string, Scenario, string]>;

export type Mistake = keyof typeof mistakes;
