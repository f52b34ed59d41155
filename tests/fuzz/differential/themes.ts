/**
 * Biases that lead sequences into deep states. Routes and inputs that are not named here are drawn too.
 *
 * @module
 */

/** What a sequence concentrates on. */
export interface Theme {
  readonly name: string;
  readonly stepCount: number;
  /** The operations that it begins with. */
  readonly opening: readonly string[];
  /** Frequent operations. Without any, each input of each route gets one step. */
  readonly favorites: readonly string[];
  /** Values or arrays near their limits. Both at once would take gigabytes. */
  readonly size?: "large" | "many";
  /** The share of keys that are drawn without regard to the kind of value that they hold. */
  readonly misfitShare?: number;
}

/** Seeds select these in turn. */
export const themes: readonly Theme[] = [
  {
    name: "queues",
    stepCount: 160,
    opening: list("putItem*4"),
    favorites: list(
      "putItem*7 takeItem*6 releaseItem*5 keepItem endItem getQueue getQueuedJob*2 " +
        "cancelQueuedJob redriveItems purgeItems listQueues runTransaction*3 runBatch",
    ),
  },
  {
    name: "transactions",
    stepCount: 140,
    opening: list("grantLease putKey*10"),
    favorites: list("runTransaction*8 runBatch*3 putKey patchKey listKeys"),
  },
  {
    name: "queries",
    stepCount: 140,
    opening: list("createIndex putKey*12 createIndex setPartitions"),
    favorites: list(
      "listKeys*16 putKey*5 patchKey runTransaction*3 createIndex dropPartition listIndexes",
    ),
  },
  {
    name: "keys and leases",
    stepCount: 140,
    opening: list("grantLease*2 putKey*6"),
    favorites: list(
      "putKey*6 getKey*4 patchKey*3 deleteKey deleteRange getHistory*2 revertKey*2 watchKeys " +
        "grantLease getLease renewLease revokeLease listLeases runTransaction",
    ),
  },
  {
    name: "failing mutations",
    stepCount: 90,
    opening: list("grantLease createIndex putKey*20"),
    favorites: list("runTransaction*12 runBatch putKey"),
    misfitShare: 1,
  },
  {
    name: "every route",
    stepCount: 0,
    opening: list("grantLease putKey*6 putItem*4 takeItem*2"),
    favorites: [],
  },
  {
    name: "large values",
    stepCount: 18,
    opening: list("putKey*5"),
    favorites: list("runTransaction*8 runBatch patchKey getKey listKeys putItem takeItem"),
    size: "large",
  },
  {
    name: "long arrays",
    stepCount: 14,
    opening: list("putKey*2"),
    favorites: list("runTransaction*5 runBatch listKeys*2 deleteRange takeItem"),
    size: "many",
  },
];

/** Sets of optional inputs that make sense together, by `Place.action`. One set is drawn. */
export const usualInputs: Readonly<Record<string, string>> = {
  getKey: "||at|If-None-Match|wait after|consistency",
  putKey: "||||ttl|keep_ttl|lease|If-Match|If-None-Match",
  patchKey: "|upsert|Prefer|ttl",
  listKeys: "limit|limit reverse|at|where|where limit|where index|where order limit|order select|" +
    "group|group sum max|avg min where|count_only where|count_only paged|delimiter limit|" +
    "delimiter tuples|delimiter colons|keys_only start end|where explain",
  deleteRange: "|limit|start end",
  getHistory: "|limit",
  watchKeys: "from|from prev|initial|initial at|Last-Event-ID",
  runTransaction: "mutations|mutations reads|mutations reads|checks mutations|checks reads|" +
    "checks mutations reads label",
  checks: "key versionstamp|key where|key where orAbsent|prefix unchangedSince|lease|key token|" +
    "start end unchangedSince|prefixBase64 startBase64 endBase64 unchangedSince",
  get: "key",
  set: "key value|key value|key value ttl|key value lease|key value keepTtl|" +
    "keyBase64 value|key valueBase64 contentType",
  delete: "key",
  add: "key value|key value window|key value ttl|key value field",
  min: "key value",
  max: "key value",
  append: "key value",
  touch: "key ttl",
  merge: "key value|key value upsert",
  patch: "key value",
  replace: "value",
  test: "value",
  move: "from",
  copy: "from",
  enqueue: "value|value attempts|value jobId|value jobId replace attempts|value delay",
  putItem: "|attempts|job_id attempts|job_id replace|job_id replace attempts|delay",
  takeItem: "||limit|ack",
  releaseItem: "|reason|delay|dead reason|interrupted|refused",
  getQueue: "|peek",
  createIndex: "fields|fields unique",
  dropIndex: "fields",
  dropPartition: "drop",
  setRetention: "retention|versions",
};

/** Expands `a*2 b` to `a`, `a` and `b`. */
function list(text: string): string[] {
  return text.split(" ").flatMap((word) => {
    const [name, count = 1] = word.split("*");
    return Array<string>(Number(count)).fill(name);
  });
}
