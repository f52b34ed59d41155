/**
 * The intended differences between setups, each with its reason. Any other difference is a fault.
 *
 * @module
 */
import type { Declaration } from "./declarations.ts";
import { partAt, type Reply, requestOf, type Step } from "./step.ts";

/** A difference from the default node. */
export interface Intended {
  readonly reason: string;
  /** Matches the names of the setups; all by default. */
  readonly setups?: RegExp;
  /** Parts of responses that are not compared, as in `getLease.body.token`, or `putKey.body.CODE.key` in an error. */
  readonly hides?: RegExp;
  /** Text that is removed from every string in a response. */
  readonly erases?: RegExp;
  /** Limits `hides` and `erases` to some requests. */
  readonly when?: (step: Step) => boolean;
  /** Selects requests that are removed from the sequence, because their effects differ. */
  readonly omits?: (step: Step, expected: Reply) => boolean;
}

/** Routes that get no requests, by reason. The patterns match `TAG OPERATION`. */
const excludedRoutes: Readonly<Record<string, RegExp>> = {
  "They describe or change the setup itself":
    /^(Backup|Cluster|Monitoring|Documentation) |Tokens?$|TokenLimit$|Tenant$|Audit/,
  "They need a second cluster": /Links?$/,
  "They report on one node's files and tasks": / (getHolders|listJobs|startCheck|startIndexCheck)$/,
};

/** Returns whether requests are generated for a route. */
export function isGenerated({ tag, operation }: Declaration): boolean {
  return !Object.values(excludedRoutes).some((pattern) => pattern.test(`${tag} ${operation}`));
}

/** The messages of the requests that 0.7.0 refuses by themselves. */
const newRefusalPattern = new RegExp([
  "needs a unit|it must be a duration|minutes or months",
  "send all=true|leave it out to check",
  "If the text is intended|has no (number|text|boolean), but|a count has none",
  "belongs to a different query|could be a plus or a space",
  "write its slashes as %2F|is not valid JSON in UTF-8|different array element",
  "is given twice|must be true or false|it is missing|differs from the parameter",
  "Cannot use (If-Match|If-Unmodified-Since|the body)",
].join("|"));

/** `canonical.ts` removes versions, times and unspecified orders. Inputs that a release does not declare are omitted. */
export const intendedDifferences: readonly Intended[] = [
  {
    reason: "Framing depends on the HTTP version, and on the lengths of cursors and times",
    hides: /\.headers\.(content-length|transfer-encoding|connection|keep-alive)$/,
  },
  {
    reason: "Over HTTP/2, Deno refuses more than 16 KiB of URL and headers before a node sees them",
    setups: /HTTP\/2/,
    omits: (step) =>
      requestOf({ ...step, body: undefined }, { namespace: "", replies: new Map() })
        .target.length > 16_384,
  },
  {
    reason: "These name the node or the shard that did the work",
    hides: /\.headers\.ankylo-(node|shard)$|^getHistory\.body\.versions\.\d+\.node$/,
  },
  {
    reason: "A node without other members serves every read as linearizable, and reports that",
    setups: /placed|threads|follower|router/,
    when: ({ query }) => query?.consistency === "eventual" || query?.consistency === "bounded",
    hides: /\.headers\.ankylo-consistency$/,
  },
  {
    reason: "A node without data passes responses on without compressing them",
    setups: /router/,
    hides: /\.headers\.(content-encoding|vary)$/,
  },
  {
    reason: "Histories and leases name the token",
    setups: /recommended/,
    hides: /^(getHistory|getLease|listLeases)\.body.*\.token$/,
  },
  {
    reason: "Plans, statistics and sizes are estimates from each shard's files and samples",
    hides: new RegExp(
      "^listKeys.body.(plan|estimated|cost|rivals|examined|matched|statistics|advice|advisedIndex)$|" +
        "^getStatistics.body$|^start(Vacuum|Analyze).body.result$|Quotas?.body.*(used|live|retained)$|" +
        "Index(es)?.body.*(entries|sizeBytes|usedAt)$|body.*progress$",
    ),
  },
  {
    reason:
      "A unique index names one of the duplicates as an example, and shards search in parallel",
    setups: /shards|threads/,
    hides:
      /^createIndex\.body\.reason$|\.holders$|\.not_unique\.(detail|key|keyBase64|field|values)$/,
  },
  {
    reason: "The limits on work protect each shard, so several shards accept more of it",
    setups: /shards|threads/,
    omits: (_, { body }) =>
      /work exceeds|examine over|old and new values|values come to more|it has more than (?!10000)/
        .test(String(partAt(body, "detail"))),
  },
  {
    reason:
      "Only one shard counts headers towards the 16 MiB of recorded reads; a stricter count elsewhere would break programs",
    setups: /shards|threads/,
    omits: (_, { body }) => /reads come to more than 16777216/.test(String(partAt(body, "detail"))),
  },
  {
    reason: "These warnings need a further read, which a node skips if it is busy or slow",
    hides: /\.warnings\.(unknown_field|object_field)$/,
  },
  {
    reason: "0.7.0 refuses a write that would bypass an index, or change a value silently",
    setups: /previous/,
    omits: (_, { body }) =>
      /"(json_as_text|append_breaks_json|append_to_deno_value|path_in_name|replaces_array|drops_expiry|detaches_lease)"|a merge (would replace it|patch must be)/
        .test(JSON.stringify(body) ?? ""),
  },
  {
    reason: "In 0.7.0, JSON as text fails the build of a unique index",
    setups: /previous/,
    omits: ({ operation }, { body }) =>
      operation === "createIndex" &&
      /holds a JSON object inside text/.test(String(partAt(body, "reason"))),
  },
  {
    reason: "0.6.0 also warns of JSON as text in a write that fails for another reason",
    setups: /previous/,
    hides: /\.warnings\.json_as_text$/,
  },
  {
    reason: "In 0.7.0, a window also applies to an existing key without a TTL",
    setups: /previous/,
    omits: ({ inputs = [] }) => inputs.some((input) => input.endsWith("window")),
  },
  {
    reason: "0.7.0 refuses every body that a write does not read",
    setups: /previous/,
    omits: ({ inputs = [] }) => inputs.includes("undeclared body"),
  },
  {
    reason: "0.7.0 refuses the mistakes that 0.6.0 served with a warning, or in part",
    setups: /previous/,
    omits: (_, { body }) => newRefusalPattern.test(JSON.stringify(body) ?? ""),
  },
  {
    reason: "0.6.0 warns of a bare duration even if it refuses the request for another reason",
    setups: /previous/,
    hides: /\.warnings\.duration_without_unit$/,
  },
  {
    reason: "0.7.0 accepts some names and operands of which 0.6.0 warned, and prints keep with min",
    setups: /previous/,
    hides: /\.warnings\.(mistyped_queue|sql_condition)$|^list(Partitions|Policies)\..*\.keep$/,
  },
  {
    reason:
      "0.7.0 reports the retention of a key in its history, which may then be long enough to compress",
    setups: /previous/,
    hides: /^getHistory\.(body\.retentionMs|headers\.(content-encoding|vary))$/,
  },
  {
    reason: "0.6.0 has no alternatives, substrings or nocase()",
    setups: /previous/,
    omits: ({ query, body }) => /nocase\(|\(n=1 or |city\*=/.test(JSON.stringify([query, body])),
  },
  {
    reason: "0.7.0 returns the position of a sorted page",
    setups: /previous/,
    hides: /^listKeys\.body\.after$/,
  },
  {
    reason: "0.7.0 warns of an operand whose type fits no value",
    setups: /previous/,
    hides: /\.warnings\.mistyped_operand$/,
  },
  {
    reason:
      "0.7.0 reports the attempts of dead jobs, further pages of jobs, and why a redrive skips",
    setups: /previous/,
    hides: /^getQueue(dJob)?\.body\..*tries$|^getQueue\.body\.cursor$|^redriveItems\.body\.reason$/,
  },
  {
    reason: "0.7.0 stores the attempts of a dead job in its record",
    setups: /previous/,
    erases: /,"finalTryCount":\d+/g,
  },
  {
    reason: "0.7.0 has quotas on patterns, and pages their list",
    setups: /previous/,
    hides: /Quotas?\.body.*\.kind$/,
    omits: ({ operation, query }) =>
      /Quotas?$/.test(operation) && /"(after|limit)"|\*\//.test(JSON.stringify(query)),
  },
  {
    reason: "Messages may be reworded; programs rely on codes and fields",
    setups: /previous/,
    hides: /\.detail$/,
  },
];
