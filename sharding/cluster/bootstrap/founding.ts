/**
 * Founding a cluster, and joining one.
 *
 * Every founder starts with the same list of founders and the same layout of shards. The first by name is the
 * **coordinator**.
 *
 * 1. A founder with an empty folder draws a nonce, stores it, and claims its place with it, unless there
 *    are signs of an earlier cluster (`earlier_cluster.ts`). It withdraws the claim if one appears later.
 * 2. The coordinator, empty as well, creates the cluster once all founders have claimed. So all of them
 *    were empty.
 * 3. Every founder stores the nonces of all, and grants a claimed place to whoever has its nonce. So the
 *    others get their places even if the coordinator is gone by then.
 * 4. A node that comes with another nonce has lost its data. It joins as a new member. So does one that comes
 *    with the nonce of a member that has taken part: its folder is from before that.
 *
 * | crash                                           | what follows                                          |
 * | ----------------------------------------------- | ----------------------------------------------------- |
 * | before the nonce is stored                      | the founder draws another; no node has seen the first |
 * | after that, before the cluster exists           | the founder claims again with the same nonce          |
 * | of the coordinator, before `NODE` is durable    | no cluster exists; it collects the claims again       |
 * | of the coordinator, after that                  | it answers each claim from its `NODE`                 |
 * | of a founder, before its own `NODE` is durable  | it claims again and gets the same place               |
 * | of a founder that loses its disk                | its new nonce is refused, and it joins                |
 * | of the coordinator, which loses its disk        | another founder is a member already, so it joins      |
 * | the same, while some founders have no place yet | they claim it from a founder that has one             |
 *
 * A single node needs no claim. It stores nothing until it has ruled out an earlier cluster.
 *
 * Invariants:
 *
 *  1. One list of founders makes at most one cluster, as long as one of its members keeps its folder.
 *  2. A node votes as a founder only with the folder with which it claimed.
 *  3. A founder joins no cluster that has never heard its name, though that answers at a listed address.
 *  4. The cluster begins with the lowest protocol that its founders offer.
 *
 * @module
 */
import {
  ConsensusError,
  isCallFailure,
  PeerCallError,
  type PeerChannel,
  protocolVersionMax,
  protocolVersionMin,
} from "../../../consensus/mod.ts";
import type { Clock, Disk, Logger, Random } from "../../../storage/env/mod.ts";
import { packBody, unpackBody } from "../../shard/rpc/group_calls.ts";
import { threadsDirectory } from "../directory/data_folder.ts";
import {
  dropClaim,
  type NodeIdentity,
  openClaim,
  openIdentity,
  protocolField,
  readIdentity,
  writeIdentity,
} from "../directory/identity.ts";
import { type BootstrapChecks, EarlierCluster, quorumAdvice } from "./earlier_cluster.ts";
import {
  checkIntroduction,
  type Claim,
  type ClaimAnswer,
  identityOf,
  type JoinQuestion,
  type KeyChallenge,
  type MembershipGrant,
  type WhoAnswer,
  whyTooOld,
} from "./introduction.ts";
import type { Member, MemberIntroduction } from "../state/member.ts";
import type { NodeSettings, OwnSettingsSource } from "../state/member_settings.ts";
import { isPlaceOf } from "../state/meta_state.ts";
import { membersIn } from "./returning_node.ts";
import { layoutFrom, layoutText, type ShardLayout } from "../state/shard_layout.ts";

/** A founder in the list that all founders share. */
export interface Founder {
  readonly name: string;
  readonly address: string;
}

/** Dependencies of founding, and the way into the cluster. */
export interface FoundingConfig {
  readonly disk: Disk;
  readonly clock: Clock;
  readonly random: Random;
  readonly logger: Logger;
  readonly directory: string;
  readonly who: Omit<MemberIntroduction, "nonce">;
  /** Started, and without an identity. */
  readonly channel: PeerChannel;
  /** Set to found a cluster. */
  readonly founders?: readonly Founder[];
  readonly bootstrap?: BootstrapChecks;
  /** The layout of a new cluster, as far as it is given. */
  readonly layout?: Partial<ShardLayout>;
  /** Set to join a cluster: the peer address of any member. */
  readonly join?: string;
  readonly ownSettings?: OwnSettingsSource;
  /** Set to come back after a loss of data: the cluster, and peer addresses that its members have had. */
  readonly returnTo?: { readonly clusterId: string; readonly addresses: readonly string[] };
  /** Aborted when the node stops. */
  readonly closing?: AbortSignal;
  /** Called now and then with the reason for waiting. */
  onWaiting?(why: string): void;
}

const askMsMax = 5_000;
const pauseMs = 150;
const checkingPauseMs = 10;
const logEveryMs = 5_000;
const clusterIdSizeBytes = 16;

/**
 * Returns the identity in the folder. With an empty folder, founds or joins a cluster first.
 *
 * @throws {StorageError} if the folder cannot be read or written. @throws {ConsensusError} `refused` by
 * the cluster; `stopped`.
 */
export async function foundOrJoin(config: FoundingConfig): Promise<NodeIdentity> {
  const { disk, directory, founders, join, returnTo, who } = config;
  const identityConfig = { ...config, nodeName: who.name, protocol: config.channel.ownProtocol };
  const isAlone = founders === undefined && join === undefined && returnTo === undefined;
  const isEmpty = readIdentity(disk, directory) === undefined;
  if (!isEmpty || isAlone) {
    if (isEmpty) await ruleOutEarlierCluster(config);
    const identity = await openIdentity(identityConfig);
    await dropClaim(disk, directory);
    answerAsMember(config, identity);
    return identity;
  }
  const nonce = await openClaim(identityConfig);
  const introduction = { ...who, nonce };
  // A node that comes back never founds a new cluster, even if it was a founder.
  const identity = founders === undefined || returnTo !== undefined
    ? await joinThrough(config, introduction, returnTo?.addresses ?? [join ?? ""])
    : await claimPlace(config, introduction, founders);
  await dropClaim(disk, directory);
  answerAsMember(config, identity);
  config.logger.log("info", "node_created", {
    ...identity,
    shardCount: undefined,
    partition: undefined,
    shards: layoutText(identity),
    founders: undefined,
    // It proves whose folder this is.
    nonce: undefined,
  });
  return identity;
}

/** Returns the peer addresses from the node's flags. Its own address may be among them. */
export function hintsOf(
  { founders = [], join }: Pick<FoundingConfig, "founders" | "join">,
): readonly string[] {
  const addresses = founders.map(({ address }) => address);
  return join === undefined ? addresses : [...addresses, join];
}

/** Waits until a single node may create its cluster. It joins no other, because its flags name none. */
async function ruleOutEarlierCluster(config: FoundingConfig): Promise<void> {
  const { clock, logger } = config;
  const earlier = new EarlierCluster(config, config.bootstrap);
  answerWho(config, () => ({ name: config.who.name, nodeId: 0, clusterId: "" }));
  let logged = { reason: "", atMs: 0 };
  while (!earlier.isRuledOut) {
    earlier.checkArchives();
    const { obstacle: reason } = earlier;
    const atMs = clock.monotonicMs();
    if (reason !== undefined && (reason !== logged.reason || atMs >= logged.atMs + logEveryMs)) {
      logged = { reason, atMs };
      config.onWaiting?.(reason);
      logger.log("warn", "waiting_for_cluster", { reason });
    }
    await clock.sleep(reason === undefined ? checkingPauseMs : pauseMs);
    throwIfStopping(config);
    requireEmpty(config);
  }
}

async function claimPlace(
  config: FoundingConfig,
  who: MemberIntroduction,
  founders: readonly Founder[],
): Promise<NodeIdentity> {
  const sorted = [...founders].sort((left, right) => left.name < right.name ? -1 : 1);
  const list = sorted.map(({ name, address }) => `${name}=${address}`).join(",");
  const claim: Claim = {
    who,
    founders: list,
    layout: layoutText(layoutFrom(config.layout)),
    protocol: config.channel.ownProtocol,
    protocolMax: protocolVersionMax,
    settings: config.ownSettings?.(),
  };
  const earlier = new EarlierCluster(config, config.bootstrap);
  const coordinator = sorted[0].name === who.name
    ? new Coordinator(config, { names: sorted.map(({ name }) => name), list, earlier })
    : undefined;
  answerWho(config, () => ({ name: who.name, nodeId: 0, clusterId: "" }));
  if (coordinator !== undefined) {
    config.channel.onAsk("claim", (body) => coordinator.answer(unpackBody<Claim>(body)));
    config.channel.onAsk("withdraw", (body) => {
      coordinator.withdraw(unpackBody<Claim>(body));
      return Promise.resolve(packBody({ missing: [] }));
    });
  }
  const patience = new JoinPatience(config);
  let loggedObstacle: string | undefined;
  for (let nextLogMs = 0;;) {
    throwIfStopping(config);
    requireEmpty(config, who.nonce);
    earlier.checkArchives();
    const kind = earlier.isRuledOut ? "claim" : "withdraw";
    const answered = coordinator === undefined
      ? await askClaim(config, sorted[0].address, { kind, claim })
      : await coordinator.take(claim);
    if (answered?.grant !== undefined) return await keep(config, answered.grant, who);
    const others = sorted.filter(({ name }) => name !== who.name);
    const callers = earlier.addresses.filter((address) =>
      !sorted.some((one) => one.address === address)
    )
      .map((address) => ({ name: address, address }));
    const { member, silent } = await findMember(config, [...others, ...callers]);
    const holder = others.find(({ address }) => address === member)?.name;
    // A join can take seconds to fail.
    if (earlier.obstacle !== undefined && holder === undefined) {
      config.onWaiting?.(earlier.obstacle);
    }
    const grant = member === undefined ? undefined : await askMember(config, claim, member);
    if (grant instanceof Error) patience.failed(member ?? "", grant);
    // A coordinator that already creates the cluster stays: its next claim is granted.
    else if (grant !== undefined && coordinator?.giveUp() !== false) {
      return await keep(config, grant, who);
    }
    if (config.clock.monotonicMs() >= nextLogMs || earlier.obstacle !== loggedObstacle) {
      loggedObstacle = earlier.obstacle;
      nextLogMs = config.clock.monotonicMs() + logEveryMs;
      const reason = grant instanceof Error && holder !== undefined
        ? `${holder} already holds a cluster, but the join through it has not ` +
          `succeeded: ${grant.message}. ${quorumAdvice}`
        : earlier.obstacle;
      if (reason !== undefined) {
        config.onWaiting?.(reason);
        config.logger.log("warn", "waiting_for_cluster", { reason });
      } else if (kind === "withdraw" && silent.size === 0) {
        config.onWaiting?.("checking that no earlier cluster exists");
        config.logger.log("info", "waiting_for_founders", {
          missing: `${who.name} (it is checking that no earlier cluster exists)`,
        });
      } else {
        const names = kind === "claim" ? answered?.missing ?? [sorted[0].name] : [...silent.keys()];
        const missing = names.map((name) =>
          `${name} (${
            silent.get(name) ?? "it is reachable, but has not registered for bootstrap yet"
          })`
        ).join(", ");
        config.onWaiting?.(`waiting for the initial members: ${missing}`);
        config.logger.log("info", "waiting_for_founders", { missing });
      }
    }
    await config.clock.sleep(pauseMs);
  }
}

/**
 * Sends the claim to the coordinator, or withdraws it.
 *
 * @returns `undefined` if it does not answer or refuses.
 */
async function askClaim(
  { channel, clock, logger }: FoundingConfig,
  address: string,
  { kind, claim }: { readonly kind: "claim" | "withdraw"; readonly claim: Claim },
): Promise<ClaimAnswer | undefined> {
  try {
    const deadlineMs = clock.monotonicMs() + askMsMax;
    return unpackBody(await channel.ask(address, kind, packBody(claim), { deadlineMs }));
  } catch (error) {
    if (error instanceof PeerCallError && error.code === "other_founders") {
      throw new ConsensusError("refused", error.message);
    }
    if (!isCallFailure(error)) throw error;
    logger.log("debug", "claim_not_answered", { address, reason: error.message });
    return undefined;
  }
}

/**
 * Asks a founder that is a member already. It grants a place to the nonces that it knows. Any other node
 * has lost its data, and joins.
 */
async function askMember(
  config: FoundingConfig,
  claim: Claim,
  address: string,
): Promise<MembershipGrant | Error> {
  const answered = await askClaim(config, address, { kind: "claim", claim });
  return answered?.grant ?? await askJoin(config, address, claim.who);
}

/**
 * Looks for a founder that is a member already, of a cluster that knows of this node.
 *
 * @returns Its address, and by name the reasons why others are of no use.
 */
async function findMember(
  { channel, clock, who }: FoundingConfig,
  others: readonly Founder[],
): Promise<{ member?: string; silent: ReadonlyMap<string, string> }> {
  const silent = new Map<string, string>();
  for (const { name, address } of others) {
    try {
      const deadlineMs = clock.monotonicMs() + askMsMax;
      const body = await channel.ask(address, "who", packBody({}), { deadlineMs });
      const { nodeId, names } = unpackBody<WhoAnswer>(body);
      if (nodeId === 0) continue;
      if (names?.includes(who.name) !== false) return { member: address, silent };
      const found = `${address} is in a cluster that has no member ${who.name}`;
      silent.set(name, `${found}; to join it, use --join in place of --cluster`);
    } catch (error) {
      if (!isCallFailure(error)) throw error;
      silent.set(name, error.message);
    }
  }
  return { silent };
}

async function joinThrough(
  config: FoundingConfig,
  who: MemberIntroduction,
  addresses: readonly string[],
): Promise<NodeIdentity> {
  answerWho(config, () => ({ name: who.name, nodeId: 0, clusterId: "" }));
  const patience = new JoinPatience(config);
  for (let place = 0;; place++) {
    throwIfStopping(config);
    requireEmpty(config, who.nonce);
    const address = addresses[place % addresses.length];
    const joined = await askJoin(config, address, who);
    if (!(joined instanceof Error)) return await keep(config, joined, who);
    patience.failed(address, joined);
    // A member that is reached and does not refuse may be the survivor of a lost quorum.
    const isStalled = "code" in joined && !/^(unreachable|refused|invalid)$/.test(`${joined.code}`);
    const advice = isStalled ? `. ${quorumAdvice}` : "";
    config.onWaiting?.(`the join through ${address} has not succeeded: ${joined.message}${advice}`);
    await config.clock.sleep(pauseMs);
  }
}

/** Asks a member once to let this node join. @returns The error if it does not. */
async function askJoin(
  { channel, clock, disk, directory, returnTo, ownSettings }: FoundingConfig,
  address: string,
  who: MemberIntroduction,
): Promise<MembershipGrant | Error> {
  try {
    const deadlineMs = clock.monotonicMs() + askMsMax;
    const found = returnTo && await channel.ask(address, "who", packBody({}), { deadlineMs });
    if (found && unpackBody<WhoAnswer>(found).clusterId !== returnTo.clusterId) {
      return new Error("it is not in this node's cluster; only an empty directory joins another");
    }
    const join = async (fingerprintKey?: string): Promise<MembershipGrant | KeyChallenge> => {
      const question: JoinQuestion = {
        ...who,
        protocolVersion: protocolVersionMax,
        ...disk.exists(threadsDirectory(directory)) && { hasThreads: true },
        ...who.machine === undefined && { settings: ownSettings?.(fingerprintKey), fingerprintKey },
      };
      return unpackBody(await channel.ask(address, "join", packBody(question), { deadlineMs }));
    };
    const first = await join();
    const answer = "fingerprintKey" in first ? await join(first.fingerprintKey) : first;
    return "fingerprintKey" in answer ? new Error("the cluster is being created") : answer;
  } catch (error) {
    if (!isCallFailure(error)) throw error;
    return error;
  }
}

async function keep(
  { disk, directory }: FoundingConfig,
  grant: MembershipGrant,
  who: MemberIntroduction,
): Promise<NodeIdentity> {
  const identity = identityOf(grant, who);
  requireEmpty({ disk, directory }, who.nonce);
  await writeIdentity(disk, directory, identity);
  return identity;
}

/** Collects the claims, and creates the cluster once they are complete. */
class Coordinator {
  readonly #config: FoundingConfig;
  readonly #names: readonly string[];
  readonly #list: string;
  readonly #earlier: EarlierCluster;
  readonly #claims = new Map<string, Pick<Claim, "who" | "settings"> & { protocol: number }>();
  #making: Promise<NodeIdentity> | undefined;
  #hasGivenUp = false;

  constructor(
    config: FoundingConfig,
    { names, list, earlier }: { names: readonly string[]; list: string; earlier: EarlierCluster },
  ) {
    this.#config = config;
    this.#names = names;
    this.#list = list;
    this.#earlier = earlier;
  }

  /** Stops collecting. @returns `false` if it already creates the cluster. */
  giveUp(): boolean {
    if (this.#making !== undefined) return false;
    this.#hasGivenUp = true;
    return true;
  }

  /** Forgets a founder's claim, unless the cluster is already being created. */
  withdraw({ who }: { readonly who: Pick<MemberIntroduction, "name"> }): void {
    if (this.#making === undefined) this.#claims.delete(who.name);
  }

  async answer(claim: Claim): Promise<Uint8Array> {
    return packBody(await this.take(claim));
  }

  /** Takes a claim. The last missing one creates the cluster. */
  async take(claim: Claim): Promise<ClaimAnswer> {
    const who = checkIntroduction(claim.who);
    if (claim.founders !== this.#list) {
      throw new PeerCallError(
        "other_founders",
        `Cannot bootstrap the cluster: the initial members are ${this.#list} here, but ${claim.founders} there`,
      );
    }
    const layout = layoutFrom(this.#config.layout);
    const { layout: claimed, protocol = protocolVersionMin } = claim;
    if (claimed !== layoutText(layout)) {
      throw new PeerCallError(
        "other_founders",
        `Cannot bootstrap the cluster: ${this.#config.who.name} is configured for ` +
          `${layoutText(layout)}, ${who.name} for ${claimed}`,
      );
    }
    if (this.#hasGivenUp) {
      throw new PeerCallError(
        "lost_data",
        `${this.#config.who.name} is no longer the bootstrap coordinator`,
      );
    }
    if (this.#making === undefined) {
      this.#claims.set(who.name, { who, protocol, settings: claim.settings });
      this.#compareSettings(who.name);
    }
    if (!this.#earlier.isRuledOut) this.withdraw(this.#config);
    const missing = this.#names.filter((name) => !this.#claims.has(name));
    if (missing.length > 0) return { missing };
    if (![...this.#claims.values()].some((one) => one.who.role === "data")) {
      throw new PeerCallError(
        "other_founders",
        `Cannot bootstrap the cluster: none of ${this.#names.join(", ")} is a voting data node`,
      );
    }
    this.#making ??= this.#make();
    const identity = await this.#making;
    return { missing, grant: grantOf(identity, claim) };
  }

  /**
   * Drops the claims whose settings do not fit those of the others. Their founders learn why when they claim again.
   *
   * @throws {PeerCallError} `other_founders` if that of the caller is among them.
   */
  #compareSettings(caller: string): void {
    const founders = [...this.#claims.values()].flatMap((
      { who: { name, role }, settings },
    ): NodeSettings[] => settings === undefined ? [] : [{ name, role, settings }]);
    const reasons = new Map(
      founders.map((
        one,
      ) => [
        one.name,
        this.#config.bootstrap?.whyRefused?.(one, founders.filter((other) => other !== one)),
      ]),
    );
    for (const [name, reason] of reasons) if (reason !== undefined) this.#claims.delete(name);
    const reason = reasons.get(caller);
    if (reason === undefined) return;
    throw new PeerCallError("other_founders", `Cannot bootstrap the cluster: ${reason}`);
  }

  async #make(): Promise<NodeIdentity> {
    const { disk, directory, random, who } = this.#config;
    const founders = this.#names.map((name, index): Member => {
      const claimed = this.#claims.get(name);
      if (claimed === undefined) throw new TypeError(`${name} has claimed`);
      return { ...claimed.who, nodeId: index + 1, isExpected: false, isDraining: false };
    });
    const own = founders.find(({ name }) => name === who.name) ?? founders[0];
    const identity: NodeIdentity = {
      clusterId: random.bytes(clusterIdSizeBytes).toHex(),
      nodeName: own.name,
      nodeId: own.nodeId,
      nonce: own.nonce,
      role: own.role,
      founders,
      isFounder: true,
      lastSegment: 0,
      ...layoutFrom(this.#config.layout),
      ...protocolField(Math.min(...this.#claims.values().map(({ protocol }) => protocol))),
    };
    requireEmpty(this.#config, own.nonce);
    // No node may hear of the cluster before it is durable: after a crash this node could make another.
    await writeIdentity(disk, directory, identity);
    return identity;
  }
}

/** Answers the asks `who` and `claim` as a member. `joins.ts` answers `join`, and `control.ts` `claim` by the newest table. */
function answerAsMember(config: FoundingConfig, identity: NodeIdentity): void {
  const { nodeName: name, nodeId, clusterId } = identity;
  const members = () => membersIn(config.disk, config.directory);
  answerWho(config, () => {
    // A restored folder has one founder. Its list names those that are to follow.
    const known = [...identity.founders, ...members(), ...config.founders ?? []];
    return { name, nodeId, clusterId, names: known.map((node) => node.name) };
  });
  serveClaims(config.channel, identity, members);
}

/**
 * Answers the ask `claim` on a member.
 *
 * @param members Returns the members table, empty before it is written.
 */
export function serveClaims(
  channel: PeerChannel,
  identity: NodeIdentity,
  members: () => readonly Member[],
): void {
  channel.onAsk("claim", async (body) => {
    const claim = unpackBody<Claim>(body);
    return await Promise.resolve(packBody(answerClaim(identity, claim, members())));
  });
}

/** Answers a claim. A place in the members table counts once. @throws {PeerCallError} `lost_data`. */
function answerClaim(
  identity: NodeIdentity,
  claim: Claim,
  members: readonly Member[],
): ClaimAnswer {
  const who = checkIntroduction(claim.who);
  const grant = grantOf(identity, claim);
  const member = members.find(({ nodeId }) => nodeId === grant.nodeId);
  if (members.length > 0 && (member === undefined || !isPlaceOf(member, who))) throw lostData(who);
  return { missing: [], grant };
}

function lostData({ name }: MemberIntroduction): PeerCallError {
  return new PeerCallError(
    "lost_data",
    `${name} has a different data directory now: it must use --join`,
  );
}

/**
 * Grants a founder its place.
 *
 * @throws {PeerCallError} `lost_data` if its nonce is another; `other_founders` if it has restarted with an older release.
 */
function grantOf(identity: NodeIdentity, claim: Claim): MembershipGrant {
  const { who, protocolMax = protocolVersionMin } = claim;
  const { clusterId, founders, protocol: finalizedProtocol } = identity;
  const tooOld = whyTooOld({ name: who.name, protocolMax }, finalizedProtocol);
  if (tooOld !== undefined) throw new PeerCallError("other_founders", tooOld);
  const founder = identity.founders.find(({ name, nonce }) =>
    name === who.name && nonce === who.nonce
  );
  if (founder === undefined || !identity.isFounder) {
    throw lostData(who);
  }
  const { nodeId, role } = founder;
  const layout = layoutFrom(identity);
  return { clusterId, nodeId, role, founders, isFounder: true, finalizedProtocol, ...layout };
}

function answerWho({ channel }: FoundingConfig, answer: () => WhoAnswer): void {
  channel.onAsk("who", () => Promise.resolve(packBody(answer())));
}

function throwIfStopping({ closing }: FoundingConfig): void {
  if (closing?.aborted === true) {
    throw new ConsensusError("stopped", "Cannot continue: the node is stopping");
  }
}

/**
 * Fails if a volume was mounted over the directory during the wait. This process does not hold its lock.
 *
 * @param nonce That of an identity which this process may have stored.
 */
function requireEmpty(
  { disk, directory }: Pick<FoundingConfig, "disk" | "directory">,
  nonce?: string,
): void {
  const found = readIdentity(disk, directory);
  if (found === undefined || found.nonce === nonce) return;
  const message =
    `Cannot open ${directory}: its data appeared after the start; start the node again`;
  throw new ConsensusError("refused", message);
}

const refusedMsMax = 10_000;

/** Gives up joining after ten seconds of refusals. */
export class JoinPatience {
  readonly #clock: Clock;
  readonly #logger: Logger;
  #refusedSinceMs = Infinity;
  #nextLogMs = -Infinity;

  constructor({ clock, logger }: { readonly clock: Clock; readonly logger: Logger }) {
    this.#clock = clock;
    this.#logger = logger;
  }

  /** Takes the error of an attempt. @throws {ConsensusError} `refused` after ten seconds of refusals. */
  failed(address: string, error: Error): void {
    const nowMs = this.#clock.monotonicMs();
    const isAnswer = isCallFailure(error);
    const isRefused = isAnswer && (error.code === "refused" || error.code === "invalid");
    this.#refusedSinceMs = isRefused ? Math.min(this.#refusedSinceMs, nowMs) : Infinity;
    const reason = error.message;
    if (nowMs - this.#refusedSinceMs >= refusedMsMax) {
      throw new ConsensusError("refused", `Cannot join through ${address}: ${reason}`);
    }
    if (nowMs < this.#nextLogMs) return;
    this.#nextLogMs = nowMs + logEveryMs;
    const event = isRefused ? "join_refused" : "join_not_answered";
    this.#logger.log("warn", event, { address, reason });
  }
}
