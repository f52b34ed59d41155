/**
 * Decides which of a node's root tokens are valid, by the retirements in the meta group.
 *
 * A node that starts may have missed a retirement. Until it has caught up with a leader, the tokens with which it
 * started are *unconfirmed*, and can only read its status. A new token that is added to the file later is valid at once,
 * so that an operator has full access without a quorum.
 *
 * @module
 */
import { type Clock, type Logger, PeriodicTask, type RunResult } from "../../../storage/env/mod.ts";
import type { AccessToken } from "../../config/credentials.ts";
import { type Node, reportingMembers, type RetiredToken, tokenEntry } from "../../node/mod.ts";
import { Fingerprints } from "./fingerprints.ts";

/** Dependencies of {@linkcode RootTokens.follow}. */
export interface RootTokenFollower {
  readonly cluster: Node["cluster"];
  readonly clock: Clock;
  readonly logger: Logger;
  /** Called when `current` has changed. */
  onChange(): void;
}

const catchUpMsMax = 5_000;
const retryMs = 100;

/** The root tokens of one node. */
export class RootTokens {
  readonly #fingerprints = new Fingerprints();
  readonly #reinstatedIds: readonly string[];
  readonly #initialSecrets: ReadonlySet<string>;
  #tokens: readonly AccessToken[];
  #follower: RootTokenFollower | undefined;
  #task: PeriodicTask | undefined;
  #retired: readonly RetiredToken[] = [];
  /** The retirements in force, by their key and then by fingerprint. */
  #retirementIds = new Map<string, Map<string, string>>();
  #isConfirmed = false;

  /** @param reinstatedIds The retirements that this node's operator undoes. */
  constructor(tokens: readonly AccessToken[], reinstatedIds: readonly string[] = []) {
    this.#tokens = tokens;
    this.#initialSecrets = new Set(tokens.map(({ token }) => token));
    this.#reinstatedIds = reinstatedIds;
  }

  /** The tokens of flag and file, each with its standing. */
  get current(): readonly AccessToken[] {
    return this.#tokens.map((one): AccessToken => {
      if (this.#retirementOf(one) !== undefined) return { ...one, standing: "retired" };
      return this.#isConfirmed || this.#isNew(one) ? one : { ...one, standing: "unconfirmed" };
    });
  }

  /** Returns the tokens for the node's report. */
  entries(fingerprintKey?: string): readonly string[] {
    return this.#tokens.map((one) =>
      tokenEntry({
        name: one.name,
        fingerprint: this.#fingerprints.of(one.token, fingerprintKey),
        retirementId: this.#retirementOf(one),
      })
    ).sort();
  }

  /** Takes the tokens of a file that was read again. */
  replace(tokens: readonly AccessToken[]): void {
    if (tokens === this.#tokens) return;
    this.#tokens = tokens;
    this.#changed();
  }

  /** Follows the cluster until `stop`. */
  follow(follower: RootTokenFollower): void {
    const { cluster, clock, onChange } = follower;
    if (this.#tokens.length === 0) return;
    this.#follower = follower;
    const task = new PeriodicTask({ clock, periodMs: retryMs, run: () => this.#catchUp(follower) });
    this.#task = task;
    this.#review(follower);
    cluster.onAccess(() => {
      if (!task.isStopped && this.#review(follower)) onChange();
    });
    task.startNow();
  }

  /** A call in progress ends when the node closes. */
  stop(): void {
    this.#task?.stop();
  }

  /** Tells whether a token was added since the start, and no member is known to have it. */
  #isNew({ token }: AccessToken): boolean {
    if (this.#initialSecrets.has(token)) return false;
    const { trackedTokens = [], fingerprintKey } = this.#follower?.cluster.reports ?? {};
    const fingerprint = this.#fingerprints.of(token, fingerprintKey);
    return !trackedTokens.some((one) => one.fingerprint === fingerprint);
  }

  #retirementOf({ token }: AccessToken): string | undefined {
    return this.#retirementIds.entries()
      .map(([key, ids]) => ids.get(this.#fingerprints.of(token, key)))
      .find((id) => id !== undefined);
  }

  /** Reads the node's copy of the meta state. Returns true if the standing of a token may have changed. */
  #review({ cluster: { reports, identity } }: RootTokenFollower): boolean {
    const { retiredTokens = this.#retired } = reports;
    const [first, second] = reportingMembers(reports);
    // No retirement can have happened without the only member.
    const confirms = !this.#isConfirmed && first?.nodeId === identity.nodeId && !second;
    this.#isConfirmed ||= confirms;
    if (retiredTokens === this.#retired) return confirms;
    this.#retired = retiredTokens;
    this.#retirementIds = new Map();
    for (const { id, fingerprint, fingerprintKey, isReinstated } of retiredTokens) {
      if (isReinstated || this.#reinstatedIds.includes(id)) continue;
      this.#retirementIds.getOrInsert(fingerprintKey, new Map()).set(fingerprint, id);
    }
    this.#changed();
    return true;
  }

  async #catchUp({ cluster, clock, onChange }: RootTokenFollower): Promise<RunResult> {
    if (this.#isConfirmed || cluster.removal !== undefined) return "idle";
    const deadlineMs = clock.monotonicMs() + catchUpMsMax;
    // A missing leader is a problem of its own.
    if (!await cluster.refreshAccess({ deadlineMs }).then(() => true, () => false)) return;
    this.#isConfirmed = true;
    if (this.#task?.isStopped === false) onChange();
    return "idle";
  }

  #changed(): void {
    this.#follower?.cluster.reviewSettings();
    for (const token of this.#tokens) {
      const id = this.#retirementOf(token);
      if (id === undefined) continue;
      const advice = `give this node the current tokens, or start it with --reinstate-token ${id}`;
      this.#follower?.logger.log("warn", "root_token_retired", { name: token.name, advice });
    }
  }
}
