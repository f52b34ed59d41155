/**
 * `/v1/admin/vacuum` and `/v1/admin/holders`: dropping versions that nobody can read any more, a report
 * of what would be dropped, and what keeps versions from it.
 *
 * @module
 */
import type { Database, Holder, VacuumReport } from "../../../node/mod.ts";
import { latin1Bytes } from "../../../../storage/env/mod.ts";
import type { KeyRotation } from "../../../requests/access/key_rotation.ts";
import { RequestError } from "../../../formats/errors.ts";
import type { MainExchange } from "../../../requests/exchange/exchange.ts";
import { route, tagged } from "../../../requests/exchange/route.ts";
import { traits } from "../../../requests/exchange/route_traits.ts";
import { reportMachine, vacuumMachine } from "../../../requests/context/machine.ts";
import {
  boolean,
  type Field,
  integer,
  readFields,
  schemaOf,
  text,
  unreadable,
} from "../../../formats/fields.ts";
import {
  checkKey,
  encodedBytes,
  keyText,
  plainBytes,
  prefixDetails,
} from "../../../formats/keys.ts";
import { vacuumIoBytesMax, vacuumIoBytesMin } from "../../../formats/limits.ts";
import {
  described,
  durationSchema,
  listSchema,
  nullable,
  objectSchema,
  time,
  versionstamp,
} from "../../../formats/schemas.ts";
import { ageText, timeText, versionstampText } from "../../../formats/times.ts";
import type { ClusterHolder, ClusterHolders, HolderList } from "./cluster_holders.ts";
import { jobResponse, type Jobs } from "./jobs.ts";
import type { LogPurge } from "./log_purge.ts";
import { retentionObject } from "./retention.ts";
import { vacuumObstacles } from "./vacuum_obstacles.ts";
import type { TypeOf } from "../../../formats/schema_types.ts";

const speed = integer(vacuumIoBytesMin, vacuumIoBytesMax);
const ioBytesPerSecond: Field<number> = {
  rule: `${speed.rule}, or 0 for no limit`,
  schema: { anyOf: [{ const: 0 }, speed.schema] },
  parse: (given) => given === 0 ? 0 : speed.parse(given),
};
const vacuumFields = {
  prefix: plainBytes,
  prefixBase64: encodedBytes,
  report: boolean,
  release: text,
  ioBytesPerSecond,
};

const releasedSchema = objectSchema("Released", { released: { const: true } });

const holderSchema = objectSchema("Holder", {
  id: described("string", "Of a snapshot pin, MEMBER/NUMBER"),
  "node?": described("string", "Node of a snapshot pin"),
  kind: {
    type: "string",
    enum: [
      "cursor",
      "stream",
      "read",
      "export",
      "backup",
      "watch",
      "copy",
      "link",
      "retention",
      "rule",
    ],
  },
  owner: described("string", "ID of a token or of a request, or prefix of a rule"),
  versionstamp,
  time,
  age: nullable(durationSchema),
  isHoldingBack: described("boolean", "True if this pin alone holds back the watermark"),
});

/** Routes of VACUUM. */
export function vacuumRoutes(
  jobs: Jobs,
  { rotation, purge, holders }: {
    readonly rotation: KeyRotation;
    readonly purge: LogPurge;
    readonly holders: ClusterHolders;
  },
) {
  return tagged("Maintenance", [
    route({
      method: "POST",
      path: "/v1/admin/vacuum",
      operation: "startVacuum",
      traits: traits.dataAdmin,
      summary: "Start a vacuum or a bloat report, or release a snapshot pin",
      body: { title: "Vacuum", ...schemaOf(vacuumFields) },
      ...jobResponse,
      others: { 200: releasedSchema },
      problems: ["not_found", "key_too_large", "refused"],
      async handle(exchange) {
        const { context } = exchange;
        const { node, database } = context;
        const { value } = await exchange.readMessage({ isOptional: true });
        const fields = readFields(vacuumFields, value);
        if (fields.release !== undefined) return release(exchange, holders, { ...fields });
        const { report, ioBytesPerSecond } = fields;
        const prefix = readPrefix(fields.prefix, fields.prefixBase64);
        const shown = prefix === undefined ? {} : prefixDetails(prefix);
        if (context.threads === undefined) node.checkVacuum();
        if (!report) {
          return jobs.start(exchange, {
            kind: "vacuum",
            parameters: { ...shown, ioBytesPerSecond },
            async run(onProgress) {
              const done = await vacuumMachine(context, { prefix, ioBytesPerSecond, onProgress });
              const retained = await vacuumObstacles(database.retention(), {
                prefix,
                holders: async () => (await holders.list()).holders,
              });
              const result = { ...done, ...retained.length > 0 && { retained } };
              if (prefix !== undefined) return result;
              const isEncrypted = node.encryption().keyId !== null;
              const keys = isEncrypted && { encryption: await rotation.run({ ioBytesPerSecond }) };
              const logRetained = await purge.run();
              return { ...result, ...keys, ...logRetained.length > 0 && { logRetained } };
            },
          });
        }
        if (ioBytesPerSecond !== undefined) {
          throw unreadable({ field: "ioBytesPerSecond" }, "a report has no such field");
        }
        return jobs.start(exchange, {
          kind: "vacuumReport",
          parameters: shown,
          run: async (onProgress) =>
            vacuumReportObject(
              await reportMachine(context, { prefix, onProgress }),
              database,
              await holders.list(),
            ),
        });
      },
    }),
    route({
      method: "GET",
      path: "/v1/admin/holders",
      operation: "getHolders",
      traits: traits.dataRead,
      summary:
        "List the snapshot pins of all nodes and the rules that retain old versions, oldest first",
      answer: objectSchema("Holders", {
        holders: listSchema(holderSchema),
        watermark: described(versionstamp, "Oldest readable version of keys without a rule"),
        watermarkTime: time,
        "missingNodes?": described(
          listSchema({ type: "string" }),
          "Nodes that did not respond, and whose pins are not listed",
        ),
      }),
      async handle(exchange) {
        const { context } = exchange;
        return exchange.answerObject(
          holdersObject(context.database, await holders.list(exchange.deadlineMs)),
        );
      },
    }),
  ]);
}

/** Returns the prefix; `undefined` if it is empty: all keys then. */
export function readPrefix(
  prefix: string | undefined,
  prefixBase64: string | undefined,
): string | undefined {
  if (prefix !== undefined && prefixBase64 !== undefined) {
    throw unreadable({ field: "prefix" }, "it cannot be combined with prefixBase64");
  }
  const given = prefix ?? prefixBase64;
  return given === undefined || given === "" ? undefined : checkKey(given);
}

async function release(
  exchange: MainExchange<TypeOf<typeof releasedSchema>>,
  holders: ClusterHolders,
  { release: id, ...others }: Record<string, unknown>,
): Promise<Response> {
  const [other] = Object.keys(others);
  if (other !== undefined) throw unreadable({ field: other }, "it cannot be combined with release");
  const { database } = exchange.context;
  if (await holders.release(String(id), exchange.deadlineMs)) {
    return exchange.answerObject({ released: true });
  }
  if (!database.holders().some((holder) => holderId(holder) === id)) {
    throw new RequestError("not_found", "No snapshot pin has this ID");
  }
  const message = String(id).startsWith("link:")
    ? "Cannot release the position of a link: use `ankylo link remove`"
    : String(id).startsWith("archive:")
    ? "Cannot release the position of an archive: repair it, or use `ankylo archive forget`"
    : "Cannot release a retention: change it with `ankylo retention set`";
  throw new RequestError("invalid_request", message, { field: "release" });
}

/** Returns the report of a vacuum as a JSON body shows it. */
export function vacuumReportObject(
  report: VacuumReport,
  database: Pick<Database, "retention">,
  holders: HolderList,
) {
  const { version, memory, levels, prefixes, totals, sizeBytes, bloat, folderBytes } = report;
  return {
    versionstamp: versionstampText(version),
    time: timeText(version),
    memory,
    levels,
    prefixes: prefixes.map(({ prefix, ...figures }) => ({
      // The name of all other prefixes has a character that is no byte.
      ...(/[^\0-\xff]/.test(prefix) ? { prefix } : prefixDetails(prefix)),
      ...figures,
    })),
    totals,
    sizeBytes,
    bloat,
    folderBytes,
    retention: retentionObject(database.retention(), false),
    ...holdersObject(database, holders),
  };
}

/** Returns all holders, the oldest version first, and the watermark. */
export function holdersObject(
  database: Pick<Database, "retention">,
  { holders, missingNodes }: HolderList,
) {
  const { oldestVersion } = database.retention();
  return {
    holders: holders.map(holderObject),
    watermark: versionstampText(oldestVersion),
    watermarkTime: timeText(oldestVersion),
    ...missingNodes.length > 0 && { missingNodes },
  };
}

function holderObject(holder: ClusterHolder) {
  const { node, kind, owner, version, ageMs, isHoldingBack } = holder;
  return {
    id: holderId(holder),
    ...node !== undefined && { node },
    kind,
    // The owner of a rule is its prefix.
    owner: kind === "rule" ? keyText(owner) ?? `base64:${latin1Bytes(owner).toBase64()}` : owner,
    versionstamp: versionstampText(version),
    time: timeText(version),
    age: ageMs === undefined ? null : ageText(ageMs),
    isHoldingBack,
  };
}

/** Returns the id of a holder as bodies show it. That of a rule contains its prefix. */
function holderId({ id, kind }: Holder): string {
  return kind === "rule" ? keyText(id) ?? id : id;
}
