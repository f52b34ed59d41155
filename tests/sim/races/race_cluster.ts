/**
 * A simulated cluster with the steps that scenarios of races share.
 *
 * @module
 */
import { equal, ok } from "node:assert/strict";
import type { Command, Node } from "../../../server/node/mod.ts";
import type { AdminCommand } from "../../../sharding/cluster/state/member.ts";
import type { Declaration } from "../../../sharding/shard/model/declarations.ts";
import { LeaseCluster } from "../cluster/leases/lease_cluster.ts";
import type { PlainLayout } from "../cluster/plain_cluster.ts";
import type { SimMember } from "../cluster/sim_member.ts";

const limitMs = 30_000;

/** Three nodes with data and one shard by default. One node leads all groups. */
export class RaceCluster extends LeaseCluster {
  static override async open(layout: Partial<PlainLayout> = {}): Promise<RaceCluster> {
    const cluster = new RaceCluster(1, {
      roles: ["data", "data", "data"],
      shardCount: 1,
      ...layout,
    });
    await cluster.settle();
    return cluster;
  }

  readonly pass = (durationMs: number): Promise<void> => this.scheduler.run(durationMs);

  get leader(): SimMember {
    const found = this.members.find(({ node }) => node?.cluster.isMetaLeader);
    ok(found !== undefined);
    return found;
  }

  /** Runs a request on the leader. */
  ask<Result>(
    request: (node: Node, options: { readonly deadlineMs: number }) => Promise<Result>,
  ): Promise<Result> {
    const { leader } = this;
    ok(leader.node !== undefined);
    return this.scheduler.until(request(leader.node, leader.deadline(limitMs)), limitMs);
  }

  async commit(command: Command): Promise<void> {
    const result = await this.ask(({ database }, options) => database.run(command, options));
    equal(result.outcome, "committed", JSON.stringify(result));
  }

  declare(declaration: Declaration): Promise<void> {
    return this.commit({ kind: "declare", declaration });
  }

  async administer(command: AdminCommand): Promise<void> {
    const outcome = await this.ask(({ cluster }, options) => cluster.run(command, options));
    ok(outcome.isDone, JSON.stringify(outcome));
  }

  /** Moves the leadership, and gives the jobs of the new leader time to work. */
  async changeLeader(): Promise<void> {
    await this.administer({ kind: "transfer" });
    await this.pass(5_000);
  }
}
