/**
 * `/v1/cluster`, `/v1/events` and `/v1/admin/cluster/{verb}`: the members of the cluster, its
 * events, and changes by an operator.
 *
 * @module
 */
import {
  type AdminCommand,
  type ClusterAdmin,
  type ClusterEvent,
  type ClusterView,
  detailsOf,
  groupTitle,
  layoutCauses,
  leaderLayouts,
  memberNamePattern,
  memberRoles,
  type MemberView,
  type PreviewedCommand,
  type RecoveryView,
  shardsText,
  sumOf,
} from "../../../node/mod.ts";
import { formatHostPort, parseHostPort } from "../../../config/values.ts";
import { RequestError } from "../../../formats/errors.ts";
import { route, tagged, writeProblems } from "../../../requests/exchange/route.ts";
import { eventKinds } from "../../../telemetry/event_kinds.ts";
import { traits } from "../../../requests/exchange/route_traits.ts";
import {
  boolean,
  type Field,
  type Fields,
  integer,
  integerText,
  readFields,
  required,
  schemaOf,
  textField,
  type ValuesOf,
  word,
} from "../../../formats/fields.ts";
import { described, listSchema, objectSchema, wordSchema } from "../../../formats/schemas.ts";
import {
  fetchMemberVersions,
  type MemberVersion,
  memberVersionProperties,
} from "./member_versions.ts";
import { settingBounds } from "../../../config/settings.ts";
import {
  prepareChange,
  settingsCommand,
  settingsFields,
  settingsResultProperties,
} from "./cluster_settings.ts";
import { shownReason } from "./event_reasons.ts";
import {
  settingChanges,
  settingChangeSchema,
  settingValues,
  settingValueSchema,
} from "./setting_values.ts";

const pathPrefix = "/v1/admin/cluster/";
const eventCountDefault = 100;

const shortName = (given: string) => memberNamePattern.test(given) ? given : undefined;
const memberName = textField("the name of a member", shortName);
const memberNames: Field<readonly string[]> = {
  rule: "a list of names of members",
  schema: listSchema(memberName.schema),
  parse: (given) =>
    Array.isArray(given) && given.every((name) => typeof name === "string" && shortName(name))
      ? given
      : undefined,
};
const peerAddress = textField("HOST:PORT, with a port from 1 to 65535", (given) => {
  const address = parseHostPort(given);
  return address === undefined || address.port === 0 ? undefined : formatHostPort(address);
});
const role = word(...memberRoles);

/** Order of an operator: the fields of its body, and the command that they make. */
interface Order {
  readonly fields: Fields;
  commandOf(values: ValuesOf<Fields>): AdminCommand;
}

function order<Shape extends Fields>(
  fields: Shape,
  commandOf: (values: ValuesOf<Shape>) => AdminCommand,
): Order {
  return { fields, commandOf };
}

const shardId = required(integer(1, Number.MAX_SAFE_INTEGER));
const leaderLayout = word(...leaderLayouts);
const named = { name: required(memberName) };

/** Orders by verb. */
const orders = {
  add: order(
    {
      ...named,
      peerAddress: required(peerAddress),
      role,
      zone: textField("a short name", shortName),
    },
    ({ role = "data", zone = "", ...rest }) => ({ kind: "add", role, zone, ...rest }),
  ),
  remove: order(
    { ...named, force: boolean },
    ({ name, force = false }) => ({ kind: "remove", name, isForced: force }),
  ),
  "give-up": order(
    { names: required(memberNames), dryRun: boolean },
    ({ names, dryRun: isDry }) => ({ kind: "give_up", names, isDry }),
  ),
  promote: order(named, ({ name }) => ({ kind: "promote", name })),
  transfer: order({ to: memberName }, ({ to }) => ({ kind: "transfer", to })),
  failover: order({ to: required(memberName) }, ({ to }) => ({ kind: "failover", to })),
  drain: order(
    { ...named, shards: boolean },
    ({ name, shards: isEmptying }) => ({ kind: "drain", name, ...isEmptying && { isEmptying } }),
  ),
  // Not a `dryRun` field: the first release ignores unknown fields, and would remove the member.
  preview: order(
    { operation: required(word("drain", "remove")), ...named, shards: boolean, force: boolean },
    ({ operation, name, shards: isEmptying, force: isForced = false }) =>
      operation === "drain"
        ? { kind: "drain", name, isEmptying }
        : { kind: "remove", name, isForced },
  ),
  undrain: order(named, ({ name }) => ({ kind: "undrain", name })),
  split: order(
    { shard: shardId, at: integer(0, 2 ** 32), dryRun: boolean },
    ({ shard, at, dryRun: isDry }) => ({ kind: "split", shard, at, isDry }),
  ),
  merge: order(
    { shard: shardId, with: shardId, dryRun: boolean },
    ({ shard, with: other, dryRun: isDry }) => ({ kind: "merge", shards: [shard, other], isDry }),
  ),
  move: order(
    { shard: shardId, from: required(memberName), to: required(memberName), dryRun: boolean },
    ({ dryRun: isDry, ...rest }) => ({ kind: "move", ...rest, isDry }),
  ),
  rebalance: order(
    { replicas: integer(...settingBounds("replicas")), dryRun: boolean },
    ({ replicas: replicaCount, dryRun: isDry }) => ({ kind: "rebalance", replicaCount, isDry }),
  ),
  cancel: order({ only: word("split", "moves") }, (given) => ({ kind: "cancel", ...given })),
  settings: order(settingsFields, settingsCommand),
} satisfies Readonly<Record<string, Order>>;

/** The last segment of `/v1/admin/cluster/{verb}`. */
export type ClusterVerb = keyof typeof orders;

const memberProperties = {
  name: "string",
  nodeId: "integer",
  role: wordSchema(role),
  state: {
    type: "string",
    enum: ["voter", "learner", "witness", "router", "joining", "expected", "removed"],
  },
  "reserve?": described(
    "boolean",
    "True if, because of its zone, it has no vote in the meta group or in shards that are not placed",
  ),
  zone: "string",
  alive: described("boolean", "True if the responding node is connected to it"),
  draining: "boolean",
  lagEntries: described("integer|null", "Replication lag in log entries; null if unknown"),
  shardCount: described("integer", "Shard replicas on the member"),
  comingCount: described("integer", "Replicas being moved to the member"),
  peerAddress: "string",
  "etcdUrl?": "string",
  url: "string",
  ...memberVersionProperties,
} as const;
const memberSchema = objectSchema("Member", {
  ...memberProperties,
  "threads?": described(
    listSchema(objectSchema("DataThread", memberProperties)),
    "The member's data threads, if it has several; its counts are their sums",
  ),
});
export const clusterSchema = objectSchema("Cluster", {
  clusterId: "string",
  node: described("string", "Responding node"),
  nodeId: "integer",
  role: wordSchema(role),
  removed: described("string|null", "Why the responding node was removed from the cluster"),
  electionTimeoutMs: described("number", "The election timeout of this node"),
  metaLeader: described("string|null", "Leader of the meta group; null where unknown"),
  dataLeader: described(
    "string|null",
    "Leader of all shards; null if unknown or if their leaders differ",
  ),
  shardLeaders: described(
    listSchema({ type: ["string", "null"] }),
    "Leader of each shard, in order; null where unknown. Empty on a router",
  ),
  "leaders?": objectSchema("LeaderLayout", {
    layout: described(
      { type: "string", enum: ["together", "spread"] },
      "Whether one node is to lead all shards. A cluster with one shard has no layout",
    ),
    cause: { type: "string", enum: [...layoutCauses] },
    reason: described("string", "The cause, as text"),
  }),
  metaTerm: "integer",
  dataTerm: "integer",
  changing: described("boolean", "True while a membership change is in progress"),
  settings: objectSchema("ClusterSettings", {
    autoReplaceAfterMs: described("number", "0 for never"),
    splitSizeBytes: described("integer", "Shard size that now triggers a split; 0 disables it"),
    splitSizeIsDefault: described(
      "boolean",
      "True if no split size is set, so that it grows with the replicas per node",
    ),
    splitWritesPerSecond: described("integer", "Write rate that triggers a split; 0 disables it"),
    leaderLayout: wordSchema(leaderLayout),
    "values?": described(
      listSchema(settingValueSchema),
      "The effective values of the node settings that the cluster can store",
    ),
    "expectedLayout?": objectSchema("ExpectedLayout", {
      voters: described("integer", "Fewer are reported as `voters_missing`"),
      replicas: described("integer", "Fewer are reported as `replicas_missing`"),
      acceptedFailurePoints: described(listSchema({ type: "string" }), "Such as `zone a`"),
    }),
  }),
  replicas: described(
    "integer|null",
    "Replication factor; null if every data node stores every shard",
  ),
  members: listSchema(memberSchema),
});
const eventSchema = objectSchema("ClusterEvent", {
  sequence: "integer",
  time: "string",
  kind: described("string", `One of ${Object.keys(eventKinds).join(", ")}`),
  node: "string",
  group: described("integer", "1 for the meta group, 2 for the first shard, 0 for none"),
  groupName: described("string", "meta, data, or shard 2 if there are several; empty for none"),
  term: "integer",
  reason: "string",
  outcome: described(
    "string|null",
    "completed or aborted on the last event of a split or merge; otherwise null",
  ),
  "author?": described("string", "The token that changed settings; empty without tokens"),
  "changes?": described(listSchema(settingChangeSchema), "The settings that an operator changed"),
});

export const eventsSchema = objectSchema("Events", { events: listSchema(eventSchema) });

export const clusterDoneSchema = objectSchema("ClusterDone", {
  done: { const: true },
  nodeId: described("integer|null", "Id of a member that was added"),
  "changing?": described(
    "boolean",
    "True while a removed member is still in a Raft group, or a recovered shard has no leader",
  ),
  "ranges?": described(
    listSchema(objectSchema("HashRange", { start: "integer", end: "integer" })),
    "Hash ranges of the resulting shards",
  ),
  "moves?": described(
    listSchema(objectSchema("ShardMove", {
      shard: "integer",
      from: listSchema({ type: "string" }),
      to: listSchema({ type: "string" }),
    })),
    "Replica moves, with source and destination nodes",
  ),
  "recoveries?": described(
    listSchema(objectSchema("ShardRecovery", {
      shard: "integer",
      from: described("string", "Node whose replica the shard recovers from"),
      lastWrite: described("string|null", "That replica has all writes up to this time"),
    })),
    "Shards that have lost their majority",
  ),
  "reconciliation?": objectSchema("Reconciliation", {
    phase: { type: "string", enum: ["reconciling", "validating", "done"] },
    report: described(listSchema({ type: "string" }), "Repairs, and results of validations"),
  }),
  "warnings?": described(
    listSchema({ type: "string" }),
    "Failure points, losses of redundancy and other effects, during or after the change",
  ),
  ...settingsResultProperties,
});

/** Routes of the cluster. */
export const clusterRoutes = tagged("Cluster", [
  route({
    method: "GET",
    path: "/v1/cluster",
    operation: "getCluster",
    traits: traits.localRead,
    access: "token",
    summary: "Get cluster membership as seen by this node",
    isAboutNode: true,
    answer: clusterSchema,
    async handle(exchange) {
      const { deadlineMs, context } = exchange;
      const [view, versionOf] = await Promise.all([
        context.cluster.view({ deadlineMs }),
        fetchMemberVersions(context, deadlineMs),
      ]);
      const { electionTimeoutMs } = context.config;
      const cluster = clusterObject(view, versionOf);
      const settings = { ...cluster.settings, values: settingValues(context.node.settings) };
      return exchange.answerObject({ ...cluster, settings, electionTimeoutMs });
    },
  }),
  route({
    method: "GET",
    path: "/v1/events",
    operation: "getEvents",
    traits: traits.localRead,
    summary: "List cluster events, oldest first",
    parameters: {
      after: "Return the events after this sequence number instead of the latest ones",
    },
    isAboutNode: true,
    query: { limit: integerText(1, 1_000), after: integerText(0, Number.MAX_SAFE_INTEGER) },
    answer: eventsSchema,
    handle(exchange, { limit = eventCountDefault, after }) {
      const { cluster } = exchange.context;
      const events = cluster.events({ limit, after });
      return exchange.answerObject({
        events: events.map((event) => eventObject(event, cluster.shardMap.count)),
      });
    },
  }),
  route({
    method: "POST",
    path: "/v1/admin/cluster/{verb}",
    operation: "runClusterVerb",
    // A rebalance plans and records a move for every shard.
    traits: { ...traits.localAdmin, spansAllShards: true },
    summary: "Change membership, leadership, shards or cluster settings",
    parameters: { verb: `One of ${Object.keys(orders).join(", ")}` },
    body: {
      title: "ClusterOrder",
      anyOf: Object.entries(orders).map(([verb, { fields }]) => ({
        description: `For ${verb}`,
        ...schemaOf(fields),
      })),
    },
    answer: clusterDoneSchema,
    problems: [...writeProblems, "not_found", "refused", "changing"],
    async handle(exchange) {
      const verb = exchange.path.slice(pathPrefix.length);
      if (!Object.hasOwn(orders, verb)) {
        throw new RequestError("not_found", `Unknown cluster operation: ${verb}`);
      }
      const { fields, commandOf } = orders[verb as ClusterVerb];
      const { value } = await exchange.readMessage({ isOptional: true });
      const requested = commandOf(readFields(fields, value));
      const change = requested.kind === "set"
        ? await prepareChange(exchange, requested)
        : undefined;
      if (change?.whyUnfit !== undefined) {
        const detail = `Operation refused: ${change.whyUnfit}`;
        return exchange.problem("refused", detail, { reason: "memory_limit" });
      }
      const command = change?.command ?? requested;
      const { deadlineMs, context: { cluster, closing } } = exchange;
      let predicted = isPreviewed(command) ? cluster.preview(command) : undefined;
      const patience = (): boolean =>
        exchange.header("ankylo-timeout") === null && !closing.aborted &&
        !exchange.request.signal.aborted;
      const outcome = predicted !== undefined && verb === "preview"
        ? predicted
        : await cluster.run(command, { deadlineMs, patience });
      if (outcome.isDone) {
        const { nodeId = null, isChanging, ranges, moves, recoveries } = outcome;
        const { reconciliation } = outcome;
        const isPlan = (command.kind === "move" || command.kind === "rebalance") && command.isDry;
        if (isPlan && moves !== undefined) {
          const replicaCount = command.kind === "rebalance" ? command.replicaCount : undefined;
          predicted = cluster.preview({ kind: "moves", moves, replicaCount });
        }
        const warnings = [
          ...change?.warnings ?? [],
          ...predicted?.isDone ? predicted.warnings ?? [] : [],
          ...isPlan || verb === "preview" ? await doubtsOf(cluster, deadlineMs) : [],
        ];
        const more = {
          ...isChanging && { changing: true },
          ...warnings.length > 0 && { warnings },
          ...change?.report,
          ...ranges && { ranges },
          ...moves && { moves },
          ...recoveries && { recoveries: recoveries.map(recoveryObject) },
          ...reconciliation &&
            { reconciliation: { phase: reconciliation.phase, report: reconciliation.report } },
        };
        return exchange.answerObject({ done: true, nodeId, ...more });
      }
      const { code, reason } = outcome;
      const problemCode = code === "unknown_member" || code === "unknown_shard"
        ? "not_found"
        : code === "changing" || code === "copying"
        ? "changing"
        : "refused";
      const detail = code === "copying" ? reason : `Operation refused: ${reason}`;
      return exchange.problem(problemCode, detail, { reason: code });
    },
  }),
]);

/** A prediction assumes that every connected replica works. Returns a warning if that cannot be confirmed. */
async function doubtsOf(cluster: ClusterAdmin, deadlineMs: number): Promise<string[]> {
  const doubtful = (await cluster.shards({ deadlineMs }))
    .filter(({ state }) => state === "lagging" || state === "leaderless").map(({ id }) => id);
  if (doubtful.length === 0) return [];
  return [
    `the effect on ${shardsText(doubtful)} is unknown: a replica lags, or there is no leader`,
  ];
}

function isPreviewed(command: AdminCommand): command is AdminCommand & PreviewedCommand {
  return command.kind === "remove" || command.kind === "drain";
}

function clusterObject(
  view: ClusterView,
  versionOf: (member: MemberView) => MemberVersion,
) {
  const objectOf = (member: MemberView) => ({ ...memberObject(member), ...versionOf(member) });
  return {
    clusterId: view.clusterId,
    node: view.nodeName,
    nodeId: view.nodeId,
    role: view.role,
    removed: view.removal ?? null,
    metaLeader: view.metaLeader ?? null,
    dataLeader: view.dataLeader ?? null,
    shardLeaders: view.shards.map(({ leader }) => leader ?? null),
    ...view.leaderLayout && { leaders: view.leaderLayout },
    metaTerm: view.metaTerm,
    dataTerm: view.dataTerm,
    changing: view.isChanging,
    settings: {
      autoReplaceAfterMs: view.settings.autoReplaceAfterMs,
      splitSizeBytes: view.settings.splitSizeBytes ?? 0,
      splitSizeIsDefault: view.isSplitSizeDefault === true,
      splitWritesPerSecond: view.settings.splitWritesPerSecond ?? 0,
      leaderLayout: view.settings.leaderLayout ?? "auto",
      ...view.expectedLayout && {
        expectedLayout: {
          voters: view.expectedLayout.voterCount,
          replicas: view.expectedLayout.replicaCount,
          acceptedFailurePoints: view.expectedLayout.acceptedPoints.map(({ kind, name }) =>
            `${kind} ${name}`
          ),
        },
      },
    },
    replicas: view.replicaCount ?? null,
    members: view.members.filter(({ machine }) => machine === undefined).map((first) => {
      const further = view.members.filter(({ machine }) => machine === first.name);
      if (further.length === 0) return objectOf(first);
      const byName = new Intl.Collator("en", { numeric: true });
      const threads = [first, ...further].map(objectOf)
        .sort((left, right) => byName.compare(left.name, right.name));
      const { shardCount, comingCount } = sumOf(threads);
      return { ...threads[0], shardCount, comingCount, threads };
    }),
  };
}

function memberObject(member: MemberView) {
  return {
    name: member.name,
    nodeId: member.nodeId,
    role: member.role,
    state: member.state,
    ...member.isReserve && { reserve: true },
    zone: member.zone,
    alive: member.isAlive,
    draining: member.isDraining,
    lagEntries: member.lagEntries ?? null,
    shardCount: member.shardCount,
    comingCount: member.comingCount,
    peerAddress: member.peerAddress,
    url: member.apiUrl,
    ...member.etcdUrl && { etcdUrl: member.etcdUrl },
  };
}

function recoveryObject({ shard, from, lastVersion }: RecoveryView) {
  const lastWrite = lastVersion === 0 ? null : new Date(lastVersion / 1_000).toISOString();
  return { shard, from, lastWrite };
}

function eventObject(event: ClusterEvent, shardCount: number) {
  const { sequence, atMicros, kind, node, groupId: group, term } = event;
  const { details: { author } = {}, details = {} } = event;
  return {
    sequence,
    time: new Date(atMicros / 1_000).toISOString(),
    kind,
    node,
    group,
    groupName: group === 0 ? "" : groupTitle(group, { shardCount }),
    term,
    reason: shownReason(event),
    ...author !== undefined && { author, changes: settingChanges(details) },
    outcome: detailsOf(event).outcome ?? null,
  };
}
