/**
 * A standby of a {@linkcode PairArchive} in the simulator, and faults of its archive.
 *
 * @module
 */
import { deepEqual } from "node:assert/strict";
import { invariant } from "../../../storage/env/mod.ts";
import type { StandbyView } from "../../../server/backup/standby/standby.ts";
import type {
  PromotionOptions,
  PromotionOutcome,
} from "../../../server/backup/standby/standby_commands.ts";
import { ArchiveError, type ObjectStore, putTimelineRecord } from "../../../storage/mod.ts";
import { foundersOf, type Power, SimMember, simWorld } from "../../sharding/cluster/sim_members.ts";
import type { DiskImage } from "../../sim/disk/disk_image.ts";
import { folder } from "../../storage/archive/archive_fixture.ts";
import { done, PairArchive, standbyOf, url } from "./pair_archive.ts";

/** The ways in which an archive keeps writes from a standby. */
export const faults = [
  "missing",
  "corrupt",
  "unreachable",
  "unmounted",
  "no key",
  "new timeline",
] as const;

/** One of {@linkcode faults}. */
export type Fault = typeof faults[number];

/** The words by which a message names each fault. */
export const faultPatterns: Readonly<Record<Fault, RegExp>> = {
  "missing": /gap.*segment is missing/,
  "corrupt": /Cannot use .*log.*sst/,
  "unreachable": /Nobody answers/,
  "unmounted": /unmounted/,
  "no key": /another key/,
  "new timeline": /newer timeline 2099/,
};

/** The settings of the members. */
export interface RigOptions {
  readonly delayMs?: number;
  readonly power?: Power;
}

/** A running standby. Its first member receives the commands. */
export class StandbyRig {
  readonly world = simWorld();
  readonly pairs: PairArchive;
  readonly members: SimMember[] = [];
  /** Returns the current fault. */
  fault: () => Fault | undefined = () => undefined;
  #segment = "";
  readonly #names: readonly string[];

  private constructor(pairs: PairArchive, names: readonly string[]) {
    this.pairs = pairs;
    this.#names = names;
  }

  /** Opens a standby that has replayed the first full backup. */
  static async open(
    names: readonly string[] = ["a"],
    options: RigOptions = {},
  ): Promise<StandbyRig> {
    const rig = new StandbyRig(await PairArchive.begun(), names);
    await rig.world.scheduler.until(Promise.all(names.map((_, at) => rig.start(at, options))));
    while (rig.position === 0) await rig.run(100);
    return rig;
  }

  get first(): SimMember {
    return this.members[0];
  }

  get position(): number {
    return standbyOf(this.first).here?.position ?? 0;
  }

  /** Starts a member. The caller runs the scheduler. */
  async start(
    at: number,
    { delayMs = 0, image, ...given }: RigOptions & { readonly image?: DiskImage } = {},
  ): Promise<void> {
    const standby = {
      openArchive: () => Promise.resolve({ store: this.#store }),
      follow: { url, delayMs },
    };
    const options = {
      ...given,
      founders: foundersOf(this.#names),
      shardCount: 2,
      segmentSizeBytes: 262_144,
      standby,
    };
    this.members[at] = await SimMember.open(this.world, this.#names[at], image, options);
  }

  restart(at: number, options: RigOptions = {}): Promise<void> {
    return this.world.scheduler.until(
      this.start(at, { ...options, image: this.members[at].kill() }),
    );
  }

  run(durationMs: number): Promise<void> {
    return this.world.scheduler.run(durationMs);
  }

  /** Archives two segments, of which a fault hides or corrupts the first. Returns the version before them. */
  async archiveTwo(): Promise<number> {
    const { position } = this.pairs;
    await this.pairs.log(2);
    this.#segment = (await this.pairs.store.list(`${folder}log/`)).at(-1)?.name ?? "";
    await this.pairs.log(2);
    const past = { name: "20991231T000000-00000002", clusterId: "ab", reason: "cloned" };
    await putTimelineRecord(this.pairs.store, { ...past, beganAt: this.pairs.position });
    return position;
  }

  async view(): Promise<StandbyView | undefined> {
    return await this.world.scheduler.until(standbyOf(this.first).view(this.first.soon));
  }

  async pause(): Promise<void> {
    done(await this.world.scheduler.until(standbyOf(this.first).pause(this.first.soon)));
  }

  async resume(delayMs?: number): Promise<void> {
    done(
      await this.world.scheduler.until(
        standbyOf(this.first).resume({ ...this.first.soon, delayMs }),
      ),
    );
  }

  request(options: PromotionOptions = {}): Promise<PromotionOutcome> {
    return this.world.scheduler.until(
      standbyOf(this.first).promote({ ...this.first.soon, ...options }),
    );
  }

  /** Waits for the end of a promotion. Rejects if the worker refuses it. */
  async ended({ number }: PromotionOutcome): Promise<StandbyView> {
    const view = await this.world.scheduler.until(standbyOf(this.first).ended(() => {}, number));
    deepEqual(this.members.flatMap(({ fatal }) => fatal), []);
    return view;
  }

  async promote(options: PromotionOptions = {}): Promise<StandbyView> {
    const outcome = await this.request(options);
    done(outcome);
    return await this.ended(outcome);
  }

  get #store(): ObjectStore {
    const { store } = this.pairs;
    const isHidden = (name: string): boolean =>
      this.fault() === "unmounted" || (this.fault() === "missing" && name === this.#segment) ||
      (this.fault() !== "new timeline" && name.startsWith("past/2099"));
    const reach = (): void => {
      if (this.fault() === "unreachable") {
        throw new ArchiveError("store_unavailable", "Nobody answers");
      }
    };
    const own = (name: string): string => {
      invariant(!name.startsWith(folder), "A standby never writes to the timeline that it follows");
      reach();
      return name;
    };
    return {
      put: async (name, bytes) => await store.put(own(name), bytes),
      delete: async (name) => await store.delete(own(name)),
      list: async (prefix, options) => {
        reach();
        return (await store.list(prefix, options)).filter(({ name }) => !isHidden(name));
      },
      get: async (name) => {
        reach();
        if (this.fault() === "no key" && await store.get(name) !== undefined) {
          throw new ArchiveError("key_missing", "It has another key");
        }
        if (this.fault() === "corrupt" && name === this.#segment) return new Uint8Array(99);
        return isHidden(name) ? undefined : await store.get(name);
      },
    };
  }
}
