/**
 * Problems of a cluster that need somebody, found in what its nodes tell.
 *
 * @module
 */
import { isFilesReport, type LinkView, type ShardView } from "../../../node/mod.ts";
import { bundleEndMs } from "../../../config/certificate_chain.ts";
import { expiryProblem } from "../../../config/certificate_health.ts";
import {
  type ClusterProblemCode,
  lostFilesRemedy,
  problemCodes,
  problemTable,
  type Remedy,
} from "../../../telemetry/problem_table.ts";
import { withTimes } from "../../../formats/errors.ts";
import {
  type BackgroundFacts,
  fencingProblems,
  jobProblems,
  quotaProblems,
  standbyProblems,
  switchoverProblems,
} from "./overview_background.ts";
import { credentialProblems } from "./overview_credentials.ts";
import type { ArchiveFigures, NodeFigures } from "./overview_figures.ts";
import { brokenLinks, shardsWithoutOracle } from "./overview_peers.ts";
import { type SettingsFacts, settingsProblems } from "./overview_settings.ts";
import type { Tolerance } from "./overview_tolerance.ts";

/** A problem, with the nodes that have it. */
export interface ClusterProblem {
  readonly code: ClusterProblemCode;
  readonly severity: "critical" | "warning";
  readonly nodes: readonly string[];
  /** One or two sentences for an operator, without a full stop. */
  readonly detail: string;
  /** The background job that it is about. */
  readonly job?: string;
  readonly nextStep: string;
  /** Path from the root of the repository. */
  readonly runbook: string;
}

/** A problem before the table has completed it. */
type Finding = Omit<ClusterProblem, "severity" | keyof Remedy> & { readonly remedy?: Remedy };

/** The facts that are judged. */
export interface ClusterFacts extends BackgroundFacts {
  readonly nodes: readonly { readonly name: string; readonly alive: boolean }[];
  readonly shards: readonly ShardView[];
  readonly archives: readonly ArchiveFigures[];
  readonly tolerance?: Tolerance;
  readonly reports?: Pick<SettingsFacts, "state" | "nowMicros">;
  /** Undefined if they were not told in time. */
  readonly links?: readonly LinkView[];
  /** Figures by the name of the node, as far as it has told them. */
  readonly told: ReadonlyMap<string, NodeFigures>;
  /** By the name of an unreachable node, why its peer certificate is not valid. */
  readonly invalidCertificates?: ReadonlyMap<string, string>;
  /** The present, and how long before its expiry the CA certificate of a link is reported. */
  readonly expiry?: { readonly nowMs: number; readonly warningMs: number };
}

/** Age of the newest archived moment from which an archive is late. */
const rpoMsMax = 60_000;
const lagMsMax = 1_000;
const linkLagMicrosMax = 60_000_000;
/** Part of the disk that should stay free. */
const freePartMin = 0.1;

/** Returns the problems, worst first. */
export function findProblems(facts: ClusterFacts): ClusterProblem[] {
  const { nodes, shards, archives, told, links = [] } = facts;
  const found: Finding[] = [];
  const add = (
    code: ClusterProblem["code"],
    nodes: readonly string[],
    detail: string,
  ) => void found.push({ code, nodes, detail });
  const silent = nodes.filter(({ alive }) => !alive).map(({ name }) => name);
  const leaderless = shards.filter(({ leader }) => leader === undefined);
  if (leaderless.length > 0) {
    const part = leaderless.length === shards.length
      ? "No shard has a leader"
      : `${leaderless.length} of ${shards.length} shards have no leader`;
    add("no_quorum", silent, part);
  }
  if (silent.length > 0) {
    add(
      "node_silent",
      silent,
      `${silent.join(", ")} ${silent.length > 1 ? "are" : "is"} unreachable`,
    );
  }
  const blocked = shardsWithoutOracle(facts);
  if (blocked.length > 0) {
    const leaders = [...new Set(blocked.flatMap(({ leader }) => leader ?? []))].sort();
    const part = `${blocked.length} of ${shards.length} shards take no writes`;
    add("oracle_unreachable", leaders, `${part}: ${leaders.join(", ")} cannot reach a meta leader`);
  }
  for (const { ends, isRelayed } of brokenLinks(facts)) {
    const effect = isRelayed ? "other nodes relay its traffic" : "no other node relays its traffic";
    add("peer_link_down", ends, `The connection between ${ends.join(" and ")} is down; ${effect}`);
  }
  const late = shards.filter(({ state }) => state === "lagging");
  if (late.length > 0) {
    const names = late.flatMap(({ replicas }) =>
      replicas.filter(({ isAlive, lagMs = Infinity }) => isAlive && lagMs > lagMsMax)
        .map(({ node }) => node)
    );
    const some = late.length === 1 ? `Shard ${late[0].id} has` : `${late.length} shards have`;
    add("shard_lagging", [...new Set(names)], `${some} a lagging replica`);
  }
  for (const [name, { damage, shortage, clockProblem, slowSyncMs, disk }] of told) {
    if (damage !== null && isFilesReport(damage)) {
      const detail = `Data files on ${name} were lost: ${damage}`;
      found.push({ code: "data_damaged", nodes: [name], detail, remedy: lostFilesRemedy });
    } else if (damage !== null) {
      add("data_damaged", [name], `Data on ${name} is corrupt: ${damage}`);
    }
    if (shortage !== null) add("disk_full", [name], `The disk of ${name} is full: ${shortage}`);
    if (clockProblem !== null) add("clock_wrong", [name], `${name}: ${clockProblem}`);
    if (slowSyncMs !== undefined) {
      add(
        "disk_slow",
        [name],
        `Disk syncs on ${name} are slow (${slowSyncMs} ms), which delays writes and elections`,
      );
    }
    const { totalBytes = null, freeBytes = null } = disk ?? {};
    if (shortage !== null || totalBytes === null || freeBytes === null) continue;
    const freePart = freeBytes / totalBytes;
    if (freePart >= freePartMin) continue;
    add("disk_filling", [name], `The disk of ${name} has ${Math.round(freePart * 100)} % left`);
  }
  // A fenced cluster has stopped archiving on purpose.
  const isFenced = facts.told.values().some(({ fencedBy }) => fencedBy !== undefined);
  for (const { target, phase, rpoMs, waiting, lastDrill } of archives) {
    // After a start of all nodes an archive is watched and compared first, which is no reason to worry.
    const isLate = phase === "shipping" && rpoMs !== null && rpoMs > rpoMsMax;
    if (phase === "silent" && !isFenced) {
      add("archive_late", [], `No archiver is responding for ${target}`);
    }
    const why = waiting === null ? "" : `: ${waiting}`;
    if (phase === "waiting") add("archive_late", [], `Archiving to ${target} is stalled${why}`);
    if (isLate) {
      add("archive_late", [], `The archive ${target} is ${Math.round(rpoMs / 1_000)} s behind`);
    }
    if (lastDrill?.passed === false) {
      add("drill_failed", [], `The last restore drill from ${target} failed`);
    }
  }
  for (const { name, copies } of links.filter(({ isFirstCopy }) => isFirstCopy)) {
    const part = copies.find(({ direction }) => direction === "in")?.part;
    const progress = part === undefined ? "" : ` (${Math.floor(100 * part)} %)`;
    const detail = `The first copy from ${name} is incomplete${progress}, so no data is served`;
    add("link_first_copy", [], detail);
  }
  for (const { name, state, reason, detail = reason, lagMicros, differingCount = 0 } of links) {
    if (differingCount > 0) {
      const keys = differingCount === 1
        ? "1 key that differs"
        : `${differingCount} keys that differ`;
      add("link_differs", [], `The last check of the link to ${name} found ${keys}`);
    }
    if (state !== "running" && state !== "copying") {
      const why = detail === undefined ? "" : `: ${withTimes(detail)}`;
      add("link_stopped", [], `The link to ${name} is ${state}${why}`);
    } else if (state === "running" && lagMicros > linkLagMicrosMax) {
      add("link_late", [], `The link to ${name} is ${Math.round(lagMicros / 1e6)} s behind`);
    }
  }
  for (const [name, { certificateProblems = [] }] of told) {
    for (const { code, detail } of certificateProblems) add(code, [name], `On ${name}, ${detail}`);
  }
  for (const [name, why] of facts.invalidCertificates ?? []) {
    add("certificate_expired", [name], `On ${name}, the peer certificate ${why}`);
  }
  for (const { name, ca } of links) {
    const endMs = bundleEndMs(ca);
    if (endMs === undefined || facts.expiry === undefined) continue;
    const title = `The CA certificate of the link to ${name}`;
    const problem = expiryProblem(title, { ...facts.expiry, endMs });
    if (problem !== undefined) add(problem.code, [], problem.detail);
  }
  if (facts.reports !== undefined) found.push(...settingsProblems({ ...facts, ...facts.reports }));
  found.push(...facts.tolerance?.problems ?? []);
  found.push(...credentialProblems(facts), ...switchoverProblems(facts), ...fencingProblems(facts));
  found.push(...standbyProblems(facts), ...quotaProblems(facts), ...jobProblems(facts, found));
  const rankOf = (code: Finding["code"]) => problemCodes.indexOf(code);
  return found.sort((left, right) => rankOf(left.code) - rankOf(right.code)).map(completed);
}

function completed({ code, remedy = problemTable[code], ...rest }: Finding): ClusterProblem {
  const { severity } = problemTable[code];
  const { nextStep, runbook } = remedy;
  return { code, severity, ...rest, nextStep, runbook: `docs/runbooks/${runbook}` };
}
