/**
 * The methods with which clients find a node, check it and log in.
 *
 * @module
 */
import { firstCopyError } from "../../requests/pipeline/first_copy_guard.ts";
import { vacuumMachine } from "../../requests/context/machine.ts";
import type { MainExchange } from "../../requests/exchange/exchange.ts";
import { traits } from "../../requests/exchange/route_traits.ts";
import type { RequestServer } from "../../requests/pipeline/request_server.ts";
import { diskFigures } from "../routes/monitoring/overview_figures.ts";
import { problemOf, RequestError } from "../../formats/errors.ts";
import { outcomeOf, pause, roleRefusal } from "../../node/mod.ts";
import { electionWaitMs } from "../../node/defaults.ts";
import { type Method, unimplemented } from "./call.ts";
import { etcdError, Grpc, statusError, statusOf } from "./errors.ts";
import { currentRevision } from "./snapshot.ts";

/** kubeadm requires a recent release. From 3.5.13 on, Kubernetes relies on progress requests. */
export const versions = { etcdserver: "3.6.9", etcdcluster: "3.6.0", storage: "3.6.0" } as const;

const probeMs = 2_000;
/** The time that a member gets to announce its etcd URL. It tries once a second. */
const announceMs = 3_000;
const announcePollMs = 50;

/** Returns the methods of the Cluster, Maintenance and Auth services. */
export function clusterMethods({ authenticator }: RequestServer): readonly Method[] {
  const awaitedUntilMs = new Map<number, number>();
  let vacuum: Promise<object> | undefined;
  return [{
    name: "Cluster/MemberList",
    paths: ["cluster/member/list"],
    traits: traits.localRead,
    // Patroni lists the members before it logs in.
    isOpen: true,
    async handle(call) {
      await call.read("Empty");
      const { cluster, config } = call.exchange.context;
      await awaitAnnouncements(call.exchange, awaitedUntilMs);
      const members = cluster.members().flatMap(({ nodeId, name, role, etcdUrl, peerAddress }) => {
        const url = nodeId === cluster.identity.nodeId ? config.etcdUrl : etcdUrl;
        const isLearner = role === "learner";
        // Clients expect the form of etcd's URLs, although the peer protocol is not HTTP.
        const peerURLs = [peerAddress ? `http://${peerAddress}` : url];
        return url ? [{ ID: BigInt(nodeId), name, peerURLs, clientURLs: [url], isLearner }] : [];
      });
      return call.answer("MemberListResponse", { header: call.headers.of(), members });
    },
  }, {
    name: "Maintenance/Status",
    paths: ["maintenance/status"],
    traits: traits.localRead,
    async handle(call) {
      await call.read("Empty");
      const { cluster, node, clock } = call.exchange.context;
      const { revision, failure } = await probe(call.exchange);
      // Concurrent calls share the probe, and would then all collect the statistics in one turn.
      if (clock.isTurnSpent?.(clock.monotonicMs()) === true) await clock.yield();
      const { liveBytes = 0, historyBytes = 0, freeBytes } = diskFigures(node.statistics()) ?? {};
      // etcdctl divides by the size.
      const usedBytes = Math.max(1, liveBytes);
      return call.answer("StatusResponse", {
        header: call.headers.of(revision),
        version: versions.etcdserver,
        storageVersion: versions.storage,
        downgradeInfo: {},
        dbSize: BigInt(Math.round(usedBytes + historyBytes)),
        dbSizeInUse: BigInt(Math.round(usedBytes)),
        dbSizeQuota: BigInt(Math.round(usedBytes + historyBytes + (freeBytes ?? 0))),
        leader: BigInt(cluster.leader.leaderId ?? 0),
        raftTerm: 1n,
        raftIndex: BigInt(revision ?? 0),
        raftAppliedIndex: BigInt(revision ?? 0),
        errors: [failure, node.shortage].filter((text) => text !== undefined),
      });
    },
  }, {
    name: "Maintenance/Alarm",
    paths: ["maintenance/alarm"],
    traits: traits.localRead,
    async handle(call) {
      const { action } = await call.read<{ action: number }>("AlarmRequest");
      if (action === 1) throw unimplemented("raising alarms", "see `ankylo status` for problems");
      return call.answer("HeaderResponse", { header: call.headers.of() });
    },
  }, {
    name: "Maintenance/Defragment",
    paths: ["maintenance/defragment"],
    traits: traits.localAdmin,
    async handle(call) {
      await call.read("Empty");
      const { caller, context, deadlineMs, startedAtMs } = call.exchange;
      caller.rights.checkPrefix("admin", "");
      vacuum ??= vacuumMachine(context, {}).finally(() => vacuum = undefined);
      // A long vacuum continues after the response. Unlike etcd's defragmentation, it blocks no requests.
      const { clock, closing: signal } = context;
      await Promise.race([vacuum, pause((deadlineMs - startedAtMs) / 2, { clock, signal })]);
      return call.answer("HeaderResponse", { header: call.headers.of() });
    },
  }, {
    name: "Auth/AuthStatus",
    paths: ["auth/status"],
    traits: traits.localRead,
    isOpen: true,
    async handle(call) {
      await call.read("Empty");
      const enabled = !authenticator.isOpen;
      return call.answer("AuthStatusResponse", { header: call.headers.of(), enabled });
    },
  }, {
    name: "Auth/Authenticate",
    paths: ["auth/authenticate"],
    traits: traits.localRead,
    isOpen: true,
    async handle(call) {
      const { password: token } = await call.read<{ password: string }>("AuthenticateRequest");
      await authenticator.whenKnown(`Bearer ${token}`);
      // After this error, clients continue without a token.
      const isDefault = token === "" && call.exchange.context.config.etcdDefaultToken !== "";
      if (authenticator.isOpen || isDefault) throw etcdError("authNotEnabled");
      // Its resources are charged to the anonymous caller, whom the token replaces for the audit log.
      call.exchange.resources.release(200, call.exchange.context.clock.monotonicMs());
      try {
        call.exchange.caller = await authenticator.logIn(token);
      } catch (error) {
        if (!(error instanceof RequestError) || error.code !== "unauthorized") throw error;
        const message = "etcdserver: authentication failed, invalid user ID or password";
        throw statusError("unauthorized", [Grpc.invalidArgument, message]);
      }
      return call.answer("AuthenticateResponse", { header: call.headers.of(), token });
    },
  }];
}

/**
 * Waits for the etcd URLs of members that have just started, since a client may keep the list that it gets.
 *
 * @param untilMs The end of the wait for each member, by its ID. One without an etcd port is thus awaited only once.
 */
async function awaitAnnouncements(
  { context: { cluster, clock } }: MainExchange,
  untilMs: Map<number, number>,
): Promise<void> {
  for (;; await clock.sleep(announcePollMs)) {
    const nowMs = clock.monotonicMs();
    const ids = cluster.members().filter(({ nodeId, role, machine, etcdUrl }) =>
      etcdUrl === undefined && nodeId !== cluster.identity.nodeId && machine === undefined &&
      (role === "data" || role === "learner")
    ).map(({ nodeId }) => nodeId);
    for (const id of ids) if (!untilMs.has(id)) untilMs.set(id, nowMs + announceMs);
    if (ids.every((id) => nowMs >= (untilMs.get(id) ?? 0))) return;
  }
}

/** Returns the current revision, and why this node cannot serve linearizable reads, if so. */
export async function probe(
  { context, startedAtMs }: MainExchange,
): Promise<{ revision?: number; failure?: string }> {
  try {
    const { database } = context;
    const deadlineMs = startedAtMs + electionWaitMs(context.config, probeMs);
    const revision = await currentRevision({ database, deadlineMs });
    let { role } = database;
    if (outcomeOf(role, "etcdHealth") === "confirm") {
      role = await database.confirmRole({ deadlineMs });
    }
    const incomplete = database.site?.firstCopyFrom && firstCopyError();
    return { revision, failure: (roleRefusal(role, "etcdHealth") ?? incomplete)?.message };
  } catch (error) {
    const { problem, isOurs } = problemOf(error);
    if (isOurs) throw error;
    return { failure: statusOf(problem)[1] };
  }
}
