/**
 * Meaningful values for the names of parameters, headers and fields. Other names get values from their schemas.
 *
 * No result may depend on timing, so a duration is either zero or longer than a run. Most keys have a hash tag, which
 * keeps them in the same shard when a sequence is repeated in another namespace.
 *
 * @module
 */
import * as limits from "../../../server/formats/limits.ts";
import type { Dice } from "./dice.ts";
import type { Delivery, Results } from "./results.ts";
import { type Fields, namespaceLength } from "./step.ts";
import type { Theme } from "./themes.ts";

const newConditions = ["(n=1 or city=Graz and tags=a)", "city*=ra", "nocase(city)=GRAZ"];

/** Where a value is needed. */
export interface Place {
  readonly dice: Dice;
  readonly results: Results;
  readonly theme: Theme;
  readonly operation: string;
  /** The `op` of the enclosing mutation, or the name of the enclosing list, or else the operation. */
  readonly action: string;
  /** The values that have been drawn beside it. */
  readonly siblings: Fields;
  /** The job that it and its siblings refer to. */
  readonly job: Partial<Delivery>;
  /** The probability of a value at a limit, or of one that does not fit the others. */
  readonly oddness: number;
}

type Draw = (place: Place) => unknown;

const valueSizeBytesMax = 1_048_576;
const arithmetic = /^(add|min|max)$/;
const unknownItem = "0006639c134632d0-3c58b014-01";
const unknownVersion = "00000000000000010000";

const field: Draw = oneOf(
  ["n", "n", "city", "tags", "at.x", "tags.0"],
  [".", "/4", "none", "a..b"],
);
const total: Draw = oneOf(["n", "n,at.x"], [".", "city", "tags"]);
const ttl: Draw = duration(["1h", "2d", 7_200], limits.ttlMsMax);
const moment: Draw = ({ dice, results }) => dice.recent(results.moments) ?? unknownVersion;
const lease: Draw = ({ dice, results }) =>
  dice.recent(results.leases) ?? "5be0cd190006639c0fafe411";
const delivery: Draw = ({ job }) => job.id ?? unknownItem;
const jobId: Draw = (place) =>
  place.dice.chance(place.oddness)
    ? `«x${place.dice.around(limits.jobIdSizeBytesMax)}»`
    : place.job.jobId ?? place.dice.pick(["ada", "bob", "é y"]);
const pointer: Draw = oneOf(["/n", "/city", "/tags/0", "/at"], ["/none/x", "/tags/-", "", "n"]);

/** By `ACTION NAME`, `OPERATION NAME` or `NAME`. For an array, it draws one item. */
export const vocabulary: Readonly<Record<string, Draw>> = {
  "key": key,
  "keyBase64": (place) => `${key(place)}${place.dice.pick(["", "\xff\0"])}`,
  "reads": key,
  "prefix": prefix,
  "prefixBase64": prefix,
  "start": oneOf(["«ns»d/", "«ns»d/doc/{b}"], ["«ns»d/z"]),
  "startBase64": oneOf(["«ns»d/\0"]),
  "end": oneOf(["«ns»d0", "«ns»d/doc/{e}"], ["«ns»d/"]),
  "endBase64": oneOf(["«ns»d/\xff"]),
  "value": value,
  "valueBase64": oneOf(["\xff\0\x01", "12", '{"n": 1.50,\n"id":12345678901234567890}']),
  "contentType": sized(
    ["application/json", "text/plain", "a/b"],
    limits.contentTypeLengthMax,
    "a/",
  ),
  "label": sized(["signup"], 100),
  "ttl": ttl,
  "window": ttl,
  "lease": lease,
  "etcdId": oneOf(["7", "-8"], ["0", "9223372036854775807", "9223372036854775808"]),
  "path": pointer,
  "patchKey from": pointer,

  "at": moment,
  "watchKeys from": moment,
  "before": moment,
  "revertTo": moment,
  "unchangedSince": moment,
  "Last-Event-ID": moment,
  "Ankylo-Session": moment,
  "versionstamp": (place) => version(place) ?? null,
  "token": (place) => version(place) ?? unknownVersion,
  "getKey after": (place) => version(place) ?? unknownVersion,
  "ifMatch": (place) => version(place) ?? "*",
  "If-Match": (place) => version(place) ?? "*",
  "If-None-Match": (place) => place.operation === "getKey" && version(place) || "*",
  "Idempotency-Key": (place) => sized([`«ns»${place.dice.below(1e9)}`], 245, "«ns»")(place),
  "X-Request-Id": sized(["request-1"], 128),
  "Ankylo-Timeout": duration(["3m"], limits.timeoutMsMax),
  "Ankylo-Explain": oneOf(["1"]),
  "Prefer": oneOf(["return=representation"], ["role=primary", "retry-scope"]),
  "wait": oneOf(["20ms"], [`${limits.waitMsMax + 1}ms`]),
  "progress": oneOf(["100ms"], ["99ms"]),
  "max_staleness": oneOf(["1m"]),

  "where": oneOf(
    [
      "n>=0",
      "n>=1",
      "n<3",
      "city=Graz",
      "city!=Linz",
      "city^=G",
      "tags:a,b",
      "at.x",
      "!none",
      ...newConditions,
    ],
    [".>1", "value>=1", "tags.0=a", "city='x'", "n>", `city=«x${limits.querySizeBytesMax}»`],
  ),
  "order": oneOf(["n", "-n", "city,-n", "tags", "nocase(city)"], ["-.", "a,b,c,d", "a,b,c,d,e"]),
  "listKeys after": oneOf(['[1,"«ns»"]', '[null,""]', '["Graz",2,"«ns»k"]'], ["[]", "key"]),
  "select": field,
  "group": field,
  "field": oneOf(["n", "at.x"], ["city", "tags.0"]),
  "fields": oneOf(
    ["n", "city", "city,n", "tags", "nocase(city)"],
    [".", "at.x", "a,b,c,d", "a,b,c,d,e"],
  ),
  "index": ({ dice, results }) => dice.recent(results.rules)?.query.fields ?? "none",
  "sum": total,
  "avg": total,
  "min": total,
  "max": total,
  "delimiter": oneOf(["/"], ["{", "é"]),

  "queue": queue,
  "keepItem queue": (place) => `${queue(place)}/${delivery(place)}`,
  "endItem queue": (place) => `${queue(place)}/${delivery(place)}`,
  "listQueues prefix": oneOf(["«ns»", "«ns»q/"]),
  "listQueues after": queue,
  "id": (place) => place.operation.endsWith("Lease") ? lease(place) : delivery(place),
  "ack": delivery,
  "jobId": jobId,
  "job_id": jobId,
  "for": duration(["1h"], limits.queueHoldMsMax),
  "delay": duration(["0s", "0s", "5h"], limits.queueDelayMsMax),
  "backoff": duration(["0s", "0s", "3h"], limits.queueBackoffMsMax),
  "due": oneOf(["2020-01-01T00:00:00Z"], ["2999-01-01T00:00:00Z"]),
  "reason": sized(["timeout", "é"], limits.queueReasonLengthMax),

  // Under a rule that counts versions, reads of the past race with the vacuum.
  "setRetention prefix": oneOf(["app/kept/", "app/kept/a"], ["app/«x252»", "app/«x253»"]),
  "retention": duration(["1d"], limits.ruleRetentionMsMax),
  "versions": ({ dice }) => dice.around(limits.ruleVersionCountMax),
  "ioBytesPerSecond": oneOf([0, limits.vacuumIoBytesMax], [limits.vacuumIoBytesMin - 1]),
  "bytes": oneOf(["10GiB", 2 ** 40]),
  "keep": oneOf(["36500d"], ["36501d"]),
  "by": oneOf(["segment"], ["day"]),
  "drop": oneOf(["doc", "text", "count"]),
  "dropBase64": oneOf(["doc"]),
  "setPartitions prefix": oneOf(["«ns»d/"]),
  "policy": oneOf(["last", "merge", "both"]),
};

function oneOf(usual: readonly unknown[], odd: readonly unknown[] = usual): Draw {
  return ({ dice, oddness }) => dice.pick(dice.chance(oddness) ? odd : usual);
}

function duration(usual: readonly unknown[], msMax: number): Draw {
  return oneOf(usual, [`${msMax}ms`, `${msMax + 1}ms`]);
}

function sized(usual: readonly string[], lengthMax: number, start = ""): Draw {
  return oneOf(usual, [0, 1].map((excess) => `${start}«x${lengthMax + excess - start.length}»`));
}

function key({ dice, action, oddness, theme, results }: Place): string {
  if (dice.chance(oddness / 4)) {
    const longest = `«x${dice.around(limits.keySizeBytesMax) - namespaceLength - 2}»`;
    return `«ns»d/${dice.pick([longest, longest, "é +%?#", "doc/", "doc/{a}/part"])}`;
  }
  if (theme.size === "many" && dice.chance(0.6)) return "«ns»d/doc/«i»";
  if (/^(get|reads|checks|revert)/.test(action) && results.versions.length > 0) {
    if (dice.chance(0.8)) return dice.pick(results.versions).key;
  }
  const usual = arithmetic.test(action) ? "count" : action === "append" ? "text" : "doc";
  const folder = dice.chance(theme.misfitShare ?? 2 * oddness)
    ? dice.pick(["doc", "count", "text"])
    : usual;
  return `«ns»d/${folder}/{${dice.pick([..."abcdefg"])}}`;
}

function prefix({ dice, oddness, operation }: Place): string {
  if (dice.chance(oddness)) {
    const length = dice.around(dice.pick([256, limits.boundSizeBytesMax]));
    return `«ns»d/«x${length - namespaceLength - 2}»`;
  }
  const narrow = operation === "deleteRange" ? ["count/", "text/", "doc/{b}"] : ["doc/", "doc/"];
  return `«ns»d/${dice.pick(["", "doc/", "doc/{a}", ...narrow])}`;
}

function queue({ dice, job, action, oddness }: Place): string {
  const name = job.queue ?? dice.pick(["«ns»q/mail", "«ns»q/mail", "«ns»q/{sms}"]);
  const isDead = /^(takeItem|getQueue)$/.test(action) && dice.chance(2 * oddness);
  return isDead ? `${name}/dead` : name;
}

/** Returns a version that the key has had. Whether it equals a version of another key is unspecified. */
function version({ dice, results, siblings }: Place): string | undefined {
  return dice.recent(results.versions.filter(({ key }) => key === siblings.key))?.version;
}

function value(place: Place): unknown {
  const { dice, action, oddness, theme, siblings } = place;
  if (dice.chance(oddness / 2)) {
    return dice.pick([null, "", "é\n", [], [1, [2]], true, 1e308, { "at.x": 1 }, "«x2000»"]);
  }
  if (arithmetic.test(action)) return dice.pick([1, 2, -3, 0.1, Number.MAX_SAFE_INTEGER]);
  if (action === "patch") {
    const op = dice.pick(["add", "add", "replace", "remove", "test"]);
    return [{ op, path: pointer(place), value: dice.below(3) }];
  }
  if (theme.size === "large" && dice.chance(0.8)) {
    const sizeBytes = dice.chance(0.3) ? dice.around(valueSizeBytesMax) : 1_000_000;
    return dice.chance(0.5) ? `«x${sizeBytes}»` : { n: 1, pad: `«x${sizeBytes - 16}»` };
  }
  if (action === "append" || String(siblings.key).includes("/text/")) return `t${dice.below(99)}`;
  if (String(siblings.key).includes("/count/")) return dice.below(9);
  return {
    n: dice.below(12),
    city: dice.pick(["Graz", "Linz", "Gmünd", "Wels", null, 8010]),
    ...dice.chance(0.7) && { tags: dice.pick([["a"], ["b", "c"], ["d", "a", "d"], []]) },
    ...dice.chance(0.5) && { at: { x: dice.pick([0.1, 0.2, -7, 1e21]) } },
  };
}
