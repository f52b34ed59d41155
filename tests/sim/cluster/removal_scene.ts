/**
 * A simulated cluster for tests of removals and layouts. It knows the real failure points of the shards.
 *
 * @module
 */
import { ok } from "node:assert/strict";
import type { MemberRole } from "../../../server/node/mod.ts";
import { shardProgress } from "../../support/server/node_inspection.ts";
import { PlainCluster, type PlainLayout } from "./plain_cluster.ts";
import { SimMember } from "./sim_member.ts";

/** The used parts of the responses. */
export interface Reply {
  readonly done?: true;
  readonly changing?: boolean;
  readonly code?: string;
  readonly reason?: string;
  readonly detail?: string;
  readonly warnings?: readonly string[];
  readonly problems?: readonly { readonly code: string }[];
  readonly shards?: readonly { readonly replicas: readonly { readonly node: string }[] }[];
}

/** Where a request goes, and how long it may take. */
export interface RequestOptions {
  readonly at?: SimMember;
  readonly timeout?: string;
}

/** The layout of a scene. With `replicaCount`, its shards are placed. */
export type SceneLayout = Partial<PlainLayout> & { readonly seed?: number };

/** A cluster, and an operator's requests. */
export class RemovalScene extends PlainCluster {
  /** Opens a cluster with a member for each letter, which is its zone. `_` has none, and a capital is a witness. */
  static async open(
    letters: string,
    { seed = 1, ...layout }: SceneLayout = {},
  ): Promise<RemovalScene> {
    const scene = new RemovalScene(seed, {
      roles: [...letters].map((letter): MemberRole => /[A-Z]/.test(letter) ? "witness" : "data"),
      zones: [...letters].map((letter) => letter === "_" ? "" : letter.toLowerCase()),
      shardCount: layout.replicaCount === undefined ? 1 : 3,
      options: {},
      ...layout,
    });
    await scene.settle();
    if (layout.replicaCount !== undefined) {
      ok((await scene.order("rebalance", { replicas: layout.replicaCount })).done);
      await scene.scheduler.run(8_000);
    }
    return scene;
  }

  member(name: string): SimMember {
    const found = this.members.find((member) => member.name === name);
    ok(found !== undefined, name);
    return found;
  }

  /** The running member that answers by default. */
  get first(): SimMember {
    const found = this.members.find(({ door }) => door !== undefined);
    ok(found !== undefined);
    return found;
  }

  /** The names in the members table. */
  get names(): string[] {
    return this.first.node?.cluster.members().map(({ name }) => name) ?? [];
  }

  /** Starts a further node, without waiting for it. */
  join(name: string, zone?: string, role: MemberRole = "data"): SimMember {
    const { world, address } = this.first;
    const member = new SimMember(world, { name, zone, role, join: () => address, rate: 1 });
    this.members.push(member);
    member.start();
    return member;
  }

  /** Stops a node for good. */
  retire(name: string): void {
    this.members.splice(this.members.indexOf(this.member(name)), 1)[0].kill();
  }

  /** Sends a request, without running the scheduler. */
  async send(
    path: string,
    body?: object,
    { at = this.first, timeout }: RequestOptions = {},
  ): Promise<Reply> {
    const headers = {
      "content-type": "application/json",
      ...timeout && { "ankylo-timeout": timeout },
    };
    const init = body && { method: "POST", headers, body: JSON.stringify(body) };
    ok(at.door !== undefined);
    return await (await at.door(new Request(`http://localhost${path}`, init))).json();
  }

  order(verb: string, body: object, options?: RequestOptions): Promise<Reply> {
    return this.scheduler.until(this.send(`/v1/admin/cluster/${verb}`, body, options), 120_000);
  }

  /** Kills a node, and removes it. */
  async removeDead(name: string): Promise<Reply> {
    this.retire(name);
    await this.scheduler.run(5_000);
    const reply = await this.order("remove", { name });
    ok(reply.done, reply.detail);
    return reply;
  }

  /** Returns the codes of the problems, once the cluster has had some time. */
  async problems(afterMs = 3_000): Promise<string[]> {
    await this.scheduler.run(afterMs);
    const { problems } = await this.scheduler.until(this.send("/v1/overview"), 10_000);
    ok(problems !== undefined);
    return [...new Set(problems.map(({ code }) => code))].sort();
  }

  /** Returns the voters of each shard, as its leader has them. */
  shardVoters(): (readonly number[])[] {
    const leading = this.members.flatMap(({ node }) => shardProgress(node) ?? [])
      .filter(({ isLeader }) => isLeader).sort((left, right) => left.term - right.term);
    return [...new Map(leading.map(({ groupId, voters }) => [groupId, voters])).values()];
  }

  /** Records, until it is disposed of, each node and zone that has half of the votes of a shard, such as `zone a`. */
  watchFailurePoints(): Disposable & { readonly seen: ReadonlySet<string> } {
    const seen = new Set<string>();
    const known = new Map<number, readonly string[]>();
    let isOver = false;
    const look = (): void => {
      if (isOver) return;
      for (const { node, name, zone } of this.members) {
        if (node === undefined) continue;
        known.set(node.cluster.identity.nodeId, [`node ${name}`, ...zone ? [`zone ${zone}`] : []]);
      }
      for (const voters of this.shardVoters()) {
        const domains = voters.flatMap((nodeId) => known.get(nodeId) ?? []);
        for (const [domain, votes] of Map.groupBy(domains, (domain) => domain)) {
          if (2 * votes.length >= voters.length) seen.add(domain);
        }
      }
      this.scheduler.after(10, look);
    };
    look();
    return { seen, [Symbol.dispose]: () => void (isOver = true) };
  }
}

/** Returns the nodes and zones that the warnings of a preview name. */
export function warnedPoints({ warnings = [] }: Reply): Set<string> {
  return new Set(warnings.flatMap((text) => /losing (\w+ \w+)/.exec(text)?.[1] ?? []));
}
