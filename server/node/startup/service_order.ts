/**
 * The order in which a node's services start. They stop in reverse, while the shards and groups are still open.
 *
 * A service stands after those that it calls. All start in one turn of the event loop, so no request, message or timer
 * sees a partly started node. A stop may take time, during which the earlier services go on working.
 *
 * @module
 */
import { watchConfiguredPeers } from "../../../sharding/cluster/bootstrap/peer_checks.ts";
import { raiseClusterVersion } from "../../../sharding/cluster/cluster_version.ts";
import { machineIn } from "../../../sharding/cluster/directory/identity.ts";
import { proposeMeta } from "../../../sharding/cluster/parts.ts";
import { isThread } from "../../../sharding/cluster/state/machines.ts";
import { missingFeatureRecords } from "../../../sharding/legacy/feature_records.ts";
import { readOnlyError } from "../../../sharding/shard/model/write_fence.ts";
import { startFileGuard } from "../disk_health.ts";
import type { NodeParts } from "../node_parts.ts";
import type { Administration } from "./administration.ts";
import type { DatabaseServices } from "./database.ts";
import type { Environment } from "./environment.ts";
import type { OpenMember } from "./member.ts";
import type { Recovery } from "./recovery.ts";
import type { Routing } from "./routing.ts";
import type { Service } from "./service_runner.ts";
import type { ShardWorkers } from "./shard_workers.ts";

/** All components of a node. */
export interface Components {
  readonly member: OpenMember;
  readonly routing: Routing;
  readonly workers: ShardWorkers;
  readonly administration: Administration;
  readonly recovery: Recovery;
  readonly parts: NodeParts;
  readonly databaseServices: DatabaseServices;
}

/** Returns the services in the order of their start. One without `stop` ends with the part that it has started. */
export function serviceOrder(env: Environment, components: Components): readonly Service[] {
  const { disk, guard, dataDirectory, clock, logger } = env;
  const { member, routing, workers, administration, recovery, parts } = components;
  const { identity, holdsData, channel, addresses, stores: { archived, oracle } } = member;
  const { machine, metaGroup } = member.groups;
  const { calls, retries, router, shards } = routing;
  const { control, resharder, writeRates, settingsFollower } = administration;
  const { archives, uploadAuthority, fencing, readiness, standby, role } = recovery;
  const { maintenance, links, jobs } = components.databaseServices;
  const isRouter = identity.role === "router";
  const isMainThread = machineIn(identity) === undefined;

  return [
    // First, so that every other observer of the meta state sees the values that follow from it.
    {
      name: "settings",
      start: () => settingsFollower.start(),
      stop: () => settingsFollower.stop(),
      waitsForPeers: true,
    },
    {
      name: "archive positions",
      start: () => archived.start({ machine, group: metaGroup, calls, clock }),
      stop: () => archived.stop(),
    },
    // Before the router, whose reads and writes draw versions.
    {
      name: "oracle",
      start: () =>
        oracle.start({
          group: metaGroup,
          calls,
          windowEnd: () => machine.state.windowEnd,
          commitWindow: (end, deadline) =>
            proposeMeta({ metaGroup }, { kind: "window", end }, deadline),
        }),
    },
    // Every later service reaches the shards through it.
    {
      name: "router",
      start: () => {
        router.start(shards.serving);
        // An additional data thread has no replica of an unplaced shard. It finds one from the reports of this node.
        const reportToThreads = (): void => {
          if (holdsData && machine.state.members.some(isThread)) router.placed.beginToTell();
        };
        machine.observe(reportToThreads);
        reportToThreads();
      },
    },
    // Before the cluster control, which records the serving shards of a recovered cluster. Its stop waits until no
    // shard is being opened or removed, so the shard workers then close a fixed set. A shard that opens that late is
    // added to a stopped control, which starts no work for it.
    {
      name: "shard set",
      start: () => isRouter ? undefined : shards.start(workers),
      stop: () => shards.stop(),
    },
    { name: "write rates", start: () => writeRates.start(), stop: () => writeRates.stop() },
    // The later services propose their changes of the meta state through it.
    {
      name: "cluster control",
      start: () => {
        control.start();
        for (const { group, replica } of isRouter ? [] : shards.all) {
          control.add(group, holdsData ? replica : undefined);
        }
        member.time.observe((view) => control.noteClock(view));
        if (member.corruption !== undefined) control.noteDamage(member.corruption);
      },
      stop: () => control.stop(),
      waitsForPeers: true,
    },
    // Fencing and the standby call the archives, so those two stop first. The last flush has preceded all stops.
    { name: "archives", start: () => archives.start(uploadAuthority), stop: () => archives.stop() },
    // It can follow the archives, because writes and uploads wait for the fencing check from its construction on.
    {
      name: "fencing",
      start: () => fencing.start(),
      stop: () => fencing.stop(),
      waitsForPeers: true,
    },
    // The threads of a process share their credentials, so one of them probes.
    {
      name: "promotion readiness",
      start: () => holdsData && isMainThread ? readiness.start() : undefined,
      stop: () => readiness.stop(),
    },
    // From this stop on, a call that finds no leader fails at once, so it cannot delay the remaining stops.
    { name: "call retries", stop: () => retries.abort() },
    {
      name: "resharder",
      start: () => holdsData ? resharder.start() : undefined,
      stop: () => resharder.stop(),
      waitsForPeers: true,
    },
    // A promotion uses the archives, fencing and the readiness probes. This stop also ends a switchover's rejoin.
    {
      name: "standby",
      start: () => {
        if (standby === undefined) return;
        standby.start();
        shards.observe(() => standby.shardsChanged());
        machine.observe(() => {
          // After a switchover, watches would wait for changes that only the successor receives.
          if (role().role === "demoted") router.watches.failAll(readOnlyError(role()));
        });
      },
      stop: () => standby?.stop(),
      waitsForPeers: true,
    },
    {
      name: "peer check",
      start: (onStop) => {
        if (!isMainThread) return;
        onStop.defer(watchConfiguredPeers(
          { disk, dataDirectory, clock, logger, channel, addresses },
          { identity, members: () => machine.state.members },
        ));
      },
      waitsForPeers: true,
    },
    {
      name: "cluster version",
      start: (onStop) => {
        const recordsFor = missingFeatureRecords;
        onStop.defer(
          raiseClusterVersion({ identity, machine, channel, control, clock, logger, recordsFor }),
        );
      },
    },
    // It reports to the cluster control, and stops before any file is closed.
    {
      name: "file guard",
      start: () => startFileGuard(guard, parts, dataDirectory),
      stop: () => guard.stop(),
    },
    // Maintenance and links write through the database, and so need all of the above.
    { name: "maintenance", start: (onStop) => maintenance.start(onStop) },
    { name: "links", start: () => links.start(), stop: () => links.stop(), waitsForPeers: true },
    // Last, so that it reports no stopping service as a failed job.
    {
      name: "job monitor",
      start: () => {
        jobs.start();
        archives.observeVerdicts(() => jobs.isStopped || jobs.sample());
      },
      stop: () => jobs.stop(),
    },
  ];
}
