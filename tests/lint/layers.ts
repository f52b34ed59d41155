/**
 * The order of the source folders and the entry points of the modules. The lint plugin checks every
 * import against it, type imports included. ARCHITECTURE.md explains the layers.
 *
 * @module
 */

/**
 * Every source folder, lowest layer first. A file imports from its own layer and from earlier ones.
 * Folders in one row may import each other. A row that names a file overrides the file's folder.
 */
const layers: readonly (readonly string[])[] = [
  ["storage/env"],
  ["storage/model"],
  ["storage/log"],
  ["storage/mvcc"],
  ["storage/memtable"],
  ["storage/sstable"],
  ["storage/cache"],
  ["storage/reads"],
  ["storage/merge"],
  ["storage/lsm"],
  ["storage/compaction"],
  ["storage/transfer"],
  ["storage"],
  ["storage/archive"],
  ["storage/mod.ts", "storage/definitions.ts"],

  ["consensus/errors.ts"],
  ["consensus/raft"],
  ["consensus/log"],
  ["consensus/peers"],
  ["consensus/group"],
  ["consensus"],

  ["sharding/shard/model"],
  ["sharding/shard/rpc"],
  ["sharding/shard/documents"],
  ["sharding/shard/patches"],
  ["sharding/shard/conflicts"],
  ["sharding/shard/legacy"],
  ["sharding/shard/indexes"],
  [
    "sharding/shard/commands",
    "sharding/shard/legacy/arithmetic.ts",
    "sharding/shard/legacy/value_checks.ts",
  ],
  ["sharding/shard/statistics"],
  ["sharding/shard/api"],
  ["sharding/shard/replica"],
  ["sharding/shard/query"],
  ["sharding/shard/watch"],
  ["sharding/shard/maintenance", "sharding/shard/legacy/index_upgrader.ts"],
  ["sharding/shard/reads"],
  ["sharding/shard/leases"],
  ["sharding/shard/writes"],
  ["sharding/shard"],
  ["sharding/cluster/state", "sharding/legacy/event_reasons.ts"],
  ["sharding/cluster/directory"],
  ["sharding/cluster/bootstrap"],
  ["sharding/cluster"],
  ["sharding/legacy"],
  ["sharding/placement"],
  ["sharding/router"],
  ["sharding/resharding"],
  ["sharding/backup"],

  ["server/backup"],
  ["server/backup/policy"],
  ["server/backup/restore"],
  ["server/legacy/backup"],
  ["server/backup/archiving"],
  ["server/backup/readiness.ts"],
  ["server/backup/standby"],
  ["server/backup/switchover"],
  ["server/backup/switchover_procedure.ts"],
  ["server/backup/fencing"],
  ["server/links"],
  ["server/node/files"],
  ["server/node/admin"],
  ["server/node", "server/node/startup"],

  [
    "client",
    "client/adapters",
    "client/arguments",
    "client/changes",
    "client/connection",
    "client/core",
    "client/documents",
    "client/http",
    "client/http/undici",
    "client/in_memory",
    "client/keys",
    "client/locks",
    "client/queries",
    "client/queues",
    "client/runtimes",
    "client/schemas",
    "client/transactions",
    "client/types",
  ],

  ["server/transport/etcd_http2"],
  ["server/formats"],
  ["server/transport/thread_channels"],
  ["server/queues/formats", "server/legacy/queues"],
  ["server/config"],
  ["server/telemetry"],
  ["server/queues"],
  ["server/object_stores"],
  ["server/api/archive_tasks"],
  ["server/requests/admission"],
  ["server/transport/http_listener", "server/requests/context"],
  ["server/requests/access", "server/requests/access/jwt"],
  ["server/legacy/token_ids.ts"],
  ["server/requests/exchange"],
  ["server/requests/forwarding"],
  ["server/requests/pipeline"],
  ["server/api/openapi"],
  ["server/api/dashboard/core", "server/api/dashboard/style"],
  ["server/api/dashboard/parts"],
  ["server/api/dashboard/places"],
  ["server/api/dashboard"],
  ["server/api/routes/keys", "server/api/routes/queues"],
  ["server/api/routes/admin"],
  ["server/api/routes/tenants"],
  ["server/api/routes/monitoring"],
  ["server/api/kv_connect"],
  ["server/api/etcd"],
  ["server/threads"],
  ["server", "server/assembly"],
  ["server/cli/support", "server/cli/cli_io.ts"],
  ["server/cli/import"],
  ["server/cli/keys"],
  ["server/cli/admin"],
  ["server/cli/setup"],
  ["server/cli/cluster"],
  ["server/cli/backup", "server/cli/undo"],
  ["server/cli/tools"],
  ["server/cli"],
  ["server/main.ts", "server/threads/data_worker.ts"],

  ["mod.ts", "deploy", "deploy/helm", "deploy/npm", "deploy/release"],
  ["docs/examples"],
];

/** A range of layers that hides its files behind entry points. */
interface Module {
  readonly name: string;
  /** Matches its files. The first module that matches a file owns it. */
  readonly files: RegExp;
  /** The only files that other modules may import. */
  readonly entryPoints: readonly string[];
  /** Names of the modules that it may import. */
  readonly uses: readonly string[];
  /** It runs in the simulator, so only its adapters may call the host. */
  readonly isDeterministic?: true;
}

const modules: readonly Module[] = [
  {
    name: "env",
    files: /^storage\/env\//,
    entryPoints: ["storage/env/mod.ts", "storage/env/definitions.ts", "storage/env/invariant.ts"],
    uses: [],
    isDeterministic: true,
  },
  {
    name: "storage",
    files: /^storage\//,
    entryPoints: ["storage/mod.ts", "storage/log/mod.ts", "storage/definitions.ts"],
    uses: ["env"],
    isDeterministic: true,
  },
  {
    name: "consensus",
    files: /^consensus\//,
    entryPoints: ["consensus/mod.ts", "consensus/definitions.ts"],
    uses: ["env", "storage"],
    isDeterministic: true,
  },
  {
    name: "node",
    files: /^(sharding|server\/(backup|legacy\/backup|links|node))\//,
    entryPoints: [
      "server/node/mod.ts",
      "server/node/lifecycle.ts",
      "server/node/definitions.ts",
      "server/node/defaults.ts",
      "server/node/values.ts",
    ],
    uses: ["env", "storage", "consensus"],
    isDeterministic: true,
  },
  {
    name: "client",
    files: /^client\//,
    entryPoints: [
      "client/mod.ts",
      "client/memory.ts",
      "client/http/default_web.ts",
      "client/keyv.ts",
      "client/testing.ts",
      "client/transport.ts",
      "client/unstorage.ts",
    ],
    uses: [],
  },
  {
    name: "server",
    files: /^server\//,
    entryPoints: ["server/mod.ts"],
    uses: ["env", "node", "client"],
  },
  { name: "examples", files: /^docs\/examples\//, entryPoints: [], uses: [] },
  {
    name: "package",
    files: /^(deploy\/|mod\.ts$)/,
    entryPoints: ["mod.ts"],
    uses: ["client", "server"],
  },
];

/** Wires the modules together, and so may import the entry point of each. */
const compositionRoot = /^server\/(assemble\.ts$|assembly\/)/;

/** The only file of `sharding/` that `server/backup/` may import. */
const backupInterface = "sharding/backup/mod.ts";

/** Tells whether other modules may import a file. Paths are relative to the repository's root. */
export function isEntryPoint(path: string): boolean {
  return moduleOf(path)?.entryPoints.includes(path) ?? false;
}

/** Tells whether a file may use real time, randomness, threads, files or sockets. */
export function mayCallHost(path: string): boolean {
  return !moduleOf(path)?.isDeterministic || /_(system|deno|worker)\.ts$/.test(path);
}

/** Returns why an import is not allowed, or undefined. Only relative specifiers are checked. */
export function judgeImport(importer: string, specifier: string): string | undefined {
  if (!specifier.startsWith("./") && !specifier.startsWith("../")) return undefined;
  const target = resolvePath(importer, specifier);
  if (importer.startsWith("tests/") || target === "deno.json") return undefined;
  const reason = layerViolation(importer, target) ?? moduleViolation(importer, target) ??
    backupViolation(importer, target);
  return reason && `Cannot import ${target} from ${importer}: ${reason}`;
}

/** Resolves a relative specifier against the file that holds it. */
export function resolvePath(importer: string, specifier: string): string {
  const parts = importer.split("/").slice(0, -1);
  for (const part of specifier.split("/")) {
    if (part === "..") parts.pop();
    else if (part !== ".") parts.push(part);
  }
  return parts.join("/");
}

function layerViolation(importer: string, target: string): string | undefined {
  const unlisted = [importer, target].find((path) => layerOf(path) < 0);
  if (unlisted !== undefined) return `tests/lint/layers.ts has no layer for ${unlisted}`;
  return layerOf(target) > layerOf(importer) ? "it is in a higher layer" : undefined;
}

function moduleViolation(importer: string, target: string): string | undefined {
  const from = moduleOf(importer);
  const to = moduleOf(target);
  if (from === undefined || to === undefined) return "tests/lint/layers.ts has no module for it";
  if (from === to) {
    const isOwn = target === `${folderOf(importer)}/mod.ts` && !isEntryPoint(importer);
    return isOwn ? "it is this module's own entry point; import the declaring file" : undefined;
  }
  if (!compositionRoot.test(importer) && !from.uses.includes(to.name)) {
    return `${from.name} does not depend on ${to.name}`;
  }
  return isEntryPoint(target) ? undefined : `use ${to.entryPoints.join(" or ")}`;
}

function backupViolation(importer: string, target: string): string | undefined {
  const crosses = importer.startsWith("server/backup/") && target.startsWith("sharding/");
  return crosses && target !== backupInterface ? `use ${backupInterface}` : undefined;
}

function layerOf(path: string): number {
  const own = layers.findIndex((layer) => layer.includes(path));
  return own >= 0 ? own : layers.findIndex((layer) => layer.includes(folderOf(path)));
}

function moduleOf(path: string): Module | undefined {
  return modules.find(({ files }) => files.test(path));
}

function folderOf(path: string): string {
  return path.split("/").slice(0, -1).join("/");
}
