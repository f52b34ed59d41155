/**
 * The reads of a leader before it proposes a command. They return a promise only if they pause or wait for the disk.
 *
 * @module
 */
import type { Clock } from "../../../storage/env/mod.ts";
import { runLoadSteps } from "../../../storage/mod.ts";
import { mayClaim } from "../indexes/claims.ts";
import { repairing } from "../model/failures.ts";
import { type Foreseen, Foresight } from "./foresight.ts";
import { checkTerm, type DataGroup } from "./leadership.ts";
import { bytesOf, type Offer, type Proposal } from "./offer.ts";
import type { Replica } from "./replica.ts";

/** Dependencies of {@linkcode ReadAhead}. */
export interface ReadAheadConfig {
  readonly group: DataGroup;
  readonly replica: Replica;
  readonly clock: Clock;
  /** Reports a failed read. Returns true if this replica steps down, to be repaired from the others. */
  met(error: unknown): boolean;
}

/** Reads ahead for the commands of one shard. */
export class ReadAhead {
  readonly #config: ReadAheadConfig;
  #foresight: Foresight | undefined;

  constructor(config: ReadAheadConfig) {
    this.#config = config;
  }

  /** Runs the probe of a command. After corruption, a local caller has it repaired, and a remote one must retry. */
  probe(offer: Offer): Promise<void> | undefined {
    try {
      const probing = offer.probe(this.#config.replica, this.#config.clock);
      if (!(probing instanceof Promise)) return undefined;
      return this.#inSameTerm(probing).catch((error) => {
        throw offer.isForwarded ? this.#reported(error) : error;
      });
    } catch (error) {
      throw offer.isForwarded ? this.#reported(error) : error;
    }
  }

  /** Returns the claims that a command is likely to need; undefined if it needs none or, as a step, names its own. */
  foreseeClaims(proposal: Proposal): Foreseen | Promise<Foreseen> | undefined {
    const { replica, clock } = this.#config;
    if (proposal.isStep || !mayClaim(replica.catalog, proposal.touched.writes)) return undefined;
    try {
      this.#foresight ??= new Foresight(replica);
      const foreseen = runLoadSteps(this.#foresight.foreseeLoading(bytesOf(proposal)), clock);
      if (!(foreseen instanceof Promise)) return foreseen;
      // It is still in use, so the next command needs another.
      this.#foresight = undefined;
      return this.#inSameTerm(foreseen.catch((error) => Promise.reject(this.#reported(error))));
    } catch (error) {
      throw this.#reported(error);
    }
  }

  /** Does both reads at once. Returns undefined if one waits or fails; the caller then repeats them, and sees why. */
  tryNow(offer: Offer): Proposal | undefined {
    try {
      const found = this.probe(offer) ?? this.foreseeClaims(offer);
      if (!(found instanceof Promise)) return withClaims(offer, found);
      found.catch(() => {});
      return undefined;
    } catch {
      return undefined;
    }
  }

  /** Waits for a read. @throws {ConsensusError} `not_leader`. */
  async #inSameTerm<Found>(reading: Promise<Found>): Promise<Found> {
    const { group } = this.#config;
    const { term } = group;
    await Promise.allSettled([reading]);
    // This comes before a read error: the tree of a former leader may be closed or replaced.
    checkTerm(group, term);
    return await reading;
  }

  /** Reports a failed read. If another replica can take over, returns an error that causes a retry. */
  #reported(error: unknown): unknown {
    return this.#config.met(error) ? repairing(error) : error;
  }
}

/** Adds the predicted claims to the footprint of a proposal. */
export function withClaims(proposal: Proposal, foreseen: Foreseen | undefined): Proposal {
  const claims = foreseen?.claims;
  return claims === undefined
    ? proposal
    : { ...proposal, touched: { ...proposal.touched, claims } };
}
