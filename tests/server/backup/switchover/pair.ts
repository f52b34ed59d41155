/**
 * A simulated primary and its standby, for tests of switchovers.
 *
 * @module
 */
import { deepEqual, match } from "node:assert/strict";
import { SwitchoverProcedure } from "../../../../server/backup/switchover_procedure.ts";
import type {
  SwitchoverPeer,
  SwitchoverStep,
} from "../../../../server/backup/switchover/switchover_steps.ts";
import { ArchiveError } from "../../../../storage/mod.ts";
import { flushingOptions } from "../../../sim/configuration/cluster_shapes.ts";
import { type Site, type SiteOptions, Sites } from "../../../sim/switchover/sites.ts";
import { type identity, putText } from "../../../support/sharding/entry_building.ts";
import { isLongRun } from "../../../support/share.ts";

/** A primary with the key `k`, and a standby. */
export class Pair {
  constructor(readonly sites: Sites, readonly east: Site, readonly west: Site) {}

  procedure(from = this.east.peer, signal?: AbortSignal) {
    return new SwitchoverProcedure({
      primary: from,
      clock: this.sites.clock,
      timeoutMs: 10_000,
      signal,
    });
  }

  async switchOver(from = this.east.peer, to = this.west.peer) {
    const procedure = this.procedure(from);
    return await procedure.switchOver(await procedure.plan(to, "http://west"));
  }

  abort(force = false) {
    return this.procedure().abort(() => this.west.peer, { force });
  }

  /** Runs a switchover until it is about to send a step. Returns that step. */
  stopBefore(name: SwitchoverStep["step"]) {
    const { promise, resolve, reject } = Promise.withResolvers<SwitchoverStep>();
    const stopping = (peer: SwitchoverPeer): SwitchoverPeer => ({
      ...peer,
      run: (step, options) =>
        step.step === name ? new Promise(() => resolve(step)) : peer.run(step, options),
    });
    this.switchOver(stopping(this.east.peer), stopping(this.west.peer)).then(reject, reject);
    return promise;
  }

  send(site: Site, step: SwitchoverStep) {
    return site.peer.run(step, { deadlineMs: this.sites.clock.monotonicMs() + 5_000 });
  }
}

interface PairOptions {
  readonly east?: SiteOptions;
  readonly west?: SiteOptions;
  /** Cuts the old primary off from the archive after a switchover, so that it cannot become a standby. */
  readonly staysDemoted?: boolean;
}

/** Declares a test that begins with a {@linkcode Pair}. */
export function scenario(
  name: string,
  options: PairOptions & { isLong?: boolean },
  test: (pair: Pair) => Promise<void>,
) {
  Deno.test(name, { ignore: options.isLong === true && !isLongRun }, () => withPair(options, test));
}

/** Runs a test on a primary that has the key `k`, and its standby. Without `options`, they have tiny memtables. */
export async function withPair(
  options: PairOptions,
  test: (pair: Pair) => Promise<void>,
): Promise<void> {
  const sites = new Sites(1);
  await sites.run(async () => {
    const east = await sites.open("east", {
      options: flushingOptions("east", options),
      ...options.east,
    });
    await east.insist(({ database }, given) => database.run(putText("k", "1"), given));
    await east.backedUp();
    const west = await sites.open("west", {
      delayMs: 0,
      options: flushingOptions("west", options),
      ...options.west,
    });
    await sites.clock.sleep(3_000);
    if (options.staysDemoted) {
      east.beforeArchiveCall = () =>
        east.members.values().some(({ node }) => node.clusterRole.role === "demoted")
          ? Promise.reject(new ArchiveError("store_unavailable", "Cut off"))
          : Promise.resolve();
    }
    await test(new Pair(sites, east, west));
  });
}

/** Returns the outcome of a command, or the code of its error. */
export function write(
  site: Site,
  command = putText("k", "2"),
  request?: ReturnType<typeof identity>,
) {
  return site.call(({ database }, options) => database.run(command, { ...options, request }))
    .then(({ outcome }) => outcome, ({ code }) => code);
}

/** Writes a new key, and waits until the standbys have exactly the primary's data. */
export async function assertFollow(
  sites: Sites,
  [primary, ...standbys]: Site[],
  limitMs = 12_000,
): Promise<void> {
  const key = `at/${sites.clock.monotonicMs()}`;
  await primary.insist(({ database }, options) => database.run(putText(key, ""), options));
  for (const standby of standbys) {
    await sites.until(async () => (await standby.contents()).has(key), limitMs);
    deepEqual(await standby.contents(), await primary.contents());
    // Each attempt goes to a random node, which may be down.
    let code = await write(standby);
    for (let left = 20; code === "no_leader" && left > 0; left--) code = await write(standby);
    match(code, /^(standby|read_only)$/);
  }
}
