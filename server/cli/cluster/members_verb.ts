/**
 * `ankylo members`, `ankylo events` and the verbs that change the members and their leaders.
 *
 * @module
 */
import { type Command, Option } from "commander";
import { CliError, usageError } from "../support/cli_error.ts";
import type { CliIo } from "../cli_io.ts";
import { untilEmptied } from "./move_verb.ts";
import { removeMember, requireCopying } from "./removal_follower.ts";
import { printJson, printTable, visible } from "../support/output.ts";
import type { ServerCalls } from "../support/server_calls.ts";
import { eventsOf, shardsOf } from "./split_verb.ts";
import {
  clientOf,
  type ServerVerbOptions,
  wholeNumber,
  withServer,
} from "../support/verb_options.ts";
import type { ClusterEvent, ClusterStatus, MemberRow } from "../support/responses.ts";
import type { ClusterVerb } from "../support/api_paths.ts";
import { electionWaitMs } from "../../node/defaults.ts";
import { ignore } from "../../../storage/env/mod.ts";
import { excludes } from "../support/argument_checks.ts";

interface EventsOptions extends ServerVerbOptions {
  readonly limit: number;
  readonly follow?: boolean;
}

/** An order to the cluster. */
interface Order {
  /** The member that is to give up its shards. */
  readonly emptied?: string;
  readonly verb: ClusterVerb;
  readonly body: object;
  /** Given if the order changes leaders: tells if a member may lead after it. */
  mayLead?(member: MemberRow, answer: OrderAnswer): boolean;
}

interface OrderAnswer {
  readonly nodeId?: number | null;
  readonly changing?: boolean;
  readonly warnings?: readonly string[];
  readonly moves?: readonly unknown[];
}

interface PreviewOptions extends ServerVerbOptions {
  readonly dryRun?: boolean;
}

const dryRunHelp = "only show the failure points that would arise, during or after the change";
const leaderMsMin = 3_000;
const leaderLookMs = 100;
const followMs = 500;
const followedCountMax = 1_000;

export function defineMembers(members: Command, io: CliIo): void {
  withServer(members, ["members", "members --output json"]);
  members.action((options: ServerVerbOptions) => runMembers(io, options));
}

export function defineEvents(events: Command, io: CliIo): void {
  events
    .option("--limit <n>", "number of recent events to show", wholeNumber(1, 1_000), 50)
    .option("-f, --follow", "print new events as they occur");
  withServer(events, ["events", "events --follow"]);
  events.action((options: EventsOptions) => runEvents(io, options));
}

async function runMembers(io: CliIo, options: ServerVerbOptions): Promise<void> {
  const cluster = await clientOf(io, options).json<ClusterStatus>("/v1/cluster");
  if (options.output === "json") return await printJson(io, cluster);
  const { members, metaLeader, shardLeaders, removed, replicas } = cluster;
  const isPlaced = typeof replicas === "number";
  const isFurther = ({ name }: MemberRow) => !members.some((member) => member.name === name);
  await printTable(
    io,
    [
      "name",
      "id",
      "role",
      "state",
      ...isPlaced ? ["shards"] : [],
      "leads",
      "alive",
      "lag",
      "zone",
      "version",
      "protocol",
      "peers",
      "API",
    ],
    members.flatMap(threadsOf).map((member) => [
      isFurther(member) ? `└ ${member.name}` : member.name,
      String(member.nodeId),
      isFurther(member) ? "thread" : member.role,
      [member.state, member.reserve && "reserve", member.draining && "draining"].filter(Boolean)
        .join(", "),
      ...isPlaced ? [heldShards(member)] : [],
      [ledShards([member], shardLeaders), member.name === metaLeader ? "meta" : ""]
        .filter((text) => text !== "").join(", "),
      member.alive ? "yes" : "no",
      member.lagEntries === null ? "" : String(member.lagEntries),
      member.zone,
      member.version ?? "",
      String(member.protocol ?? ""),
      member.peerAddress,
      isFurther(member) ? "" : member.url,
    ]),
  );
  // The table is outdated: the cluster goes on without this node.
  if (typeof removed === "string") await io.write(`${removed}: connect to another node\n`);
}

/** Returns the data threads of a member; itself if it has one. */
export function threadsOf(member: MemberRow): readonly MemberRow[] {
  return member.threads ?? [member];
}

/** Returns the number of shards that a member holds, such as `3` or `1, 2 coming`. */
export function heldShards(
  { shardCount, comingCount }: Pick<MemberRow, "shardCount" | "comingCount">,
): string {
  return `${shardCount}${comingCount > 0 ? `, ${comingCount} incoming` : ""}`;
}

/** Returns `data` for the only shard, and `2 of 4 shards` for some of several. */
export function ledShards(
  threads: readonly MemberRow[],
  leaders: readonly (string | null)[],
): string {
  const count = leaders.filter((leader) => threads.some(({ name }) => name === leader)).length;
  if (count === 0) return "";
  return leaders.length === 1 ? "data" : `${count} of ${leaders.length} shards`;
}

async function runEvents(io: CliIo, options: EventsOptions): Promise<void> {
  const client = clientOf(io, options);
  const events = await eventsOf(client, `limit=${options.limit}`);
  if (options.follow !== true) {
    if (options.output === "json") return await printJson(io, { events });
    return await printTable(
      io,
      ["time", "event", "node", "group", "term", "reason"],
      events.map(rowOf),
    );
  }
  let last = 0;
  const print = async (some: readonly ClusterEvent[]) => {
    for (const event of some) {
      last = event.sequence;
      if (options.output === "json") await printJson(io, event);
      else await io.write(`${rowOf(event).filter((text) => text !== "").join("  ")}\n`);
    }
  };
  await print(events);
  for (;;) {
    await new Promise((resolve) => setTimeout(resolve, followMs));
    await print(await eventsOf(client, `limit=${followedCountMax}&after=${last}`));
  }
}

function rowOf({ time, kind, node, groupName, term, reason }: ClusterEvent): string[] {
  return [time, kind, node, groupName, term === 0 ? "" : String(term), reason];
}

interface AddOptions extends ServerVerbOptions {
  readonly role: string;
  readonly zone?: string;
}

export function defineAdd(add: Command, io: CliIo): void {
  add
    .argument("<name=host:port>", "name and peer address of the node")
    .addOption(
      new Option("--role <role>", "role of the node").choices([
        "data",
        "learner",
        "witness",
        "router",
      ]).default("data"),
    )
    .option(
      "--zone <label>",
      "failure domain, such as a rack or availability zone; replicas are spread across zones",
    );
  withServer(add, [
    "add node4=10.0.0.4:4513",
    "add far=10.1.0.1:4513 --role learner",
  ]);
  add.action((place: string, options: AddOptions) => {
    const [name, peerAddress] = place.split(/=(.*)/s);
    if (peerAddress === undefined) {
      throw usageError(`Invalid member ${place}: expected NAME=HOST:PORT`);
    }
    const { role, zone } = options;
    return run(io, options, { verb: "add", body: { name, peerAddress, role, zone } });
  });
}

export function defineRemove(remove: Command, io: CliIo): void {
  remove
    .argument("<member>", "name of the member")
    .option(
      "--force",
      "remove it at once: without copying its replicas first, and even if the remaining live members have no quorum",
    )
    .option("--dry-run", dryRunHelp);
  withServer(remove, ["remove node3", "remove node3 --dry-run"]);
  remove.action((name: string, options: PreviewOptions & { force?: boolean }) =>
    run(io, options, {
      verb: "remove",
      body: { name, force: options.force === true },
      mayLead: (member) => member.name !== name,
    })
  );
}

export function definePromote(promote: Command, io: CliIo): void {
  promote
    .argument("<member>", "name of the member");
  withServer(promote, ["promote-learner node4"]);
  promote.action((name: string, options: ServerVerbOptions) =>
    run(io, options, { verb: "promote", body: { name } })
  );
}

export function defineTransfer(transfer: Command, io: CliIo): void {
  transfer
    .option("--to <member>", "new leader (default: the most up-to-date member)");
  withServer(transfer, ["transfer", "transfer --to node2"]);
  transfer.action((options: ServerVerbOptions & { to?: string }) =>
    run(io, options, {
      verb: "transfer",
      body: { to: options.to },
      mayLead: ({ nodeId }, answer) => nodeId === answer.nodeId,
    })
  );
}

export function defineFailover(failover: Command, io: CliIo): void {
  failover
    .requiredOption("--to <member>", "new leader");
  withServer(failover, ["force-election --to node2"]);
  failover.action((options: ServerVerbOptions & { to: string }) =>
    run(io, options, {
      verb: "failover",
      body: { to: options.to },
      mayLead: ({ name }) => name === options.to,
    })
  );
}

export function defineDrain(drain: Command, io: CliIo): void {
  drain
    .argument("<member>", "name of the member")
    .option("--shards", "also move its shard replicas to other nodes")
    .option(
      "--undo",
      "allow the member to lead and receive shards again; cancels an unfinished removal",
    )
    .addOption(new Option("--dry-run", dryRunHelp).conflicts("undo"));
  excludes(drain, "--undo", ["--shards"]);
  withServer(drain, ["drain node1", "drain node1 --shards", "drain node1 --undo"]);
  drain.action((name: string, options: PreviewOptions & { shards?: boolean; undo?: boolean }) =>
    run(io, options, {
      verb: options.undo === true ? "undrain" : "drain",
      body: { name, ...options.shards && { shards: true } },
      mayLead: (member) => options.undo === true || member.name !== name,
      emptied: options.shards ? name : undefined,
    })
  );
}

async function run(io: CliIo, options: PreviewOptions, order: Order): Promise<void> {
  const client = clientOf(io, options);
  const warned = new Set<string>();
  const warn = ({ warnings = [] }: OrderAnswer = {}) => {
    for (const warning of warnings.filter((text) => !warned.has(text))) {
      warned.add(warning);
      io.writeError(`warning: ${visible(warning)}\n`);
    }
  };
  let cluster: ClusterStatus | undefined;
  const { name = "", force } = order.body as { name?: string; force?: boolean };
  if (order.verb === "remove" || order.verb === "drain") {
    const predicted = await preview(client, order).catch((error) => {
      // The command itself reports a refusal, and does not depend on the prediction.
      if (options.dryRun === true || !(error instanceof CliError)) throw error;
      return undefined;
    });
    if (order.verb === "remove" && force !== true && typeof predicted?.nodeId === "number") {
      cluster = await client.json<ClusterStatus>("/v1/cluster").catch(ignore(CliError));
      if (predicted.moves === undefined) requireCopying(cluster, name);
    }
    warn(predicted);
    if (options.dryRun === true) {
      if (options.output === "json") return await printJson(io, predicted ?? {});
      const effect = warned.size === 0 ? ", with no new single point of failure" : "";
      const count = predicted?.moves?.length ?? 0;
      const copies = count === 0
        ? ""
        : `would copy ${count} ${
          count === 1 ? "shard" : "shards"
        }; free disk space is checked as each copy starts\n`;
      return await io.write(`${copies}would ${order.verb} it${effect}\n`);
    }
  }
  const answer: OrderAnswer = cluster !== undefined
    ? await removeMember(io, client, { name, cluster })
    : await client.json(`/v1/admin/cluster/${order.verb}`, {
      method: "POST",
      json: order.body,
    }).catch(async (error) => {
      if (order.verb !== "transfer" || error.cause?.reason !== "already_there") throw error;
      // The requested state holds, so repeating a transfer succeeds.
      const { to } = order.body as { to?: string };
      const machines = (await client.json<ClusterStatus>("/v1/cluster")).members;
      const leader = [...machines, ...machines.flatMap(threadsOf)].find(({ name }) => name === to);
      if (leader === undefined) throw error;
      return { done: true, nodeId: leader.nodeId };
    });
  warn(answer);
  if (order.emptied !== undefined) await untilEmptied(io, client, order.emptied);
  if (options.output === "json") return await printJson(io, answer);
  const leader = await leaderAfter(client, order, answer);
  const advice = answer.changing === true
    ? "; keep the node running until `ankylo members` shows the change"
    : "";
  await io.write(`done${leader}${advice}\n`);
}

/** Asks for the outcome of a drain or a removal. */
function preview(client: ServerCalls, { verb, body }: Order): Promise<OrderAnswer> {
  const request = { method: "POST", json: { operation: verb, ...body } } as const;
  return client.json("/v1/admin/cluster/preview", request);
}

/** Returns the part of the output that names the leaders. Waits while a leadership is on its way. */
async function leaderAfter(
  client: ServerCalls,
  { mayLead, verb }: Order,
  answer: OrderAnswer,
): Promise<string> {
  if (mayLead === undefined) return "";
  const isTarget = verb === "transfer" || verb === "failover";
  let names: string[] = [];
  for (let waitedMs = 0, waitMs = leaderMsMin; waitedMs < waitMs; waitedMs += leaderLookMs) {
    const cluster = await client.json<ClusterStatus>("/v1/cluster").catch(() => undefined);
    // The order was carried out, so no failure to look counts. A removed node knows no leader.
    if (cluster === undefined || typeof cluster.removed === "string") return "";
    waitMs = electionWaitMs(cluster, leaderMsMin);
    const machines = cluster.members;
    const members = machines.flatMap(threadsOf);
    // An order may name a thread, or its machine.
    const isAllowed = (member: MemberRow) => {
      const machine = machines.find((one) => threadsOf(one).includes(member)) ?? member;
      const verdicts = [member, machine].map((one) => mayLead(one, answer));
      return isTarget ? verdicts.includes(true) : !verdicts.includes(false);
    };
    const shardLeaders = cluster.shardLeaders;
    // A router knows only the leader of the meta group.
    const known = shardLeaders.length > 0 ? shardLeaders : [cluster.metaLeader];
    const leaders = members.filter(({ name }) => known.includes(name));
    names = leaders.map(({ name }) => name);
    const isWanted = (name: string | null) =>
      members.some((member) => member.name === name && isAllowed(member));
    // A placed shard is only led by one of its nodes.
    const isOver = typeof cluster.replicas === "number"
      ? (await shardsOf(client).catch(() => [])).every(({ leader, replicas }) =>
        isWanted(leader) || !replicas.some(({ node }) => isWanted(node))
      )
      : !known.includes(null) && leaders.every(isAllowed);
    if (isOver) return `; ${leadText(names)}`;
    await new Promise((resolve) => setTimeout(resolve, leaderLookMs));
  }
  return names.length === 0 ? "" : `; ${leadText(names, "still ")}`;
}

function leadText(names: readonly string[], still = ""): string {
  return `${names.join(", ")} ${still}${names.length === 1 ? "leads" : "lead"}`;
}
