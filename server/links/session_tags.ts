/**
 * Decides whether the sessions of this site carry its tag (`formats/sessions.ts`).
 *
 * They do while it is linked, and every site in the directory accepts tags. Release 0.6.0 rejects them as invalid, so a
 * site announces that it accepts them only once it cannot be rolled back. Sites are named by their roots, which restores
 * do not change.
 *
 * @module
 */
import type { Row } from "./directory.ts";
import type { States } from "./states.ts";

/** The protocol version of a cluster. */
export interface TagsConfig {
  readonly mark: { readonly version: number };
}

/** Time in which every node and HTTP worker learns of a declaration. Until then, some return untagged sessions. */
const noticeMicros = 1_000_000;
const unbounded = Number.MAX_SAFE_INTEGER;

/** Returns `Head.acceptTags`. */
export function rootsAcceptingTags(states: States, { mark }: TagsConfig): number[] {
  const others = states.directory.acceptTags ?? [];
  return mark.version >= 20 ? [states.settings.pasts[0].identity, ...others] : [...others];
}

/** Returns those of some roots that belong to the other clusters of a directory. */
export function rootsAmong(rows: readonly Row[], roots: readonly number[]): number[] {
  return rows.slice(1).map(({ root }) => root).filter((one) => roots.includes(one));
}

/** In a change: starts or ends the tags, if that is due. */
export async function settleTags(states: States, config: TagsConfig): Promise<void> {
  // Declaring would clear the mark of a restore.
  if (states.settings.isRestored) return;
  const { rows } = states;
  const roots = rootsAcceptingTags(states, config);
  const isDue = rows.length > 1 && rows.every(({ root }) => roots.includes(root));
  if (isDue !== (states.settings.untaggedUpTo !== undefined)) {
    await states.declare({ untaggedUpTo: isDue ? unbounded : undefined });
  }
  // A declaration may be delayed, so the bound is chosen only once its version is known.
  const { untaggedUpTo, version } = states.settings;
  if (untaggedUpTo === unbounded) await states.declare({ untaggedUpTo: version + noticeMicros });
}
