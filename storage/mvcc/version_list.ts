/**
 * A doubly linked list in version order. Snapshots are mostly taken at the newest version, so adding
 * one, removing one and finding the oldest take constant time.
 *
 * @module
 */

/** The place of an item in a {@linkcode VersionList}. Only the list changes it. */
export interface VersionLink<Item> {
  readonly item: Item;
  readonly version: number;
  older: VersionLink<Item> | undefined;
  newer: VersionLink<Item> | undefined;
}

/** Items by version. Those of equal versions are in no particular order. */
export class VersionList<Item> {
  #oldest: VersionLink<Item> | undefined;
  #newest: VersionLink<Item> | undefined;

  /** Adds an item. One between the oldest and the newest takes a step for each newer item. */
  add(item: Item, version: number): VersionLink<Item> {
    let older = version <= (this.#oldest?.version ?? Infinity) ? undefined : this.#newest;
    while (older !== undefined && older.version > version) older = older.older;
    const newer = older === undefined ? this.#oldest : older.newer;
    const link = { item, version, older, newer };
    this.#join(older, link);
    this.#join(link, newer);
    return link;
  }

  /** Removes an item, which must be in the list. */
  remove({ older, newer }: VersionLink<Item>): void {
    this.#join(older, newer);
  }

  /** Returns the version of the oldest matching item, or `Infinity`. */
  oldestVersionOf(matches: (item: Item) => boolean): number {
    let link = this.#oldest;
    while (link !== undefined && !matches(link.item)) link = link.newer;
    return link?.version ?? Infinity;
  }

  #join(older: VersionLink<Item> | undefined, newer: VersionLink<Item> | undefined): void {
    if (older === undefined) this.#oldest = newer;
    else older.newer = newer;
    if (newer === undefined) this.#newest = older;
    else newer.older = older;
  }
}
