/**
 * Has the meta group keep the last seal of this node's trail: a minute after a new one, and at a stop.
 *
 * A new seal must not cover up a trail that was cut or written anew. So the node looks for the cluster's seal in its
 * files, and says if it is not there. The cluster keeps that one too, then.
 *
 * @module
 */
import type { Timer } from "../../storage/env/mod.ts";
import type { AppContext } from "../context.ts";
import type { TrailPlace } from "./audit_seals.ts";
import type { AuditTrail } from "./audit_trail.ts";

const keepMs = 60_000;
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

  constructor(
    context: Pick<AppContext, "cluster" | "clock" | "logger">,
    { place, trail }: { readonly place: TrailPlace; readonly trail: AuditTrail },
  ) {
    this.#context = context;
    this.#place = place;
    this.#trail = trail;
    if (trail.last !== undefined) this.#plan();
  }

  /** Notes a seal. A trail that grows fast must not drop the one that the cluster has. */
  sealed(isFirstOfFile: boolean): void {
    if (isFirstOfFile && ++this.#fileCount % 4 === 0) this.#begin();
    else this.#plan();
  }

  /** Gives the last seal, if the cluster takes it at once. */
  async close(): Promise<void> {
    this.#isClosed = true;
    this.#timer?.cancel();
    await this.#keeping;
    if (this.#context.cluster.leaderless === undefined) await this.#keep(lastAskMsMax);
  }

  #plan(): void {
    if (this.#isClosed) return;
    this.#timer ??= this.#context.clock.setTimer(keepMs, () => {
      this.#timer = undefined;
      this.#begin();
    });
  }

  #begin(): void {
    if (this.#keeping !== undefined) return this.#plan();
    this.#keeping = this.#keep(askMsMax).finally(() => this.#keeping = undefined);
  }

  /** Never rejects. While a member is older the cluster refuses, and is asked again. */
  async #keep(timeoutMs: number): Promise<void> {
    const { cluster, clock, logger } = this.#context;
    const { nodeName: node, nodeId } = this.#place;
    const { last } = this.#trail;
    const kept = cluster.access.seals.find((seal) => seal.nodeId === nodeId && !seal.isBroken);
    if (last === undefined || last.seal === kept?.digest || cluster.removal !== undefined) return;
    try {
      const isBroken = kept !== undefined && !this.#tied.includes(kept.digest) &&
        !this.#trail.has(kept);
      if (isBroken) logger.log("error", "audit_broken", { line: kept.line, seal: kept.digest });
      const found = kept === undefined || isBroken ? [] : [kept.digest];
      this.#tied = [last.seal, ...found, ...this.#tied].slice(0, 8);
      const seal = { node, nodeId, trail: last.trail, line: last.line, digest: last.seal };
      const outcome = await cluster.run(
        { kind: "access", change: { step: "seal", seal, after: kept?.digest, isBroken } },
        { deadlineMs: clock.monotonicMs() + timeoutMs },
      );
      if (outcome.isDone) return;
      logger.log("debug", "seal_not_kept", { reason: outcome.reason });
    } catch (error) {
      logger.log("debug", "seal_not_kept", { reason: String(error) });
    }
    this.#plan();
  }
}
