/**
 * Keeps the IDs of unnamed root tokens constant when the cluster secret changes.
 *
 * The first node that has such a token records its naming key (`token_ids.ts`) in the meta group, and all nodes use
 * that key from then on. Recording needs protocol 17 on all members. Until then, a node derives the key as older
 * releases do, from the secret before the rotation, and keeps it in the file `NAMING` for when that secret is gone.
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
} from "../../storage/env/mod.ts";
import type { AccessToken } from "../config/credentials.ts";
import { isNamingKey, type Node, writeText } from "../node/mod.ts";
import { namingKeyOf, withNames } from "./token_ids.ts";

/** Dependencies of {@linkcode TokenNaming}. */
export interface TokenNamingConfig {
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
/** Enough for an election. */
const callMsMax = 3_000;

/** Names the root tokens of one node. */
export class TokenNaming {
  readonly #config: TokenNamingConfig;
  readonly #task: PeriodicTask;
  /** The key that a node derives if it knows only the current secret. */
  readonly #currentKey: string;
  #key: string;
  #unsavedText: string | undefined;
  #hasUnnamed = false;
  #whyUnrecorded: string | undefined;

  /** @throws {DiskError} if `NAMING` cannot be read. */
  constructor(config: TokenNamingConfig) {
    const { node: { cluster, jobs }, clock, disk, dataDirectory, secret, previousSecret } = config;
    const path = `${dataDirectory}/${fileName}`;
    this.#config = config;
    this.#currentKey = namingKeyOf(secret);
    const derived = namingKeyOf(previousSecret ?? secret);
    const text = disk.exists(path) ? new TextDecoder().decode(readFile(disk, path, 1_024)) : "";
    const [saved, ...aliases] = text.split("\n");
    this.#key = cluster.namingKey ??
      (isNamingKey(saved) && aliases.includes(derived) ? saved : derived);
    if (cluster.namingKey !== undefined && text !== "") removeQuietly(disk, path);
    if (previousSecret !== undefined) {
      this.#unsavedText = `${this.#key}\n${derived}\n${this.#currentKey}\n`;
    }
    this.#task = new PeriodicTask({
      clock,
      periodMs: retryMs,
      run: () => this.#isDue ? this.#record() : "idle",
    });
    cluster.onAccess(() => this.#follow());
    jobs.add(() => [["token_naming", this.#job]]);
  }

  /** Returns the node's current root tokens, each with a name. */
  name(tokens: readonly AccessToken[]): readonly AccessToken[] {
    this.#hasUnnamed = tokens.some(({ name }) => name === "");
    if (this.#isDue) this.#task.start();
    return withNames(tokens, this.#key);
  }

  /**
   * Learns or records the cluster's key before the node serves requests. The wait is bounded, because operators need
   * their tokens on a node without a quorum too.
   */
  async settle(): Promise<void> {
    const { node: { cluster }, clock, logger } = this.#config;
    if (!this.#isDue) return;
    await cluster.refreshAccess({ deadlineMs: clock.monotonicMs() + callMsMax }).catch(() => {});
    if (this.#isDue) await this.#record();
    const { failure: reason } = this.#job;
    if (reason !== undefined) logger.log("warn", "token_ids_not_recorded", { reason });
  }

  /** Stops recording. A proposal in progress ends when the node closes. */
  stop(): void {
    this.#task.stop();
  }

  get #isDue(): boolean {
    return this.#hasUnnamed && this.#config.node.cluster.namingKey === undefined;
  }

  /** Without a rotation, the record can wait indefinitely. */
  get #job(): JobState {
    if (!this.#isDue || this.#key === this.#currentKey) return {};
    const advice =
      "finalize the upgrade on all members, and until then give new members, standbys " +
      "and restored clusters the old secret in --previous-cluster-secret-file";
    return { failure: this.#whyUnrecorded && `${this.#whyUnrecorded}; ${advice}` };
  }

  #follow(): void {
    const { namingKey = this.#key } = this.#config.node.cluster;
    if (namingKey === this.#key || this.#task.isStopped) return;
    this.#key = namingKey;
    if (this.#hasUnnamed) this.#config.onChange();
  }

  async #record(): Promise<void> {
    const { node: { cluster }, clock } = this.#config;
    const whyUnsaved = await this.#save();
    const deadlineMs = clock.monotonicMs() + callMsMax;
    const reason = await cluster.recordNamingKey(this.#key, { deadlineMs }).catch(errorText);
    this.#whyUnrecorded = reason && (whyUnsaved ?? reason);
  }

  /** Writes the file if that is due. Returns the reason of a failure. */
  async #save(): Promise<string | undefined> {
    const { disk, dataDirectory: directory } = this.#config;
    const text = this.#unsavedText;
    if (text === undefined) return undefined;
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
