/**
 * Has the meta group keep the last seal of this node's trail: a minute after a new one, and at a stop.
 *
 * A new seal must not cover up a trail that was cut or written anew. So the node looks for the cluster's seal in its
 * files, and says if it is not there. The cluster keeps that one too, then.
 *
 * @module
 */
import { type AuditSeal, endedSealMicros } from "../../node/mod.ts";
import {
  coverageMark,
  DiskError,
  errorText,
  ignoring,
  type JobState,
  raceWindow,
  type Timer,
} from "../../../storage/env/mod.ts";
import type { AppContext, TrailPlace } from "../context/context.ts";
import type { AuditTrail } from "./audit_trail.ts";

const keepMs = 60_000;
/** Short enough that one failure during an election is not reported as a problem. */
const retryMs = 10_000;
const askMsMax = 5_000;
/** The last members of a cluster to stop have no majority. */
const lastAskMsMax = 300;

/** Gives seals to the cluster. */
export class SealKeeper {
  readonly #context: Pick<AppContext, "cluster" | "clock" | "logger">;
  readonly #place: TrailPlace;
  readonly #trail: AuditTrail;
  /** Digests that are known to be of this trail, even if their file is dropped. */
  #tied: readonly string[] = [];
  #fileCount = 0;
  #isClosed = false;
  #timer: Timer | undefined;
  #keeping: Promise<void> | undefined;
  #failure: string | undefined;

  constructor(
    context: Pick<AppContext, "cluster" | "clock" | "logger">,
    { place, trail }: { readonly place: TrailPlace; readonly trail: AuditTrail },
  ) {
    this.#context = context;
    this.#place = place;
    this.#trail = trail;
    if (trail.last !== undefined) this.#plan();
    // Now: if the size is smaller than before, the first new seal drops the file.
    const kept = this.#kept;
    if (kept !== undefined && ignoring(DiskError, () => trail.has(kept))) {
      this.#tied = [kept.digest];
    }
  }

  /** The replication of seals. */
  get job(): JobState {
    return { failure: this.#failure };
  }

  /** Fails for as long as the cluster keeps a seal that was missing from this trail. */
  get integrity(): JobState {
    const { cluster, clock } = this.#context;
    const broken = cluster.access.seals.find(({ nodeId, isBroken, endedAtMicros = 0 }) =>
      nodeId === this.#place.nodeId && isBroken === true &&
      clock.wallMicros() - endedAtMicros < endedSealMicros
    );
    if (broken === undefined) return {};
    return { failure: `the seal of line ${broken.line} is missing; run \`ankylo audit verify\`` };
  }

  /** Notes a seal. A trail that grows fast must not drop the one that the cluster has. */
  sealed(isFirstOfFile: boolean): void {
    const isDropped = (this.#kept?.line ?? Infinity) < (this.#trail.last?.oldest ?? 0);
    if (isFirstOfFile && (++this.#fileCount % 4 === 0 || isDropped)) this.#begin();
    else this.#plan();
  }

  /** Gives the last seal, if the cluster takes it at once. */
  async close(): Promise<void> {
    this.#isClosed = true;
    this.#timer?.cancel();
    await this.#keeping;
    if (this.#context.cluster.leaderless === undefined) await this.#keep(lastAskMsMax);
  }

  /** The last seal of this node that the cluster has. */
  get #kept(): AuditSeal | undefined {
    const { seals } = this.#context.cluster.access;
    return seals.find((seal) => seal.nodeId === this.#place.nodeId && !seal.isBroken);
  }

  #plan(delayMs = keepMs): void {
    if (this.#isClosed) return;
    this.#timer ??= this.#context.clock.setTimer(delayMs, () => {
      this.#timer = undefined;
      this.#begin();
    });
  }

  #begin(): void {
    if (this.#keeping !== undefined) return this.#plan();
    this.#keeping = this.#keep(askMsMax).finally(() => this.#keeping = undefined);
  }

  /** Never rejects. After a refusal, the cluster is asked again. */
  async #keep(timeoutMs: number): Promise<void> {
    const { cluster, clock, logger } = this.#context;
    const { nodeName: node, nodeId } = this.#place;
    const { last } = this.#trail;
    const kept = this.#kept;
    if (last === undefined || last.seal === kept?.digest || cluster.removal !== undefined) {
      this.#failure = undefined;
      return;
    }
    try {
      const isBroken = kept !== undefined && !this.#tied.includes(kept.digest) &&
        !this.#trail.has(kept);
      if (isBroken) logger.log("error", "audit_broken", { line: kept.line, seal: kept.digest });
      const found = kept === undefined || isBroken ? [] : [kept.digest];
      this.#tied = [last.seal, ...found, ...this.#tied].slice(0, 8);
      const seal = { node, nodeId, trail: last.trail, line: last.line, digest: last.seal };
      await raceWindow("audit seal");
      const outcome = await cluster.run(
        { kind: "access", change: { step: "seal", seal, after: kept?.digest, isBroken } },
        { deadlineMs: clock.monotonicMs() + timeoutMs },
      );
      this.#failure = outcome.isDone ? undefined : outcome.reason;
      if (outcome.isDone) return;
      coverageMark("race lost: audit seal", outcome.code === "changing");
      logger.log("debug", "seal_not_kept", { reason: outcome.reason });
    } catch (error) {
      this.#failure = errorText(error);
      logger.log("debug", "seal_not_kept", { reason: String(error) });
    }
    this.#timer?.cancel();
    this.#timer = undefined;
    this.#plan(retryMs);
  }
}
