/**
 * Keeps the IDs of unnamed root tokens constant when the cluster secret changes.
 *
 * The longest-serving member that has such a token records its naming key (`token_ids.ts`) in the meta group, and all
 * nodes use that key from then on. Until then, a node derives the key from the secret before any rotation, and keeps it
 * in the file `NAMING`.
 *
 * @module
 */
import {
  type Clock,
  type Disk,
  DiskError,
  errorText,
  type JobState,
  type Logger,
  PeriodicTask,
  readFile,
  removeQuietly,
} from "../../../storage/env/mod.ts";
import type { AccessToken } from "../../config/credentials.ts";
import { isNamingKey, type Node, writeText } from "../../node/mod.ts";
import { type ElectionSetting, electionWaitMs } from "../../node/defaults.ts";
import { namingKeyOf, withNames } from "./token_ids.ts";

/** Dependencies of {@linkcode TokenNaming}. */
export interface TokenNamingConfig extends ElectionSetting {
  readonly node: Pick<Node, "cluster" | "jobs">;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly disk: Disk;
  readonly dataDirectory: string;
  readonly secret: string;
  readonly previousSecret?: string;
  /** Called when the IDs have changed, because the cluster has another key than this node assumed. */
  onChange(): void;
}

/** On disk: the naming key in use, then those of the previous and the current secret, one per line. */
const fileName = "NAMING";
const retryMs = 1_000;
const callMsMin = 3_000;
/** Attempts that a node leaves to each earlier member, which may have seen a secret that this node has not. */
const yieldCountPerMember = 5;

/** Names the root tokens of one node. */
export class TokenNaming {
  readonly #config: TokenNamingConfig;
  readonly #task: PeriodicTask;
  /** The key that a node derives if it knows only the current secret. */
  readonly #currentKey: string;
  #key: string;
  /** The key is from the file, or the cluster has accepted this node's secrets. Only then may the file be replaced. */
  #isConfirmed: boolean;
  #yieldCount = 0;
  #unsavedText: string | undefined;
  #unnamed: readonly AccessToken[] = [];
  #whyUnrecorded: string | undefined;

  /** @throws {DiskError} if `NAMING` cannot be read. */
  constructor(config: TokenNamingConfig) {
    const { node: { cluster, jobs }, clock, disk, dataDirectory, secret, previousSecret } = config;
    const path = `${dataDirectory}/${fileName}`;
    this.#config = config;
    this.#currentKey = namingKeyOf(secret);
    const derived = namingKeyOf(previousSecret ?? secret);
    const text = disk.exists(path) ? new TextDecoder().decode(readFile(disk, path, 1_024)) : "";
    const [saved, previous, current] = text.split("\n");
    // If the last start had only today's current secret, the "previous" one is in fact new.
    const isSwapped = previous === current && current === this.#currentKey;
    this.#isConfirmed = isNamingKey(saved) && (isSwapped || [previous, current].includes(derived));
    this.#key = cluster.namingKey ?? (this.#isConfirmed ? saved : derived);
    if (cluster.namingKey !== undefined && text !== "") removeQuietly(disk, path);
    const wanted = `${this.#key}\n${derived}\n${this.#currentKey}\n`;
    if (wanted !== text) this.#unsavedText = wanted;
    this.#task = new PeriodicTask({
      clock,
      periodMs: retryMs,
      run: () => {
        if (this.#isDue) return this.#attempt();
        if (cluster.namingKey !== undefined) removeQuietly(disk, path);
        return "idle";
      },
    });
    cluster.onAccess(() => this.#follow());
    jobs.add(() => [["token_naming", this.#job]]);
  }

  /** Returns the node's current root tokens, each with a name. */
  name(tokens: readonly AccessToken[]): readonly AccessToken[] {
    this.#unnamed = tokens.filter(({ name }) => name === "");
    if (this.#isDue) this.#task.start();
    return withNames(tokens, this.#key);
  }

  /**
   * Learns or records the cluster's key before the node first serves requests. The wait is bounded, because operators
   * need their tokens on a node without a quorum too.
   */
  async settle(): Promise<void> {
    if (!this.#isDue) return;
    if (this.#isConfirmed) return void await this.#save();
    await this.#attempt();
  }

  /** Stops recording. A proposal in progress ends when the node closes. */
  stop(): void {
    this.#task.stop();
  }

  get #isDue(): boolean {
    return this.#unnamed.length > 0 && this.#config.node.cluster.namingKey === undefined;
  }

  /** Without a rotation, the record can wait indefinitely. */
  get #job(): JobState {
    if (!this.#isDue || this.#key === this.#currentKey) return {};
    const advice = "restore the quorum, and until then give new members, standbys " +
      "and restored clusters the old secret in --previous-cluster-secret-file";
    return { failure: this.#whyUnrecorded && `${this.#whyUnrecorded}; ${advice}` };
  }

  #follow(): void {
    const { namingKey = this.#key } = this.#config.node.cluster;
    if (namingKey === this.#key || this.#task.isStopped) return;
    this.#key = namingKey;
    if (this.#unnamed.length > 0) this.#config.onChange();
  }

  async #attempt(): Promise<void> {
    const reason = await this.#record().catch(errorText);
    const whyUnsaved = this.#isConfirmed && this.#isDue ? await this.#save() : undefined;
    this.#whyUnrecorded = reason && (whyUnsaved ?? reason);
  }

  /** @throws {ShardError} */
  async #record(): Promise<undefined> {
    const { node: { cluster }, clock } = this.#config;
    const options = { deadlineMs: clock.monotonicMs() + electionWaitMs(this.#config, callMsMin) };
    await cluster.refreshAccess(options);
    if (!this.#isDue) return undefined;
    if (!this.#isConfirmed && this.#key !== this.#currentKey) this.#warnOfAssumption();
    this.#isConfirmed = true;
    const isYielding = this.#yieldCount++ < yieldCountPerMember * cluster.earlierMemberCount;
    if (!isYielding) await cluster.recordNamingKey(this.#key, options);
  }

  /** A data directory of an older release does not tell which of the two secrets was in use. */
  #warnOfAssumption(): void {
    const idsOf = (key: string): string =>
      withNames(this.#unnamed, key).map(({ name }) => name).join(", ");
    this.#config.logger.log("warn", "token_ids_assumed", {
      reason: `unnamed tokens get the IDs ${idsOf(this.#key)} from the previous cluster secret`,
      advice: "if the two secret files are swapped, restore the former IDs by naming the tokens " +
        `${idsOf(this.#currentKey)} in --access-token-file`,
    });
  }

  /** Writes the file if that is due. Returns the reason of a failure. */
  async #save(): Promise<string | undefined> {
    const { disk, dataDirectory: directory } = this.#config;
    const text = this.#unsavedText;
    if (text === undefined || this.#task.isStopped) return undefined;
    this.#unsavedText = undefined;
    try {
      await writeText(disk, { directory, name: fileName, text });
      return undefined;
    } catch (error) {
      if (!(error instanceof DiskError)) throw error;
      this.#unsavedText = text;
      return `${error.message}, so this node must keep the previous secret`;
    }
  }
}
