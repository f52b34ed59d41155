/**
 * Switchovers and failovers under the load of real clients: `deno task sim --switchover --seed N`.
 *
 * A seed draws both clusters, and switches there and back. Two of three seeds have faults: runs of the command and of
 * its abort are cut off at one of their requests, which is then lost, unanswered, or delivered much later. Meanwhile
 * nodes crash, are isolated, or lose the archive. Once the faults have ended, one more run must succeed. Half of the
 * seeds end with a failover, after which the old primary returns.
 *
 * Checks: those of `switchover_clients.ts` and `role_probes.ts`. The last primary has its unique index and the leased
 * key. The other cluster accepts no write, also after a restart of all its nodes; as a standby, it has the same data.
 *
 * @module
 */
import { equal, ok, rejects } from "node:assert/strict";
import { isDeepStrictEqual } from "node:util";
import { SwitchoverProcedure } from "../../../server/backup/switchover_procedure.ts";
import type { SwitchoverPeer } from "../../../server/backup/switchover/switchover_steps.ts";
import { ShardError } from "../../../sharding/shard/model/errors.ts";
import { simulation } from "../../../storage/env/buggify.ts";
import { createIndex, putJson, putText } from "../../support/sharding/entry_building.ts";
import { probeRoles } from "./role_probes.ts";
import { type Site, Sites } from "./sites.ts";
import { SwitchoverClients } from "./switchover_clients.ts";

/** Rare paths of cross-shard transactions, which meet the fence in different ways. */
const rarePaths: readonly string[] = ["round_joined", "home_nearby", "round_settle_lost"];

/** The requests at which a run is cut off: a name, and which one of that name. */
const requests: Record<"switch" | "abort", readonly (readonly [string, number])[]> = {
  switch: [
    ["check", 1],
    ["prepare", 1],
    ["fence", 1],
    ["wait", 3],
    ["commit", 1],
    ["promote", 1],
    ["promote", 1],
    ["status", 3],
    ["finish", 1],
  ],
  abort: [["abort", 1], ["cancel", 1], ["abort", 2]],
};

/** Runs a seed. Returns what has happened, and how often. */
export async function simulateSwitchover(
  seed: number,
  tell?: (line: string) => void,
): Promise<Map<string, number>> {
  const sites = new Sites(seed);
  const run = new Run(sites, { hasFaults: seed % 3 !== 0, tell });
  const random = sites.random.fork("buggify");
  const before = simulation.takesRareWay;
  simulation.takesRareWay = (point) =>
    seed % 2 === 0 && rarePaths.includes(point) && !random.below(4);
  try {
    await sites.run(() => run.all());
  } finally {
    simulation.takesRareWay = before;
  }
  return run.counts;
}

class Run {
  readonly counts = new Map<string, number>();
  readonly #sites: Sites;
  readonly #tell: ((line: string) => void) | undefined;
  readonly #background: Promise<unknown>[] = [];
  #primary!: Site;
  #standby!: Site;
  readonly #clients: SwitchoverClients;
  readonly #hasFaults: boolean;
  #hasStandby = true;
  #isFaultActive = false;

  constructor(
    sites: Sites,
    { hasFaults, tell }: { hasFaults: boolean; tell?: (line: string) => void },
  ) {
    this.#sites = sites;
    this.#hasFaults = hasFaults;
    this.#tell = tell;
    this.#clients = new SwitchoverClients(sites, { hasFaults });
  }

  all(): Promise<void> {
    return Promise.race([this.#scenario(), this.#clients.failure]);
  }

  async #scenario(): Promise<void> {
    const { random, clock } = this.#sites;
    const lease = await this.#setUp();
    await this.#clients.start();
    const endsInFailover = random.below(2) === 0;
    for (
      let left = this.#pick(endsInFailover ? [0, 1, 2] : [2, 2, 3]);
      left > 0 && this.#hasStandby;
      left--
    ) {
      await clock.sleep(random.below(3_000));
      await this.#changeRoles(
        lease,
        () => this.#hasFaults ? this.#switchWithFaults() : this.#last("switch"),
      );
    }
    if (endsInFailover && this.#hasStandby) await this.#changeRoles(lease, () => this.#failOver());
    await this.#check(lease);
  }

  /** Probes both clusters during a change, which returns true if the standby has taken over. */
  async #changeRoles(lease: string, change: () => Promise<boolean>): Promise<void> {
    const [primary, standby, ending] = [this.#primary, this.#standby, new AbortController()];
    const [isSwitched, hasAccepted] = await Promise.all([
      change().finally(() => this.#sites.clock.sleep(3_000)).finally(() => ending.abort()),
      probeRoles(this.#sites, { primary, standby, lease, until: ending.signal }),
    ]);
    equal(hasAccepted, isSwitched, "Exactly a promoted standby accepts writes");
    if (!isSwitched) return this.#note("aborted");
    [this.#primary, this.#standby] = [standby, primary];
    this.#hasStandby = !this.#clients.hasFailedOver;
    if (this.#clients.hasFailedOver) return this.#note("failed over");
    this.#note(standby.name === "west" ? "switched over" : "switched back");
    await this.#sites.until(() =>
      [...primary.members.values()].every(({ node }) => node.clusterRole.role === "standby")
    );
  }

  /** Cuts the primary's power, promotes the standby, and lets the old primary return. */
  async #failOver(): Promise<boolean> {
    const { random, clock } = this.#sites;
    const [primary, standby, clients] = [this.#primary, this.#standby, this.#clients];
    await clock.sleep(random.below(3_000));
    clients.burst();
    await clock.sleep(random.below(this.#pick([60, 1_500])));
    clients.hasFailedOver = true;
    this.#note("loss of the primary");
    for (const name of primary.names) primary.kill(name);
    await clock.sleep(random.below(5_000));
    if (this.#hasFaults) {
      const crash = () => standby.restart(random.below(2_000), [this.#pick(standby.names)]);
      this.#background.push(clock.sleep(random.below(300)).then(crash));
    }
    const isPromoted = (): boolean =>
      [...standby.members.values()].some(({ node }) => node.clusterRole.role === "primary");
    await this.#sites.until(async () => {
      const outcome = await standby.insist(async (node, options) =>
        await node.standby?.promote(options)
      );
      if (outcome?.isDone === false) this.#tell?.(outcome.reason);
      return isPromoted();
    });
    await this.#settle();
    await primary.restart(random.below(5_000));
    this.#note("return of the primary");
    for (let left = 3; left > 0; left--) {
      clients.burst();
      await clock.sleep(random.below(1_000));
    }
    return true;
  }

  async #switchWithFaults(): Promise<boolean> {
    const { random, clock } = this.#sites;
    let isShared = false;
    for (let left = random.below(4); left > 0; left--) {
      const running = this.#interrupted(this.#pick(["switch", "switch", "abort"]));
      // Two operators may act at once.
      if (random.below(4) > 0) await running;
      else isShared = this.#background.push(running) > 0;
      await clock.sleep(random.below(2_000));
    }
    if (random.below(2) === 0) await this.#settle();
    let isSwitched = await this.#last(this.#pick(["switch", "switch", "abort"]));
    await this.#settle();
    // Another operator may have begun a switchover after the abort.
    if (!isSwitched && isShared) isSwitched = await this.#last("abort");
    return isSwitched;
  }

  #pick<Value>(values: readonly Value[]): Value {
    return values[this.#sites.random.below(values.length)];
  }

  #note(what: string): void {
    this.#tell?.(`${Math.round(this.#sites.clock.monotonicMs())} ${what}`);
    this.counts.set(what, (this.counts.get(what) ?? 0) + 1);
  }

  /** Returns the ID of a lease with a key. */
  async #setUp(): Promise<string> {
    const sites = this.#sites;
    const shape = this.#pick([
      { nodeCount: 1, shardCount: 1 },
      { nodeCount: 3, shardCount: 1 },
      { nodeCount: 3, shardCount: 4 },
      { nodeCount: 3, shardCount: 3 },
      { nodeCount: 4, shardCount: 3, replicaCount: 3 },
    ]);
    this.#tell?.(JSON.stringify(shape));
    const primary = this.#primary = await sites.open("east", shape);
    await primary.insist(({ database }, options) =>
      database.run(createIndex("user/", "id", true), options)
    );
    const request = { id: "11".repeat(16), fingerprint: "00".repeat(16) };
    const granted = await primary.insist(({ database }, options) =>
      database.lease({ op: "grant", lease: "0000000a", token: "", ttlMs: 3e6, request }, options)
    );
    ok(granted.outcome === "done");
    const value = { bytes: new Uint8Array(1), contentType: "text/plain", lease: granted.id };
    await primary.insist(({ database }, options) =>
      database.run({ kind: "put", key: "leased/key", value }, options)
    );
    await primary.backedUp();
    this.#standby = await sites.open("west", {
      nodeCount: this.#pick([1, 3]),
      shardCount: this.#pick([1, 2, 4]),
      delayMs: 0,
    });
    await sites.clock.sleep(5_000);
    return granted.id;
  }

  /** Runs a command until one of its requests. */
  async #interrupted(command: "switch" | "abort"): Promise<void> {
    const { random, clock } = this.#sites;
    const cut = Promise.withResolvers<void>();
    const [cutName, cutCount] = this.#pick(requests[command]);
    let leftCount = cutCount;
    const through = async <Result>(name: string, send: () => Promise<Result>): Promise<Result> => {
      if (random.below(6) === 0) this.#strike();
      if (name !== cutName || --leftCount > 0) return await send();
      const way = this.#pick(["lost", "unanswered", "late"]);
      this.#note(`cut at ${name}`);
      this.#note(`request ${way}`);
      const delayMs = way === "late" ? random.below(20_000) : 0;
      if (way !== "lost") this.#background.push(clock.sleep(delayMs).then(send).catch(unlessCoded));
      cut.resolve();
      return await new Promise(() => {});
    };
    const outcome = this.#command(command, through).then(() => "completed", (error) => {
      unlessCoded(error);
      this.#tell?.(error.message);
      return "failed";
    });
    const ended = await Promise.race([outcome, cut.promise]);
    if (ended !== undefined) this.#note(`${command} ${ended}`);
  }

  /** Runs a command until it succeeds. Returns true if the standby has taken over. */
  async #last(command: "switch" | "abort"): Promise<boolean> {
    // After a restart of all nodes, the archiver checks for clones for over a minute.
    for (let attempt = 1;; attempt++) {
      try {
        await this.#command(command, (_, send) => send());
        return command === "switch";
      } catch (error) {
        unlessCoded(error);
        const { code, message } = error as ShardError & { code: string };
        this.#tell?.(message);
        if (attempt === 20 || !this.#hasFaults) throw error;
        if (command === "abort" && `${code}` === "promoted") command = "switch";
        if (/abort was interrupted/.test(message)) {
          await this.#command("abort", (_, send) => send()).catch(unlessCoded);
        }
        await this.#sites.clock.sleep(5_000);
      }
    }
  }

  async #command(
    command: "switch" | "abort",
    through: <Result>(name: string, send: () => Promise<Result>) => Promise<Result>,
  ): Promise<void> {
    const { clock } = this.#sites;
    // A late request has the time that it had when it was sent.
    const delayed = ({ deadlineMs }: { readonly deadlineMs: number }) => {
      const limitMs = deadlineMs - clock.monotonicMs();
      return () => ({ deadlineMs: clock.monotonicMs() + limitMs });
    };
    const traced = ({ peer }: Site): SwitchoverPeer => ({
      status: (options) => {
        const at = delayed(options);
        return through("status", () => peer.status(at()));
      },
      run: (step, options) => {
        const at = delayed(options);
        return through(step.step, () => {
          this.#tell?.(`${Math.round(clock.monotonicMs())} ${JSON.stringify(step)}`);
          if (["fence", "abort", "finish"].includes(step.step)) this.#clients.burst();
          return peer.run(step, at());
        });
      },
    });
    const procedure = new SwitchoverProcedure({
      primary: traced(this.#primary),
      clock,
      timeoutMs: 10_000,
    });
    const standby = traced(this.#standby);
    if (command === "abort") await procedure.abort(() => standby, { force: false });
    else await procedure.switchOver(await procedure.plan(standby, `http://${this.#standby.name}`));
  }

  /** Starts a fault, unless one is active. */
  #strike(): void {
    if (this.#isFaultActive) return;
    const { random, clock, store } = this.#sites;
    const site = this.#pick([this.#primary, this.#primary, this.#standby]);
    const name = this.#pick(site.names);
    const forMs = 100 + random.below(this.#pick([2_000, 15_000]));
    const faults = {
      "crash of a node": () => site.restart(forMs, [name]),
      "crash of a cluster": () => site.restart(forMs),
      "isolation": () => (site.hub.isolate(name), clock.sleep(forMs).then(() => site.hub.heal())),
      "archive outage": () => (
        store.isAway = true, clock.sleep(forMs).then(() => store.isAway = false)
      ),
      "split": () =>
        this.#primary.call(({ cluster }, options) =>
          cluster.run({ kind: "split", shard: 1 }, options)
        ).catch(unlessCoded),
    };
    const [what, fault] = this.#pick<[string, () => Promise<unknown>]>(Object.entries(faults));
    this.#isFaultActive = true;
    this.#background.push(
      clock.sleep(random.below(30)).then(() => {
        this.#note(what);
        this.#tell?.(`  ${name}, ${forMs} ms`);
        return fault();
      }).finally(() => this.#isFaultActive = false),
    );
  }

  /** Waits for the end of all faults, runs and late requests. */
  async #settle(): Promise<void> {
    while (this.#background.length > 0) await this.#background.shift();
  }

  async #check(lease: string): Promise<void> {
    const [winner, loser, clients] = [this.#primary, this.#standby, this.#clients];
    const lost = await winner.insist(({ database }) => Promise.resolve(database.abandoned));
    await clients.finish(winner, clients.hasFailedOver ? lost : undefined);
    for (const [name, count] of clients.counts) this.counts.set(name, count);
    if (this.#hasStandby) {
      await this.#sites.until(async () => {
        await this.#sites.clock.sleep(1_000);
        return isDeepStrictEqual(await loser.contents(), await winner.contents());
      });
    }
    const inspected = await winner.insist(({ database }, options) =>
      database.lease({ op: "inspect", lease, token: "" }, options)
    );
    equal(inspected.outcome === "done" && inspected.keys?.join(), "leased/key");
    const outcomes = [];
    for (const key of ["user/x", "user/y", ..."abcdefgh"]) {
      const request = { id: this.#sites.random.bytes(16), fingerprint: new Uint8Array(16) };
      const result = await winner.insist(({ database }, options) =>
        database.run(putJson(key, { id: "same" }), { ...options, request })
      );
      outcomes.push(result.outcome === "committed");
    }
    equal(outcomes.indexOf(false), 1, "The unique index holds");
    equal(outcomes.lastIndexOf(false), 1, "All shards accept writes");
    // At once after the restart, before the nodes have replayed their logs.
    await loser.restart(100);
    for (const key of "abcdefgh") {
      const writing = loser.call(
        ({ database }, options) => database.run(putText(key, ""), options),
        20_000,
      );
      await rejects(writing, { code: /^(read_only|standby)$/ });
    }
  }
}

function unlessCoded(error: unknown): void {
  const isCoded = error instanceof ShardError || (error as Error).name === "SwitchoverError";
  if (!isCoded) throw error;
}
