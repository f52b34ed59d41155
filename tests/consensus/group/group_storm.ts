/**
 * Random faults for one group, drawn from a seed: crashes, cuts, lost, doubled and overtaken messages, full and
 * slow disks, transfers, membership changes, sleep, raft snapshots. Then all faults end, and the texts are checked.
 *
 * @module
 */
import { equal, ok } from "node:assert/strict";
import { SeededRandom } from "../../../storage/env/mod.ts";
import { damages } from "../../sim/disk/disk_damage.ts";
import type { TestNode } from "../cluster_fixture.ts";
import { TestCluster } from "../cluster_fixture.ts";

/** Result of a storm. */
export interface StormReport {
  readonly acknowledgedCount: number;
  readonly unknownCount: number;
  readonly faultCount: number;
  readonly installedCount: number;
  readonly leadCount: number;
}

/** Runs the storm of a seed. Throws if a text was lost or doubled, or nodes differ. */
export async function weather(seed: number): Promise<StormReport> {
  const random = new SeededRandom(seed);
  const count = random.below(3) === 0 ? 5 : 3;
  const witnesses = count === 3 && random.below(3) === 0 ? [3] : [];
  const report = { unknownCount: 0, faultCount: 0, installedCount: 0, leadCount: 0 };
  const acknowledged = new Set<string>();
  await TestCluster.run({
    count,
    witnesses,
    seed,
    delayMs: 1 + random.below(4),
    syncMs: 1 + random.below(5),
    snapshot: { chunkSizeBytes: 1_024 },
    log: { segmentSizeBytes: 4_096, logSizeBytesMax: 12_288, frameSizeBytesMax: 2_048 },
    options: {
      quietAfterMs: 300,
      followerKeptMs: 500,
      cacheSizeBytes: random.below(2) === 0 ? 1_000 : 1_000_000,
      inFlightEntryCountMax: 1 + random.below(5),
      appendSizeBytesMax: 1_024,
      inFlightCountMax: 1 + random.below(8),
    },
  }, async (cluster) => {
    const storm = new Storm(cluster, random);
    const writes = Array.from({ length: 4 }, (_, writer) => write(cluster, writer));
    async function write(_: TestCluster, writer: number): Promise<void> {
      for (let at = 0; storm.isOn; at++) {
        const text = `w${writer}-${at}${"-".repeat(random.below(200))}`;
        const result = await attempt(cluster, text);
        if (result === true) acknowledged.add(text);
        else if (result === undefined) report.unknownCount++;
        await cluster.pass(random.below(20));
      }
    }
    for (let round = 0; round < 40; round++) {
      await storm.blow();
      await cluster.pass(random.below(300));
    }
    await storm.calm();
    await Promise.all(writes);
    report.faultCount = storm.faultCount;
    await cluster.propose("the end", 20_000);
    const applied = await cluster.settled();
    equal(new Set(applied).size, applied.length, "nothing is applied twice");
    for (const text of acknowledged) ok(applied.includes(text), `${text} was acknowledged`);
    report.installedCount = storm.installedCount;
    for (const node of cluster.running) {
      const { leadCount, installedCount } = node.group.statistics();
      report.leadCount += leadCount;
      report.installedCount += installedCount;
    }
  });
  return { ...report, acknowledgedCount: acknowledged.size };
}

/** Proposes once to the leader. Returns true if the text was accepted, undefined if that is unknown. */
async function attempt(cluster: TestCluster, text: string): Promise<boolean | undefined> {
  const { leader } = cluster;
  if (leader === undefined) return false;
  try {
    const result = await Promise.race([
      cluster.proposeTo(leader, text, 2_000),
      leader.running?.gone,
    ]);
    return result === undefined ? undefined : true;
  } catch (error) {
    const { code } = error as { code?: string };
    if (code === "outcome_unknown") return undefined;
    if (code === undefined) throw error;
    return false;
  }
}

class Storm {
  isOn = true;
  faultCount = 0;
  installedCount = 0;
  readonly #cluster: TestCluster;
  readonly #random: SeededRandom;

  constructor(cluster: TestCluster, random: SeededRandom) {
    this.#cluster = cluster;
    this.#random = random;
  }

  /** Injects one fault. */
  async blow(): Promise<void> {
    const cluster = this.#cluster;
    const random = this.#random;
    this.faultCount++;
    const node = this.#draw();
    switch (random.below(13)) {
      case 0:
        return this.#crash(node);
      case 1:
        for (const other of cluster.nodes.values()) if (random.below(3) === 0) this.#crash(other);
        return;
      case 2:
      case 3:
        for (const { nodeId, running } of cluster.nodes.values()) {
          if (running === undefined) await cluster.start(nodeId);
        }
        return;
      case 4:
        return cluster.hub.isolate(`node${node.nodeId}`);
      case 5:
        return cluster.hub.cut(`node${node.nodeId}`, `node${this.#draw().nodeId}`, {
          isOneWay: random.below(2) === 0,
        });
      case 6:
        return cluster.hub.heal();
      case 7:
        if (node.running !== undefined) node.disk.capacityBytes = node.disk.usedBytes();
        return;
      case 8:
        node.disk.capacityBytes = Infinity;
        node.syncMs = random.below(4) === 0 ? 100 : 1 + random.below(5);
        return;
      case 9:
        for (const { machine, running } of cluster.nodes.values()) {
          if (running !== undefined) await machine.flush();
        }
        return;
      case 11:
        cluster.lossPerMille = random.below(2) === 0 ? 0 : random.below(200);
        return;
      case 10:
        return this.#change(random.below(2) === 0 ? node.nodeId : undefined);
      default:
        return this.#transfer(node);
    }
  }

  /** Ends all faults, and starts all nodes. */
  async calm(): Promise<void> {
    const cluster = this.#cluster;
    cluster.hub.heal();
    cluster.lossPerMille = 0;
    for (const node of cluster.nodes.values()) {
      node.syncMs = 1;
      node.disk.capacityBytes = Infinity;
      if (node.running === undefined) await cluster.start(node.nodeId);
    }
    await cluster.pass(2_000);
    await cluster.until(
      () => {
        const { leader } = cluster;
        if (leader === undefined || leader.group.isChanging) return false;
        const isWhole = leader.group.membership.voters.length === cluster.nodes.size;
        if (!isWhole) this.#change(undefined);
        return isWhole;
      },
      "all are voters again",
      20_000,
    );
    this.isOn = false;
  }

  /** Makes a voter with data a learner, or all members voters. */
  #change(demoted: number | undefined): void {
    const { leader, nodes } = this.#cluster;
    if (leader === undefined || leader.group.isChanging) return;
    const { witnesses } = leader.group.membership;
    if (demoted !== undefined && witnesses.includes(demoted)) return;
    const voters = [...nodes.keys()].filter((nodeId) => nodeId !== demoted);
    const learners = demoted === undefined ? [] : [demoted];
    const deadline = this.#cluster.deadline(leader, 1_000);
    leader.group.changeMembership({ voters, learners, witnesses }, deadline)
      .catch(({ code }) => ok(code !== undefined));
  }

  #transfer(target: TestNode): void {
    const { leader } = this.#cluster;
    if (leader === undefined || leader === target) return;
    const deadline = this.#cluster.deadline(leader, 1_000);
    leader.group.transfer(target.nodeId, deadline).catch(({ code }) => ok(code !== undefined));
  }

  #crash(node: TestNode): void {
    if (node.running === undefined) return;
    this.installedCount += node.group.statistics().installedCount;
    this.#cluster.crash(node.nodeId, damages[this.#random.below(damages.length)]);
  }

  #draw(): TestNode {
    const nodes = [...this.#cluster.nodes.values()];
    return nodes[this.#random.below(nodes.length)];
  }
}
