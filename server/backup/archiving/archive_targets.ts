/**
 * The archives that this node writes to: those of `--archive`, or else the one that its cluster has adopted.
 *
 * A standby without `--archive` adopts the archive that it followed when it is promoted, so that a failover does not
 * end the backups. The adoption is a cluster setting, and lasts until `ankylo archive forget` or a demotion.
 *
 * @module
 */
import type { ObjectStore } from "../../../storage/mod.ts";
import { lazyStore } from "../abortable_store.ts";
import { encryptionQuery } from "../bucket_encryption.ts";
import { storedHandover } from "../policy/inheritance.ts";
import { backlogBytesDefault } from "../policy/backup_policy.ts";
import type { ArchiveSettings, ArchiveTarget, ArchivingNode } from "./archive_context.ts";

/** The value of the setting `adoptedArchive`, as JSON. */
export type ArchiveLocation = Required<Pick<ArchiveTarget, "target" | "url">>;

const defaultSettings: ArchiveSettings = {
  everyMs: 1_000,
  backlogBytesMax: backlogBytesDefault,
  flags: {},
};

/** The archives of this node. The list changes with the cluster's settings. */
export class ArchiveTargets {
  readonly #config: ArchivingNode;
  /** Keeps one store open for as long as the setting is unchanged. */
  #cache: { readonly setting?: string; readonly archives: readonly ArchiveTarget[] } = {
    archives: [],
  };

  constructor(config: ArchivingNode) {
    this.#config = config;
  }

  get all(): readonly ArchiveTarget[] {
    const { targets, machine } = this.#config;
    if (targets.length > 0) return targets;
    const setting = machine.state.settings.adoptedArchive;
    if (setting !== this.#cache.setting) {
      this.#cache = { setting, archives: this.adopted ? this.#open(this.adopted) : [] };
    }
    return this.#cache.archives;
  }

  /** The archive that the cluster has adopted, even if this node has `--archive`. */
  get adopted(): ArchiveLocation | undefined {
    const setting = this.#config.machine.state.settings.adoptedArchive;
    return setting ? JSON.parse(setting) : undefined;
  }

  /** Returns the archive with a target. If two URLs have the same target, the last one counts. */
  get(target: string): ArchiveTarget | undefined {
    return this.all.findLast((archive) => archive.target === target);
  }

  /** Returns the archives that this node would write to if its cluster were promoted. */
  async afterPromotion(followedUrl: string): Promise<readonly ArchiveTarget[]> {
    const { targets } = this.#config;
    return targets.length > 0 ? targets : this.#open(await this.locate(followedUrl));
  }

  /** Tells whether the cluster followed an archive before its promotion. */
  async wasFollowed(target: string): Promise<boolean> {
    const url = this.#config.machine.state.standby?.from;
    return url !== undefined && (await this.locate(url)).target === target;
  }

  /**
   * Normalizes a followed URL, and adds the primary's server-side encryption if it has none. It never rejects, because
   * missing credentials must not prevent a failover.
   */
  async locate(given: string): Promise<ArchiveLocation> {
    const asGiven = { target: given.split("?")[0], url: given };
    try {
      const { target, url } = { ...asGiven, ...await this.#config.openArchive?.(given) };
      const { archives = [], encryption = "" } = storedHandover(this.#config.machine.state) ?? {};
      const inherits = archives.at(0)?.target === target && encryptionQuery(url) === "";
      return { target, url: inherits ? url + encryption : url };
    } catch {
      return asGiven;
    }
  }

  /** A failure to open the store is reported by its calls, like any other outage. */
  #open(location: ArchiveLocation): ArchiveTarget[] {
    const { openArchive, archiveSettings = defaultSettings } = this.#config;
    if (openArchive === undefined) return [];
    // The opened store replaces the wrapper, which hides its encryption keys and its clock.
    const open = async (): Promise<ObjectStore> =>
      archive.store = (await openArchive(location.url)).store;
    const archive = { ...archiveSettings, ...location, store: lazyStore(open) };
    open().catch(() => {});
    return [archive];
  }
}
