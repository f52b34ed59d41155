/**
 * The Lease service. Its leases are client leases whose IDs follow from etcd's (`leaseIdOfEtcd`).
 *
 * @module
 */
import { ignore, latin1Bytes } from "../../../storage/env/mod.ts";
import type { Exchange } from "../../requests/exchange/exchange.ts";
import { traits } from "../../requests/exchange/route_traits.ts";
import {
  type Database,
  etcdIdOf,
  isEtcdLease,
  leaseIdOfEtcd,
  leaseLimits,
} from "../../node/mod.ts";
import { checkMayAttach, grantLease, runOnLease } from "../routes/keys/leases.ts";
import { RequestError } from "../../formats/errors.ts";
import { electionWaitMs } from "../../node/defaults.ts";
import { callMsDefault, type Method } from "./call.ts";
import { etcdError } from "./errors.ts";
import type { LeaderMonitor } from "./leader_monitor.ts";
import { MessageStream } from "./stream.ts";
import type { StreamLimits } from "./stream_limits.ts";

interface LeaseRequest {
  readonly ID: bigint;
}

const pageCount = 10_000;
/** The renewals of one stream that may be in progress. A shard without a leader must not delay the others. */
const renewalCountMax = 256;
/** An estimate of the memory of a renewal in progress. */
const renewalSizeBytes = 8_192;
/** The time for a renewal whose client would rather try another node than wait. */
const impatientMs = 3_000;

/** The unary methods of the Lease service. */
export const leaseMethods: readonly Method[] = [{
  name: "Lease/LeaseGrant",
  paths: ["lease/grant"],
  traits: traits.dataWrite,
  workload: "write",
  async handle(call) {
    const { TTL, ID: given } = await call.read<LeaseRequest & { TTL: bigint }>("LeaseGrantRequest");
    const ttlMs = Math.max(Number(TTL) * 1_000, leaseLimits.ttlMsMin);
    if (ttlMs > leaseLimits.etcdTtlMsMax) throw etcdError("ttlTooLarge");
    const ID = await grantEtcdLease(call.exchange, { ttlMs, given });
    return call.answer("LeaseResponse", { header: call.headers.of(), ID, TTL: secondsOf(ttlMs) });
  },
}, {
  name: "Lease/LeaseRevoke",
  paths: ["lease/revoke", "kv/lease/revoke"],
  traits: traits.dataWrite,
  workload: "write",
  async handle(call) {
    const { ID } = await call.read<LeaseRequest>("LeaseRequest");
    const { version } = await runOnLease(call.exchange, "revoke", leaseIdOfEtcd(ID));
    return call.answer("HeaderResponse", { header: call.headers.of(version) });
  },
}, {
  name: "Lease/LeaseTimeToLive",
  paths: ["lease/timetolive", "kv/lease/timetolive"],
  traits: traits.dataRead,
  workload: "read",
  async handle(call) {
    const { exchange } = call;
    const { ID, keys } = await call.read<LeaseRequest & { keys: boolean }>(
      "LeaseTimeToLiveRequest",
    );
    const lease = await runOnLease(exchange, "inspect", leaseIdOfEtcd(ID))
      .catch(ignore(RequestError, "lease_not_found"));
    const shown = keys ? lease?.keys?.filter((key) => exchange.caller.rights.has("read", key)) : [];
    return call.answer("LeaseTimeToLiveResponse", {
      header: call.headers.of(),
      ID,
      TTL: lease === undefined ? -1n : secondsOf(lease.remainingMs ?? 0),
      grantedTTL: secondsOf(lease?.ttlMs ?? 0),
      keys: shown?.map((key) => latin1Bytes(key)),
    });
  },
}, {
  name: "Lease/LeaseLeases",
  paths: ["lease/leases", "kv/lease/leases"],
  traits: traits.dataRead,
  workload: "scan",
  needs: "all",
  async handle(call) {
    await call.read("Empty");
    const { caller, context, deadlineMs } = call.exchange;
    // Leases belong to no key, so the owner filters them instead of key permissions.
    const database = context.database as Pick<Database, "read" | "fresh">;
    const owner = caller.rights.isAll ? undefined : caller.id;
    const at = await database.fresh({ deadlineMs });
    const leases: LeaseRequest[] = [];
    for (let after: string | undefined, hasMore = true; hasMore;) {
      const question = { range: {}, limit: pageCount, after, owner };
      const page = await database.read("leases", question, { deadlineMs, at });
      for (const { id } of page.leases) if (isEtcdLease(id)) leases.push({ ID: etcdIdOf(id) });
      [after, hasMore] = [page.leases.at(-1)?.id, page.hasMore];
    }
    return call.answer("LeaseLeasesResponse", { header: call.headers.of(at), leases });
  },
}];

/** Returns the method that renews leases. */
export function keepAliveMethod(monitor: LeaderMonitor, limits: StreamLimits): Method {
  return {
    name: "Lease/LeaseKeepAlive",
    paths: ["lease/keepalive"],
    // It writes nothing, and a refusal could cost the holder its keys.
    traits: { ...traits.dataRead, isRateLimited: false },
    isNeverShed: true,
    lifetime: "stream",
    handle(call) {
      const { context, caller } = call.exchange;
      const stream = new MessageStream(call, "stream");
      const account = limits.admit(call, stream, "keep-alives");
      monitor.guard(call, "some", stream);
      const running = new Set<Promise<void>>();
      const renew = async (ID: bigint): Promise<void> => {
        const deadlineMs = context.clock.monotonicMs() +
          electionWaitMs(context.config, call.requiresLeader ? impatientMs : callMsDefault);
        const lease = await runOnLease({ context, caller, deadlineMs }, "renew", leaseIdOfEtcd(ID))
          // An error for another token's lease would cost the client its other renewals.
          .catch(ignore(RequestError, "lease_not_found", "forbidden"));
        const TTL = secondsOf(lease?.ttlMs ?? 0);
        stream.send("LeaseResponse", { header: call.headers.of(), ID, TTL });
      };
      return stream.open<LeaseRequest>("LeaseRequest", async ({ ID }) => {
        const release = running.size < renewalCountMax ? account.hold(renewalSizeBytes) : undefined;
        if (release === undefined) return await renew(ID);
        const renewal = renew(ID).catch((error) => stream.fail(error))
          .finally(() => running.delete(renewal)).finally(release);
        running.add(renewal);
      }, () => stream.run(Promise.all(running).then(() => stream.finish())));
    },
  };
}

/** Grants a lease, and returns its ID, which is random unless it is given. @throws {RequestError} @throws {ShardError} */
export async function grantEtcdLease(
  exchange: Exchange,
  { ttlMs, given }: { readonly ttlMs: number; readonly given?: bigint },
): Promise<bigint> {
  checkMayAttach(exchange);
  const etcdId = given || crypto.getRandomValues(new BigUint64Array(1))[0] >> 1n || 1n;
  await grantLease(exchange, { ttlMs, etcdId });
  return etcdId;
}

function secondsOf(durationMs: number): bigint {
  return BigInt(Math.floor(durationMs / 1_000));
}
