/**
 * `ankylo vacuum`: drops old versions now, shows their size, and ends what keeps them.
 *
 * @module
 */
import type { Command } from "commander";
import type { NodeKeys } from "../../requests/access/key_rotation.ts";
import { parseDurationMs } from "../../formats/times.ts";
import { CliError, usageError } from "../support/cli_error.ts";
import type { CliIo } from "../cli_io.ts";
import { runJob } from "../support/job_follower.ts";
import { prefixBase64Help, prefixShown } from "../support/key_argument.ts";
import {
  ageText,
  grouped,
  printJson,
  printPairs,
  printTable,
  sizeText,
  visible,
} from "../support/output.ts";
import { clientOf, type KeyVerbOptions, size, withServer } from "../support/verb_options.ts";
import type { VacuumReport } from "../../node/mod.ts";

interface VacuumOptions extends KeyVerbOptions {
  readonly prefix?: string;
  readonly report?: boolean;
  readonly release?: string;
  readonly holders?: boolean;
  readonly ioLimit?: number;
}

const route = "/v1/admin/vacuum";
const holdersRoute = "/v1/admin/holders";

export function defineVacuum(command: Command, io: CliIo): void {
  command
    .option("-p, --prefix <prefix>", "only keys with this prefix")
    .option("--key-base64", prefixBase64Help)
    .option("--io-limit <size>", "I/O limit in bytes per second", size)
    .option(
      "--report",
      "report live, dead and pinned (held) versions by level and prefix, without vacuuming",
    )
    .option(
      "--holders",
      "list the snapshot pins of all nodes that retain old versions, without vacuuming",
    )
    .option("--release <id>", "release a snapshot pin by its ID, as shown by --holders");
  withServer(command, [
    "vacuum",
    "vacuum --prefix session/ --io-limit 16MiB",
    "vacuum --report",
    "vacuum --holders",
    "vacuum --release node2/42",
  ]);
  command.action((options: VacuumOptions) => runVacuum(io, options));
}

async function runVacuum(io: CliIo, options: VacuumOptions): Promise<void> {
  const { prefix, report, release, holders, ioLimit } = options;
  const actions = [report, holders, release].filter((given) => given !== undefined);
  if (actions.length > 1) {
    throw usageError("Use only one of --report, --holders and --release");
  }
  if (ioLimit !== undefined && actions.length > 0) {
    throw usageError("--io-limit cannot be combined with --report, --holders or --release");
  }
  if (prefix !== undefined && (holders === true || release !== undefined)) {
    throw usageError("--prefix cannot be combined with --holders or --release");
  }
  if (holders === true) return await showHolders(io, options);
  if (release !== undefined) return await releaseHolder(io, release, options);
  const client = clientOf(io, options);
  const keys = options.keyBase64 === true ? { prefixBase64: prefix } : { prefix };
  if (report === true) {
    const body = { ...keys, report: true };
    const found = await runJob(io, client, { path: route, name: "report", body });
    // The holders of this moment matter, not those at the start of the walk.
    const { holders, missingNodes } = await client.json<HoldersView>(holdersRoute);
    const shown = { ...found, holders, missingNodes };
    return options.output === "json" ? await printJson(io, shown) : await printReport(io, shown);
  }
  const body = { ...keys, ioBytesPerSecond: ioLimit };
  const result = await runJob(io, client, { path: route, name: "vacuum", body });
  if (options.output === "json") return await printJson(io, result);
  await printPairs(io, resultPairs(result));
  for (const reason of (result.retained ?? []) as readonly string[]) {
    await io.write(`deleted values may remain: ${visible(reason)}\n`);
  }
  for (const reason of (result.logRetained ?? []) as readonly string[]) {
    await io.write(`deleted values may remain in the Raft log: ${reason}\n`);
  }
  if (result.encryption !== undefined) await printKeys(io, result.encryption as KeysByNode);
  if (result.droppedCount !== 0) return;
  await io.write(
    "old versions and deleted keys are kept for the retention period: see `ankylo " +
      "vacuum --report`.\nTo make them reclaimable now, run `ankylo retention set PREFIX 0s`\n",
  );
}

type KeysByNode = Readonly<Record<string, NodeKeys | null>>;

/** Prints the keys that each node still needs. */
async function printKeys(io: CliIo, nodes: KeysByNode): Promise<void> {
  const rows = Object.entries(nodes).map(([name, node]) => [
    name,
    node === null
      ? "no response"
      : keysText(node) + (node.reason === null ? "" : `; ${node.reason}`),
  ]);
  await printTable(io, ["node", "encryption keys"], rows);
  const ids = new Set(
    Object.values(nodes).flatMap((node) => node ? Object.keys(node.bytesByKeyId) : ""),
  );
  if (ids.size === 1 && new Set(Object.values(nodes).map((node) => node?.fingerprint)).size > 1) {
    const found = Object.entries(nodes).map(([name, node]) => `${name} ${node?.fingerprint}`);
    return await io.write(
      `keep all keys: the key ${[...ids]} differs between nodes ` +
        `(${found.join(", ")}); add the same new key as the first line on every node, and keep ` +
        "a copy of each file\n",
    );
  }
  // A node that has not finished may have obsolete files under an old key, which its sizes do not show.
  const isUnfinished = Object.values(nodes)
    .some((node) => node?.isWorking || typeof node?.reason === "string");
  await io.write(
    ids.size === 1 && !isUnfinished
      ? `all data on all nodes uses the key ${[...ids]}; backups may need older keys\n`
      : "keep all keys: start every node with the same key file, and vacuum again\n",
  );
}

/** Returns the sizes by key for people. */
export function keysText({ bytesByKeyId }: Pick<NodeKeys, "bytesByKeyId">): string {
  return Object.entries(bytesByKeyId).map(([id, bytes]) => `${id} ${sizeText(bytes)}`).join(", ");
}

async function showHolders(io: CliIo, options: VacuumOptions): Promise<void> {
  const answer = await clientOf(io, options).json(holdersRoute);
  if (options.output === "json") return await printJson(io, answer);
  await printHolders(io, answer as HoldersView);
  await io.write(`watermark ${answer.watermark} (${answer.watermarkTime})\n`);
}

async function releaseHolder(io: CliIo, id: string, options: VacuumOptions): Promise<void> {
  const answer = await clientOf(io, options).json(route, { method: "POST", json: { release: id } });
  if (answer.released === false) {
    throw new CliError("not_found", `Cannot release ${id}: no snapshot pin has this ID`);
  }
  if (options.output === "json") return await printJson(io, answer);
  await io.write("released\n");
}

/** Versions by their state. */
export type VersionFigures = Partial<VacuumReport["totals"]>;

/** A holder of old versions. */
export interface HolderView {
  readonly id: string;
  readonly kind: string;
  readonly owner?: string;
  readonly versionstamp?: string;
  readonly time?: string;
  /** As a duration, or in milliseconds. */
  readonly age?: string | number | null;
  readonly isHoldingBack?: boolean;
}

/** The holders of a cluster. */
export interface HoldersView {
  readonly holders?: readonly HolderView[];
  readonly missingNodes?: readonly string[];
}

/** The report of a VACUUM. */
export interface VacuumReportView extends HoldersView {
  /** Versions that are not in a file yet. */
  readonly memory?: VersionFigures;
  readonly levels?: readonly (VersionFigures & { level: number; tableCount?: number })[];
  readonly prefixes?: readonly (VersionFigures & { prefix?: string; prefixBase64?: string })[];
  readonly totals?: VersionFigures;
  readonly bloat?: number | null;
  readonly sizeBytes?: number;
  readonly folderBytes?: number;
}

const figureHead = ["live", "live size", "dead", "dead size", "held", "held size"];

/** Prints a report for people. */
export async function printReport(io: CliIo, report: VacuumReportView): Promise<void> {
  const { prefixes = [] } = report;
  await io.write("by level\n");
  await printTable(io, ["level", "files", ...figureHead], levelRows(report));
  await io.write("by prefix\n");
  await printTable(
    io,
    ["prefix", ...figureHead],
    prefixes.map(({ prefix, prefixBase64, ...figures }) => [
      prefix === "" ? "(none)" : prefixShown({ prefix, prefixBase64 }),
      ...figureCells(figures),
    ]),
  );
  await io.write("total\n");
  await printPairs(io, totalPairs(report));
  await printHolders(io, report);
}

/** Returns a row for the memory and one for each level with files. */
function levelRows({ memory, levels = [] }: VacuumReportView): string[][] {
  const rows = levels.filter(({ tableCount }) => tableCount !== 0)
    .map(({ level, tableCount, ...figures }) => [
      String(level),
      count(tableCount),
      ...figureCells(figures),
    ]);
  return memory === undefined ? rows : [["memory", "", ...figureCells(memory)], ...rows];
}

function totalPairs(report: VacuumReportView): [string, string][] {
  const { totals = {}, bloat, sizeBytes, folderBytes } = report;
  const cells = figureCells(totals);
  const pairs: [string, string][] = figureHead.map((name, index) => [name, cells[index]]);
  if (sizeBytes !== undefined) pairs.push(["SSTable files", sizeText(sizeBytes)]);
  if (folderBytes !== undefined) pairs.push(["SSTable directories", sizeText(folderBytes)]);
  if (typeof bloat !== "number") return pairs;
  const isAllDead = bloat > 0 && bloat === sizeBytes;
  const ratio = `${bloat.toFixed(2)} times the live size`;
  pairs.push(["bloat", isAllDead ? "the files hold no live data" : ratio]);
  return pairs;
}

/** Prints the holders of old versions. Those that the watermark waits for come first. */
export async function printHolders(
  io: CliIo,
  { holders = [], missingNodes }: HoldersView,
): Promise<void> {
  await io.write("snapshot pins\n");
  const ordered = [
    ...holders.filter(({ isHoldingBack }) => isHoldingBack === true),
    ...holders.filter(({ isHoldingBack }) => isHoldingBack !== true),
  ];
  await printTable(
    io,
    ["kind", "id", "owner", "age", "version", "time", "blocks vacuum"],
    ordered.map(({ kind, id, owner, age, versionstamp, time, isHoldingBack }) => [
      kind,
      id,
      owner ?? "",
      ageCell(age),
      versionstamp ?? "",
      time ?? "",
      isHoldingBack === true ? "yes" : "",
    ]),
  );
  if (missingNodes !== undefined) {
    await io.write(`no response from ${missingNodes.join(", ")}: pins there are not listed\n`);
  }
  if (ordered.some(({ isHoldingBack, age }) => isHoldingBack && age)) {
    await io.write("to end a pin, run `ankylo vacuum --release ID`\n");
  }
}

/** Returns the result of a VACUUM as named values for people. */
export function resultPairs(result: Readonly<Record<string, unknown>>): [string, string][] {
  const known: readonly (readonly [string, string, (value: number) => string])[] = [
    ["droppedCount", "versions dropped", (value) => grouped(value)],
    ["droppedBytes", "size dropped", sizeText],
    ["tableCount", "files rewritten", (value) => grouped(value)],
    ["readBytes", "read", sizeText],
    ["writtenBytes", "written", sizeText],
    ["sizeBytesBefore", "size before", sizeText],
    ["sizeBytesAfter", "size after", sizeText],
  ];
  return known.flatMap(([name, label, text]): [string, string][] => {
    const value = result[name];
    return typeof value === "number" ? [[label, text(value)]] : [];
  });
}

function figureCells(figures: VersionFigures): string[] {
  const { liveCount, liveBytes, deadCount, deadBytes, heldCount, heldBytes } = figures;
  return [
    count(liveCount),
    bytes(liveBytes),
    count(deadCount),
    bytes(deadBytes),
    count(heldCount),
    bytes(heldBytes),
  ];
}

function count(value: number | undefined): string {
  return value === undefined ? "" : grouped(value);
}

function bytes(value: number | undefined): string {
  return value === undefined ? "" : sizeText(value);
}

function ageCell(age: string | number | null | undefined): string {
  if (age === undefined || age === null) return "";
  const ageMs = typeof age === "number" ? age : parseDurationMs(age);
  return ageMs === undefined ? String(age) : ageText(ageMs);
}
