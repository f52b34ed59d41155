/**
 * The values of HTTP parameters and fields that direct a request at a dataset, and make it expensive.
 *
 * @module
 */
import { type Draft, endOf, listOf, valueOf } from "./case.ts";

/** Text that goes into a JSON body as it is. */
export class JsonText {
  constructor(readonly text: string) {}
}

type Word = (draft: Draft) => unknown;

const key: Word = ({ dataset, position }) => dataset.keyAt(position);
const firstKey: Word = ({ dataset }) => dataset.keyAt(0);
const prefix: Word = ({ dataset }) => dataset.prefix;
const past: Word = ({ known }) => known.versionstamp;
const delivery: Word = ({ known: { deliveries }, position }) =>
  deliveries[position % deliveries.length];
const lease: Word = ({ known }) => known.lease.id;
const jobId: Word = ({ position }) => `job${position % 4}`;
const one: Word = () => 1;

/** By `ACTION NAME` or `NAME`. An action is an operation, an `op` or the name of a list. For a list, it gives one item. */
export const vocabulary: Readonly<Record<string, Word>> = {
  key,
  prefix,
  "reads": key,
  "keyBase64": (draft) => btoa(`${key(draft)}`),
  "start": prefix,
  "end": endOf,
  "value": (draft) => new JsonText(valueOf(draft)),
  "valueBase64": (draft) => btoa(valueOf(draft)),
  "contentType": () => "application/json",
  "add value": one,
  "min value": one,
  "max value": one,
  "append value": () => " ",
  "merge value": ({ position }) => ({ s: position }),
  "patch value": (draft) =>
    listOf(draft, () => ({ op: "replace", path: "/s", value: draft.position }), { countMax: 8 }),
  "field": () => "s",
  "ttl": () => "1d",
  "lease": lease,
  "Idempotency-Key": () => crypto.randomUUID(),
  "Ankylo-Explain": one,
  "Accept-Encoding": () => "gzip",

  "at": past,
  "from": past,
  "after": past,
  "unchangedSince": ({ known }) => known.latest,
  "getHistory key": firstKey,
  "revertKey key": firstKey,
  "revertTo": past,

  // No index has the field `s`.
  "where": ({ position }) => `s>=${-position % 16}`,
  "order": () => "s",
  "listKeys after": (draft) => JSON.stringify([0, key(draft)]),
  "getShards order": () => "worst",
  "select": () => "s",
  "group": () => "u",
  "sum": () => "s",
  "avg": () => "s",
  "min": () => "s",
  "max": () => "s",
  "index": () => "n",
  "fields": () => "s",
  "delimiter": () => "/",

  "queue": ({ known }) => known.queue,
  "keepItem queue": (draft) => `${draft.known.queue}/${delivery(draft)}`,
  "endItem queue": (draft) => `${draft.known.queue}/${delivery(draft)}`,
  "listQueues prefix": ({ known }) => known.queue.slice(0, -1),
  "id": delivery,
  "redriveItems id": ({ known }) => known.deadJob,
  "ack": delivery,
  "jobId": jobId,
  "job_id": jobId,
  "for": () => "1h",
  "decideConflict id": () => "1-1.a2V5",
  "runSwitchoverStep id": one,
  "renewLease id": lease,
  "getLease id": lease,
  "revokeLease id": lease,
  "getJob id": ({ known }) => known.job,
  "rotateToken id": ({ known }) => known.token,
  "setTokenLimit id": ({ known }) => known.token,
  "removeTokenLimit id": ({ known }) => known.token,
  "revokeToken id": ({ known }) => known.token,
  "createToken name": () => crypto.randomUUID(),
  "rights prefix": ({ dataset, position }) => `${dataset.prefix}${position}/`,
  "getTenant prefix": () => "t/gone/",
  "removeTenant prefix": () => "t/gone/",
  "eraseTenant prefix": () => "t/gone/",
  "eraseRemovedTenant prefix": () => "t/gone/",
  "eraseRemovedTenant removal": () => "00000000000000010000",
  "dropPartition prefix": ({ known }) => known.partitioned,
  "setPartitions prefix": () => "log/",
  "removePartitions prefix": ({ known }) => known.partitioned,
  // The node must contact no other host.
  "putLink url": () => "none",
  "startRestore from": () => "none",
};

/** Inputs that are not added to a request, by reason. The patterns match `OPERATION NAME`. */
export const omittedInputs: Readonly<Record<string, RegExp>> = {
  "Another input selects the same data":
    / (\w+Base64|start|end|all|cursor|renew|Last-Event-ID|Ankylo-Session|unchangedSince)$|^(getEvents|listQuotas|listQueues|listPartitions|listDivergedWrites|listTokens) after$|^listTokens only$/,
  "It only chooses a replica, a time or a name":
    / (consistency|max_\w+|wait|progress|Ankylo-(Timeout|Retry-Scope)|X-Request-Id|label|delay|due|backoff|attempts|window|before|keepOld|etcdId|reason|requestsPerSecond|target)$|^getKey after$/,
  "It only narrows a report about nodes":
    /^(listRunning (address|node|min_age)|getNodes name|getShards node)$/,
  "It belongs to other kinds of mutations, which have it": /^run\w+ field$/,
  "It only makes the request conditional":
    / ([iI]f[\w-]*Match|If-\w+-Since|versionstamp|token|orAbsent)$/,
  "It only changes metadata that is written anyway":
    / (ttl|keep_ttl|keep(Ttl|Lease)|contentType|upsert|partial)$/,
};

/** Inputs that an action or another input is invalid without. */
export const companions: Readonly<Record<string, readonly string[]>> = {
  // These share one form, because each adds little.
  "* Prefer": ["Idempotency-Key", "Ankylo-Explain", "Accept-Encoding"],
  "getHistory": ["values"],
  "listKeys after": ["order"],
  "set": ["key", "value"],
  "get": ["key"],
  "delete": ["key"],
  "touch": ["key", "ttl"],
  "add": ["key", "field", "value"],
  "min": ["key", "field", "value"],
  "max": ["key", "field", "value"],
  "append": ["key", "value"],
  "merge": ["key", "value"],
  "patch": ["key", "value"],
  "enqueue": ["value"],
  "reads": ["key"],
  "checks": ["key", "where"],
  "rights": ["prefix"],
  "listKeys tuples": ["delimiter"],
  "listKeys colons": ["delimiter"],
  "listKeys paged": ["count_only"],
  "listKeys index": ["where"],
  "watchKeys at": ["initial"],
  "watchKeys prev": ["from"],
  "putItem replace": ["job_id"],
  "enqueue replace": ["jobId"],
  "checks prefix": ["unchangedSince"],
};

/** Inputs that another one replaces. */
export const rivals: Readonly<Record<string, readonly string[]>> = {
  "watchKeys key": ["prefix"],
  "listConflicts prefix": ["key"],
  "checks prefix": ["key", "where"],
  "checks lease": ["key", "where"],
  "getShards bins": ["limit"],
  ...Object.fromEntries(
    ["count_only", "paged", "group", "sum", "avg", "min", "max"]
      .map((name) => [`listKeys ${name}`, ["limit"]]),
  ),
  "putKey lease": ["ttl"],
};
