/**
 * Writes the current addresses of this node into the members table, and the end of its log.
 *
 * The leader of the meta group writes it there. One that cannot be reached from the new address finds this
 * node first: that is the business of `peer_book.ts`.
 *
 * @module
 */
import type { JobState } from "../../storage/env/mod.ts";
import { pause } from "../shard/model/pause.ts";
import type { LogEnds } from "./bootstrap/log_ends.ts";
import type { ClusterParts } from "./parts.ts";
import { toShardError } from "../shard/model/failures.ts";
import { ShardError } from "../shard/model/errors.ts";
import type { AdminOutcome, MemberIntroduction } from "./state/member.ts";
import { memberOfId, type MetaCommand } from "./state/meta_state.ts";

/** What a node announces about itself. */
export type AnnouncerParts = ClusterParts & {
  readonly logEnds: Pick<LogEnds, "atStart">;
};

/** Dependencies of an announcer. */
export interface AnnouncerConfig {
  readonly parts: AnnouncerParts;
  /** Proposes a command at the leader. @throws {ShardError} @throws {PeerCallError} */
  post(command: MetaCommand, deadlineMs: number): Promise<AdminOutcome>;
}

const postMsMax = 15_000;
const retryMs = 1_000;
/** Pause after a refusal. Most refusals repeat, and each one is an entry in the log. */
const refusedRetryMs = 10_000;

/** Announces this node until the table is right. */
export class Announcer {
  readonly #config: AnnouncerConfig;
  readonly #stopping = new AbortController();
  #refusal: string | undefined;

  constructor(config: AnnouncerConfig) {
    this.#config = config;
  }

  /** Only a refusal is a failure. A missing leader is a problem of its own. */
  get job(): JobState {
    return { failure: this.#refusal };
  }

  /** Resolves once the table is right, or after `stop`. */
  async run(): Promise<void> {
    const { parts } = this.#config;
    const { signal } = this.#stopping;
    while (!signal.aborted && !this.#isAnnounced(parts.who)) {
      // The table is empty until the cluster is created.
      const isDue = parts.machine.state.clusterId !== "";
      const isRefused = isDue && !await this.#announce(parts.who);
      if (!isDue) this.#refusal = undefined;
      if (!this.#isAnnounced(parts.who)) {
        await pause(isRefused ? refusedRetryMs : retryMs, { clock: parts.clock, signal });
      }
    }
    this.#refusal = undefined;
  }

  /** Ends it. */
  stop(): void {
    this.#stopping.abort();
  }

  /** @returns `true` if the leader has accepted the addresses. */
  async #announce(who: MemberIntroduction): Promise<boolean> {
    const { parts, post } = this.#config;
    const { identity: { nodeId }, clock, logger, logEnds: { atStart: logEnd } } = parts;
    const deadlineMs = clock.monotonicMs() + postMsMax;
    try {
      const outcome = await post({ kind: "announce", nodeId, who, logEnd }, deadlineMs);
      this.#refusal = outcome.isDone ? undefined : outcome.reason;
      if (outcome.isDone) return true;
      const { reason } = outcome;
      logger.log("warn", "announcement_refused", { address: who.peerAddress, reason });
      return false;
    } catch (error) {
      if (!(toShardError(error) instanceof ShardError)) throw error;
      this.#refusal = undefined;
      return true;
    }
  }

  #isAnnounced(who: MemberIntroduction): boolean {
    const { identity, machine, logEnds } = this.#config.parts;
    const known = memberOfId(machine.state, identity.nodeId);
    return known !== undefined && known.peerAddress === who.peerAddress &&
      known.apiUrl === who.apiUrl && known.etcdUrl === who.etcdUrl && known.zone === who.zone &&
      known.logEnd === logEnds.atStart;
  }
}
