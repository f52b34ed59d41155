/**
 * Writes configuration snapshots, so that the cost of a change does not follow the number of tokens.
 *
 * With many tokens, a snapshot has only those that differ from the last full one, its base. A new base is written once
 * the differences have together cost as much as it does. A reader therefore needs two objects at most.
 *
 * Invariant: a snapshot names a base only after this archiver has written that base into the same folder.
 *
 * @module
 */
import {
  configurationName,
  type ObjectStore,
  putMetadata,
  timelineOf,
  type TokenDifference,
} from "../../../storage/mod.ts";
import {
  type Configuration,
  type MadeToken,
  type TokenChange,
  tokenCountMax,
  type TokenTable,
} from "../../../sharding/backup/mod.ts";

/** The configuration from a version on. */
export interface Snapshot {
  readonly version: number;
  readonly configuration: Omit<Configuration, "tokens">;
  readonly tokens: TokenTable;
}

/** A bucket's lifecycle rule, which counts in days, must not delete a base long before the snapshots that need it. */
const baseAgeMicrosMax = 3_600_000_000;

/** Returns the changes between two tables, without those of the last use, which is not archived. */
export function archivedChanges(tokens: TokenTable, earlier: TokenTable): TokenChange[] {
  return tokens.changesSince(earlier).filter(({ before, after }) =>
    !before || !after || JSON.stringify(archived(before)) !== JSON.stringify(archived(after))
  );
}

/** The snapshots of one archiver. */
export class SnapshotWriter {
  #base: Snapshot | undefined;
  /** The number of tokens in all differences from the base. */
  #spentCount = 0;
  /** The base that each snapshot has got, if any. A retry must write the same object. */
  readonly #chosen = new WeakMap<Snapshot, Snapshot | undefined>();

  /** Makes the next snapshot a full one. */
  forgetBase(): void {
    this.#base = undefined;
  }

  /** @param folder Of the timeline, or of one of its pending logs. @throws {ArchiveError} */
  async write(store: ObjectStore, folder: string, snapshot: Snapshot): Promise<void> {
    const { version, configuration, tokens } = snapshot;
    const isTimeline = folder === `${timelineOf(folder)}/`;
    const base = isTimeline
      ? this.#chosen.getOrInsertComputed(snapshot, () => this.#chooseBase(snapshot))
      : undefined;
    const content = base ? difference(tokens, base.tokens) : { tokens: tokens.all.map(archived) };
    const name = configurationName(folder, version, base?.version);
    await putMetadata(store, name, { ...configuration, ...content });
    if (!isTimeline || base !== undefined || version <= (this.#base?.version ?? 0)) return;
    this.#base = snapshot;
    this.#spentCount = 0;
  }

  #chooseBase({ version, tokens }: Snapshot): Snapshot | undefined {
    const base = this.#base;
    // Release 0.6.0 can read the archive as long as it could have the tokens.
    if (base === undefined || tokens.size <= tokenCountMax(19)) return undefined;
    if (version <= base.version || version - base.version > baseAgeMicrosMax) return undefined;
    this.#spentCount += archivedChanges(tokens, base.tokens).length;
    return this.#spentCount < tokens.size ? base : undefined;
  }
}

function difference(tokens: TokenTable, base: TokenTable): TokenDifference<MadeToken> {
  const changes = archivedChanges(tokens, base);
  return {
    changedTokens: changes.flatMap(({ after }) => after ? archived(after) : []),
    removedIds: changes.flatMap(({ id, after }) => after ? [] : id),
  };
}

function archived({ usedAtMicros: _, ...token }: MadeToken): MadeToken {
  return token;
}
