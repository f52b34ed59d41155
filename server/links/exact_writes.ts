/**
 * Negotiates when linked clusters start to make exact writes (`Write.isExact`).
 *
 * A cluster first commits to accepting them, with a declaration that older releases cannot read. It then announces its
 * identity in every message, along with those that it has heard of. These travel beside the directory's rows, because
 * an older cluster would relay a row without a new field.
 *
 * Only progress depends on this. A cluster that does not accept exact writes rejects the page until it is upgraded.
 *
 * @module
 */
import type { Row } from "./directory.ts";
import type { States } from "./states.ts";

/** Returns the identities that are known to accept exact writes. */
export function exactIdentities({ directory, links, identity }: States): number[] {
  return [...links?.isExact === undefined ? [] : [identity], ...directory.exact ?? []];
}

/** Returns those of some identities that belong to the other clusters of a directory. */
export function identitiesAmong(rows: readonly Row[], identities: readonly number[]): number[] {
  return rows.slice(1).map(({ identity }) => identity).filter((one) => identities.includes(one));
}

/** Returns the value that `LinkSettings.isExact` should have. */
export function wantedExactness(states: States): boolean | undefined {
  const current = states.links?.isExact;
  // A declaration would clear the mark of a restore before the operator resumes a link.
  if (states.links?.isRestored) return current;
  const others = states.links === undefined ? [] : states.rows.slice(1);
  if (others.some(({ identity }) => !states.directory.exact?.includes(identity))) return false;
  // Without links, or before a peer's first message, there is no evidence for a change.
  const isComplete = others.length > 0 &&
    [...states.book.links.map(({ peer }) => peer), ...others.flatMap(({ links }) => links)]
      .every(({ name }) =>
        name === states.settings.name || others.some((row) => row.name === name)
      );
  return isComplete || current === true;
}
