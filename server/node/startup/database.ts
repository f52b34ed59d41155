/**
 * Builds the database that clients use, and the services that work through it.
 *
 * @module
 */
import type { LocalDatabase } from "../../../sharding/shard/database_local.ts";
import { JobTracker } from "../../../storage/env/mod.ts";
import { type DatabaseLimits, openClientDatabase } from "../client_database.ts";
import { JobMonitor } from "../job_monitor.ts";
import { jobSources } from "../job_sources.ts";
import { buildLinks, type LinkService } from "../link_data.ts";
import { MaintenanceTasks } from "../maintenance_tasks.ts";
import type { NodeConfig } from "../node_config.ts";
import type { NodeParts } from "../node_parts.ts";
import { Upgrade } from "../upgrade.ts";
import type { Environment } from "./environment.ts";

/** The inputs of {@linkcode buildDatabase}. */
export interface DatabaseInputs {
  readonly config: Pick<NodeConfig, "nodeName" | "hasEtcdPort" | "links" | "options">;
  readonly parts: NodeParts;
}

/** The database, and the services above it. */
export interface DatabaseServices {
  readonly database: LocalDatabase;
  readonly limits: DatabaseLimits;
  readonly maintenance: MaintenanceTasks;
  readonly links: LinkService;
  readonly upgrade: Upgrade;
  readonly jobs: JobMonitor;
  /** The state of the job that rewrites tables with a new encryption key. */
  readonly keyRotation: JobTracker;
}

/** Builds the database and the services without starting them. */
export function buildDatabase(
  env: Environment,
  { config, parts }: DatabaseInputs,
): DatabaseServices {
  const limits = { resultSizeBytesMax: config.options?.resultSizeBytesMax };
  const database = openClientDatabase(config, parts, limits);
  const maintenance = new MaintenanceTasks(env, { parts, database });
  const links = buildLinks(env, { parts, database, config: config.links });
  const keyRotation = new JobTracker();

  const jobs = new JobMonitor(env.clock, env.options.raft);
  for (const source of jobSources(parts)) jobs.add(source);
  jobs.add(() => maintenance.jobs());
  jobs.add(() => [["key_rotation", keyRotation]]);
  jobs.add(() => links.admin.jobs());
  return { database, limits, maintenance, links, upgrade: new Upgrade(parts), jobs, keyRotation };
}
