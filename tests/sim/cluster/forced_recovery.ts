/**
 * The last phase of a run with several shards: a forced recovery from stale copies. It loses acknowledged writes,
 * so it follows the checks that allow no loss, and has its own.
 *
 * 1. One node falls behind while definitions are added and removed, and unique values are written and moved.
 * 2. The newer copies are lost. With five data nodes the operator runs `give-up`, otherwise `recover-quorum`.
 * 3. During the repair a client tries to write duplicates, and a node may crash.
 * 4. All shards must have the same definitions, no older than any that survived. A unique index must be ready and
 *    sound, unless the loss itself has left a duplicate.
 *
 * @module
 */
import { deepEqual, equal, ok } from "node:assert/strict";
import { recoverQuorum } from "../../../server/node/lifecycle.ts";
import {
  type AdminCommand,
  type Command,
  type Node,
  prefixRange,
  ShardError,
} from "../../../server/node/mod.ts";
import { openFolderShards } from "../../../server/node/index_check.ts";
import {
  type Declaration,
  findIndex,
  isBeingBuilt,
} from "../../../sharding/shard/model/declarations.ts";
import { linksOf, unnamedLinks } from "../../../sharding/shard/conflicts/settings.ts";
import type { Replica } from "../../../sharding/shard/replica/replica.ts";
import { silentLogger } from "../../../storage/env/mod.ts";
import { createIndex, transaction } from "../../support/sharding/entry_building.ts";
import { user } from "../../support/sharding/unique_users.ts";
import { numbersTo } from "../../support/share.ts";
import { note } from "../node/nemesis.ts";
import { scanToLimit } from "../checkers/scan_to_limit.ts";
import { SimClock } from "../time/sim_clock.ts";
import { SimDisk } from "../disk/sim_disk.ts";
import { dataDirectory } from "../node/single_node.ts";
import { administer, type ClusterNemesis, isIntact, sleep, sleepExactly } from "./faults/fault.ts";
import { isResharded } from "./resharding_operator.ts";
import type { SimMember } from "./sim_member.ts";
import { type ShardProgress, shardProgress } from "../../support/server/node_inspection.ts";
import { temporaryOn } from "../../server/node/folder_files.ts";

/** Keys that keep their unique values, and keys that pass them on. */
const [kept, moved] = ["kept/", "moved/"];
const definedPrefix = "defined/";
const keyCount = 6;
const requestMs = 5_000;
const cutMsMax = 20_000;

/** One forced recovery of a healthy cluster. */
export class ForcedRecovery {
  readonly #nemesis: ClusterNemesis;
  /** The definitions under `definedPrefix` after each change, oldest first. */
  readonly #history = [{ version: 0, names: [] as string[] }];
  #linksVersion = 0;
  /** The node that receives the requests. */
  #asked: SimMember;

  constructor(nemesis: ClusterNemesis) {
    this.#nemesis = nemesis;
    this.#asked = nemesis.members.filter(({ node }) => node?.cluster.holdsData)[0];
  }

  /** Runs all steps, and leaves all nodes stopped. @throws if a check fails. */
  async run(): Promise<void> {
    const nemesis = this.#nemesis;
    if (!await this.#hasSoundDisks()) return;
    const voters = await this.#prepare();
    if (voters.length < 2) return;
    for (const prefix of [kept, moved]) await this.#commit(createIndex(prefix, "v", true));
    await this.#commit(transaction({
      mutations: numbersTo(keyCount).map((n) => ({ op: "set", key: moved + n, value: user(n) })),
    }));
    await this.#changeDefinitions();
    await this.#builtCatalog();
    for (const member of voters) {
      await this.#ask((node, soon) => node.database.catalog(soon), member);
    }
    const known = voters.length >= 5
      ? await this.#giveUp(voters)
      : await this.#recoverQuorum(voters);
    const duplicating = this.#writeDuplicates();
    if (nemesis.random.below(2) === 0) {
      await sleep(nemesis, 400);
      const member = this.#one(nemesis.members);
      member.kill();
      member.start();
    }
    await duplicating;
    await this.#checkUniqueness();
    await this.#checkDefinitions(known);
  }

  /** Waits briefly for the repair of latent damage. No recovery can repair a damaged last copy. */
  async #hasSoundDisks(): Promise<boolean> {
    const nemesis = this.#nemesis;
    for (const member of nemesis.members) {
      member.disk?.faults.clear();
      if (member.node?.cluster.holdsData !== false) nemesis.rotten.add(member);
    }
    if (await isIntact(nemesis)) return true;
    await sleepExactly(nemesis, 3_000);
    return await isIntact(nemesis);
  }

  /** Gives the shards the replicas that the recovery needs. Returns the voters with data. */
  async #prepare(): Promise<SimMember[]> {
    const { members } = this.#nemesis;
    await this.#until(() => members.every(({ node }) => node !== undefined));
    await this.#commit({ kind: "delete", key: kept });
    await sleepExactly(this.#nemesis, 1_000);
    const view = await this.#ask((node, soon) => node.cluster.view(soon));
    for (const { name, isDraining } of view.members) {
      if (!members.some((member) => member.name === name)) {
        await administer(this.#nemesis, { kind: "remove", name, isForced: false });
      } else if (isDraining) await this.#administer({ kind: "undrain", name });
    }
    const voters = members.filter(({ name }) =>
      view.members.some((member) => member.name === name && member.role === "data")
    );
    if (voters.length >= 5 || view.replicaCount !== undefined) {
      await this.#administer({
        kind: "rebalance",
        replicaCount: voters.length >= 5 ? 3 : voters.length,
      });
      await this.#until(() => isResharded(members));
      await sleepExactly(this.#nemesis, 1_000);
    }
    return voters;
  }

  /** Loses two holders of a shard after the third was down. Returns the newest version that a survivor has. */
  async #giveUp(voters: readonly SimMember[]): Promise<number> {
    const { replicas } = this.#one(await this.#ask((node, soon) => node.cluster.shards(soon)));
    const [stale, ...lost] = voters.filter(({ name }) => replicas.some(({ node }) => node === name))
      .slice(0, 3);
    this.#asked = this.#one(voters.filter((member) => member !== stale && !lost.includes(member)));
    const before = closedAt([stale]);
    stale.kill();
    await this.#writeMissed();
    const survivors = this.#nemesis.members.filter((member) => !lost.includes(member));
    const known = Math.max(before, closedAt(survivors));
    await this.#lose(lost, "give-up from a stale copy");
    stale.start();
    await this.#administer({ kind: "give_up", names: lost.map(({ name }) => name) });
    return known;
  }

  /** Loses all nodes but one, which was cut off from the leader of some shards. Returns as `#giveUp` does. */
  async #recoverQuorum(voters: readonly SimMember[]): Promise<number> {
    const { members, network, scheduler, random } = this.#nemesis;
    const survivor = this.#one(voters);
    const other = this.#asked = this.#one(voters.filter((member) => member !== survivor));
    await administer(this.#nemesis, { kind: "drain", name: survivor.name });
    await sleepExactly(this.#nemesis, 2_000);
    network.cuts.add(`${survivor.address}>${other.address}`);
    network.cuts.add(`${other.address}>${survivor.address}`);
    // The others may need the survivor for a majority.
    const healing = scheduler.after(cutMsMax, () => network.heal());
    await this.#writeMissed();
    const known = closedAt([survivor]);
    await this.#lose(
      members.filter((member) => member !== survivor),
      "recover-quorum from a stale copy",
    );
    healing.cancel();
    survivor.kill();
    await recoverQuorum({ ...this.#folderOf(survivor), random, isConfirmed: true });
    survivor.start();
    this.#asked = survivor;
    return known;
  }

  /** Loses nodes just after one more change. Only some shards may have applied that one, so it may be undone. */
  async #lose(lost: readonly SimMember[], fault: string): Promise<void> {
    await sleepExactly(this.#nemesis, 1_000);
    await this.#changeDefinitions(1);
    const { members, table } = this.#nemesis;
    note(table, fault);
    this.#nemesis.note("nemesis", fault);
    for (const member of lost) {
      member.kill();
      members.splice(members.indexOf(member), 1);
    }
  }

  async #writeMissed(): Promise<void> {
    for (const n of numbersTo(keyCount)) {
      await this.#commit({ kind: "put", key: kept + n, value: user(n) });
    }
    const n = this.#one(numbersTo(keyCount));
    await this.#commit({ kind: "delete", key: moved + n });
    await this.#commit({ kind: "put", key: `${moved}new`, value: user(n) });
    await this.#changeDefinitions();
    await sleep(this.#nemesis, 300);
  }

  /** Adds or removes some definitions. */
  async #changeDefinitions(changeCount = 4): Promise<void> {
    const prefix = definedPrefix;
    for (let count = 0; count < changeCount; count++) {
      const { names } = this.#history[this.#history.length - 1];
      const name = this.#one(["index a", "index b", "partitions", "retention", "links"]);
      const isAdded = !names.includes(name);
      const settings = JSON.stringify({ ...unnamedLinks, formerPrefixes: isAdded ? [prefix] : [] });
      const declaration: Declaration = name === "links"
        ? { action: "set_links", prefix: "", before: this.#linksVersion, settings }
        : name === "retention"
        ? {
          action: "set_retention",
          prefix,
          rule: isAdded ? { kind: "versions", versionCount: 3 } : undefined,
        }
        : name === "partitions"
        ? {
          action: isAdded ? "set_partitions" : "unset_partitions",
          prefix,
          unit: "day",
          keepMicros: 0,
        }
        : {
          action: isAdded ? "create_index" : "drop_index",
          prefix,
          fields: name.slice(-1),
          isUnique: name === "index b",
        };
      const version = await this.#commit({ kind: "declare", declaration });
      if (name === "links") this.#linksVersion = version;
      const next = isAdded ? [...names, name].sort() : names.filter((one) => one !== name);
      this.#history.push({ version, names: next });
    }
  }

  /** Each write may succeed only if the first holder of its value was lost. */
  async #writeDuplicates(): Promise<void> {
    await Promise.all(
      numbersTo(keyCount).map((n) =>
        this.#ask((node, soon) =>
          node.database.run({ kind: "put", key: `${kept}copy${n}`, value: user(n) }, soon)
        )
      ),
    );
  }

  async #checkUniqueness(): Promise<void> {
    const catalog = await this.#builtCatalog();
    for (const prefix of [kept, moved]) {
      const { entries } = await this.#ask((node, soon) =>
        scanToLimit(node.database, prefixRange(prefix), { ...soon, limit: 100 })
      );
      const valueCount = new Set(entries.map(({ bytes }) => bytes.toHex())).size;
      const index = findIndex(catalog, { prefix, fields: "v" });
      ok(index !== undefined, `The index of ${prefix} is lost`);
      equal(
        index.clash !== undefined,
        valueCount < entries.length,
        `The index of ${prefix} is wrong about duplicates`,
      );
      if (prefix === kept) deepEqual([entries.length, valueCount], [keyCount, keyCount]);
    }
    for (const member of this.#nemesis.members.filter(({ node }) => node?.cluster.holdsData)) {
      await this.#ask((node, soon) => node.database.catalog(soon), member);
      await this.#catchUp(member);
      deepEqual(
        (await this.#ask((node) => node.checkIndexes(), member, 60_000)).faults,
        [],
        member.name,
      );
    }
  }

  /**
   * Waits until the replicas of a member have applied what their leaders have now. One that is still being copied may
   * be at a version before the rebuild, at which the index did lack the entries of the lost shard.
   */
  async #catchUp(member: SimMember): Promise<void> {
    const leaders = this.#nemesis.members.flatMap(({ node }) => shardProgress(node) ?? [])
      .filter(({ isLeader }) => isLeader);
    const isBehind = ({ groupId, appliedIndex }: ShardProgress): boolean =>
      leaders.some((leader) => leader.groupId === groupId && leader.appliedIndex > appliedIndex);
    await this.#until(() => shardProgress(member.node)?.some(isBehind) === false);
  }

  /** Reads each shard from the disks: a running node shows only the union of all. */
  async #checkDefinitions(known: number): Promise<void> {
    const { members } = this.#nemesis;
    for (const member of members) member.kill();
    await using opened = new AsyncDisposableStack();
    const newest = new Map<number, Replica>();
    for (const member of members) {
      for (const { groupId, replica } of await openFolderShards(this.#folderOf(member), opened)) {
        if (replica.lastVersion > (newest.get(groupId)?.lastVersion ?? 0)) {
          newest.set(groupId, replica);
        }
      }
    }
    const [first, ...others] = [...newest.values()].map(definitionsOf);
    for (const other of others) deepEqual(other, first);
    const allowed = this.#history.slice(
      this.#history.findLastIndex(({ version }) => version <= known),
    );
    ok(
      allowed.some(({ names }) => names.join() === first.names.join()),
      `The shards have ${first.names}, and not one of ${JSON.stringify(allowed)}`,
    );
  }

  async #builtCatalog() {
    for (;; await sleepExactly(this.#nemesis, 200)) {
      const catalog = await this.#ask((node, soon) => node.database.catalog(soon));
      if (!catalog.indexes.some(isBeingBuilt)) return catalog;
    }
  }

  async #commit(command: Command): Promise<number> {
    const request = { id: this.#nemesis.random.bytes(16), fingerprint: new Uint8Array(16) };
    const result = await this.#ask((node, soon) =>
      node.database.run(command, { ...soon, request })
    );
    ok(result.outcome === "committed", JSON.stringify(result));
    return result.version;
  }

  #administer(command: AdminCommand): Promise<void> {
    return this.#until(async () => {
      const outcome = await this.#ask((node, soon) => node.cluster.run(command, soon));
      this.#nemesis.note("operator", `${command.kind}: ${JSON.stringify(outcome)}`);
      return outcome.isDone;
    });
  }

  /** Repeats a request until it is answered. */
  async #ask<Answer>(
    call: (node: Node, soon: { readonly deadlineMs: number }) => Promise<Answer>,
    member = this.#asked,
    timeoutMs = requestMs,
  ): Promise<Answer> {
    for (;; await sleepExactly(this.#nemesis, 50)) {
      if (member.node === undefined) continue;
      const answering = call(member.node, member.deadline(timeoutMs)).catch((error) => {
        if (!(error instanceof ShardError)) throw error;
        this.#nemesis.note(member.name, `answers ${error}`);
      });
      const answer = await Promise.race([answering, sleepExactly(this.#nemesis, 2 * timeoutMs)]);
      if (answer !== undefined) return answer;
    }
  }

  async #until(isTrue: () => boolean | Promise<boolean>): Promise<void> {
    while (!await isTrue()) await sleepExactly(this.#nemesis, 200);
  }

  #folderOf({ image }: SimMember) {
    const clock = new SimClock(this.#nemesis.scheduler);
    const disk = new SimDisk(image, { clock });
    return { disk, clock, logger: silentLogger, dataDirectory, ...temporaryOn(disk) };
  }

  #one<Item>(items: readonly Item[]): Item {
    return items[this.#nemesis.random.below(items.length)];
  }
}

/** Returns the highest version that a replica on some running nodes has closed. */
function closedAt(members: readonly SimMember[]): number {
  const shards = members.flatMap(({ node }) => node?.cluster.holdsData ? shardProgress(node) : []);
  return Math.max(0, ...shards.map(({ closedVersion }) => closedVersion));
}

function definitionsOf({ catalog, horizons: { rules } }: Replica) {
  const isOwn = ({ prefix }: { readonly prefix: string }) => prefix.endsWith(definedPrefix);
  const links = linksOf(catalog);
  const names = [
    ...catalog.indexes.filter(isOwn).map(({ fields }) => `index ${fields}`),
    ...catalog.partitionings.filter(isOwn).map(() => "partitions"),
    ...rules.filter((rule) => isOwn(rule) && !rule.isRetired).map(() => "retention"),
    ...links?.formerPrefixes.map(() => "links") ?? [],
  ];
  return {
    names: names.sort(),
    links,
    indexes: catalog.indexes.map(({ version, clash }) => [version, clash]),
  };
}
