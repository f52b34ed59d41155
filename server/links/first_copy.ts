/**
 * Decides when the first copy of a site is complete. A site that was empty when it was linked serves no data until then.
 *
 * Its own copies are not enough, because a peer may be in its first copy too. So heads carry the copy state of their
 * sender, and of the sites that it awaits, directly or not. The awaited sites that await none are the **sources**. A
 * first copy is complete once the site has copied from each awaited peer, and its version vectors include each source
 * as of the end of that source's own first copy. Empty sites that only await each other have no source.
 *
 * `tests/models/barrier/first_copy.ts` is the model.
 *
 * @module
 */
import { rangesOf } from "./directory.ts";
import { combined } from "./knowledge.ts";
import type { CopyState, Head } from "./message.ts";
import type { States } from "./states.ts";

/** A site from which another awaits the keys of a prefix. */
export interface Upstream {
  readonly name: string;
  readonly prefix: string;
  /** Undefined until it is known. */
  readonly state: CopyState | undefined;
}

/** Returns the last head of a peer. */
export type HeadOf = (name: string) => Head | undefined;

/** Returns the sites that one awaits, directly or through others. */
export function upstreamOf(own: CopyState, others: readonly CopyState[]): Upstream[] {
  const byAge = others.toSorted((left, right) => left.stamp - right.stamp);
  const states = new Map([...byAge, own].map((state) => [state.name, state]));
  return [...new Set(own.awaited.flatMap(({ prefixes }) => prefixes))].flatMap((prefix) => {
    const names = new Set([own.name]);
    for (const name of names) {
      for (const next of states.get(name)?.awaited ?? []) {
        if (next.prefixes.includes(prefix)) names.add(next.name);
      }
    }
    return [...names].slice(1).map((name) => ({ name, prefix, state: states.get(name) }));
  });
}

/** Returns `Head.copyStates`. */
export function copyStatesOf(states: States, headOf: HeadOf): CopyState[] {
  const own = ownState(states);
  const upstream = upstreamOf(own, heardStates(own, headOf));
  return [own, ...new Set(upstream.flatMap(({ state }) => state ?? []))];
}

/** Tells whether the first copy is complete, but not yet recorded as such. */
export function isFirstCopyEnding(states: States, headOf: HeadOf): boolean {
  if (states.settings.firstCopyFrom === undefined) return false;
  const own = ownState(states);
  return isComplete(states, upstreamOf(own, heardStates(own, headOf)));
}

/** In a change: records that the first copy is complete, or that an awaited link was removed. @throws {ShardError} */
export async function settleFirstCopy(
  states: States,
  { headOf, present }: { readonly headOf: HeadOf; present(): Promise<number> },
): Promise<void> {
  const { firstCopyFrom } = states.settings;
  if (firstCopyFrom === undefined) return;
  const own = ownState(states);
  if (isFirstCopyEnding(states, headOf)) {
    await states.declare({ firstCopyFrom: undefined, copiedAt: await present() });
  } else if (own.awaited.length < firstCopyFrom.length && !states.settings.isRestored) {
    await states.declare({ firstCopyFrom: own.awaited.map(({ name }) => name) });
  }
}

function ownState(states: States): CopyState {
  const { name, version, copiedAt = 1, firstCopyFrom = [] } = states.settings;
  const awaited = states.book.links
    .filter(({ peer, direction }) => firstCopyFrom.includes(peer.name) && direction !== "out")
    .map(({ peer, prefixes }) => ({ name: peer.name, prefixes }));
  return { name, identity: states.identity, stamp: version, copiedAt, awaited };
}

/** A peer of release 0.6.0 sends no state, and always serves its data. */
function heardStates({ awaited }: CopyState, headOf: HeadOf): CopyState[] {
  return awaited.flatMap(({ name }) => {
    const head = headOf(name);
    if (head === undefined) return [];
    const { identity } = head.from;
    return head.copyStates ?? { name, identity, stamp: head.clockMicros, copiedAt: 1, awaited: [] };
  });
}

function isComplete(states: States, upstream: readonly Upstream[]): boolean {
  const hasCopied = ownState(states).awaited.every(({ name }) => {
    const link = states.find(name);
    return link !== undefined && states.placeOf(link).position > 0;
  });
  return hasCopied && upstream.every(({ prefix, state }) => {
    if (state === undefined) return false;
    if (state.awaited.length > 0) return true;
    const lacking = combined(
      rangesOf([prefix]),
      states.taken.knowledge,
      (wanted, seen) => (seen?.get(state.identity) ?? 0) >= state.copiedAt ? undefined : wanted,
    );
    return lacking.length === 0;
  });
}
