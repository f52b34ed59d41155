/**
 * The narrowest `deno run` for a configuration, for `serve --print-command`.
 *
 * A package that was tampered with can do all that the process may. So the process gets the files, folders and
 * addresses that its fields name, and no others.
 *
 * 1. Files and folders follow from the shapes in the table of fields. The runtime judges a path by its name: a file
 *    may be a link, and may be replaced.
 * 2. The command works in any folder: paths are absolute, and variables of the environment become flags.
 * 3. It has no secret.
 *
 * @module
 */
import { dirname, resolve } from "node:path";
import { fileURLToPath } from "node:url";
import { chainPermissions } from "../../object_stores/credential_chain.ts";
import { pathOfTarget } from "../../config/file_urls.ts";
import { bucketVariables, openStore } from "../../object_stores/open_store.ts";
import { frontSources } from "../../threads/front_count.ts";
import { readArchives } from "../../config/archive_settings.ts";
import { readClusterSetup, threadAddress } from "../../config/cluster_settings.ts";
import {
  ConfigError,
  formatValue,
  isPath,
  type ServerConfig,
  type Setting,
} from "../../config/config.ts";
import { environmentNameOf, flagOf } from "../../config/field.ts";
import { isKeysUrl, readJwtIssuers } from "../../config/jwt_issuers.ts";
import { runtimeFlags } from "../../config/runtime_flags.ts";
import { isLoopback } from "../../config/values.ts";
import { hasProxy, proxyVariables } from "../../formats/proxy.ts";

/** A command that runs a node. */
export interface NarrowestCommand {
  /** One line for a POSIX shell. */
  readonly command: string;
  /** Things that the node cannot do with it, and that it needs. */
  readonly notes: readonly string[];
}

/**
 * Returns the command for a configuration. No file with secrets has to be there.
 *
 * @param configPath The file from which fields were read.
 * @throws {ConfigError} @throws {ArchiveError} for a wrong URL.
 */
export function narrowestCommand(
  config: ServerConfig,
  environment: (name: string) => string | undefined,
  configPath?: string,
): NarrowestCommand {
  const main = fileURLToPath(new URL("../../main.ts", import.meta.url));
  const thread = fileURLToPath(
    new URL("../../../storage/compaction/thread_worker.ts", import.meta.url),
  );
  const reader = fileURLToPath(new URL("../../../storage/env/reader_worker.ts", import.meta.url));
  const dataThread = fileURLToPath(new URL("../../threads/data_worker.ts", import.meta.url));
  const isPacked = !main.endsWith(".ts");
  const placeOf = (url: string) =>
    openStore(url, { environment: (name) => name.includes("_KEY") ? "unused" : environment(name) });
  const archives = readArchives(config).map(({ url }) => placeOf(url));
  const followed = config.text("follow");
  const places = followed === undefined ? archives : [...archives, placeOf(followed)];
  const foldersOf = (stores: typeof places) =>
    stores.flatMap(({ target }) => pathOfTarget(target) ?? []);
  const pathsOf = (shape: string) =>
    config.settings.filter((setting) => setting.field.shape === shape && isPath(setting))
      .map(({ value }) => resolve(String(value)));

  const chain = chainPermissions(environment, places.flatMap(({ region }) => region ?? []));
  const keySources = readJwtIssuers(config).flatMap(({ keys, caFile, tokenFile }) =>
    [keys, caFile, tokenFile].filter((source) => source !== undefined)
  );
  const issuers = keySources.filter(isKeysUrl).map((url) => new URL(url))
    .map(({ hostname, port, protocol }) =>
      `${hostname}:${port || (protocol === "http:" ? 80 : 443)}`
    );
  const hasFronts = config.word("httpWorkers") !== "0";
  const file = configPath === undefined ? [] : [resolve(configPath)];
  const written = [...pathsOf("DIR"), ...foldersOf(archives)];
  // Without --archive, a promoted standby archives where it followed.
  const adopted = archives.length === 0 ? foldersOf(places) : [];
  // A standby records its position and its promotion there.
  const records = foldersOf(places).flatMap((
    folder,
  ) => [`${folder}/promoted`, `${folder}/standby`]);
  // A data thread also loads the file with the version.
  const threadSources = isPacked
    ? [dataThread]
    : [...frontSources(), resolve(main, "../../deno.json")];
  const read = [
    ...written,
    ...foldersOf(places),
    ...pathsOf("FILE"),
    ...file,
    ...keySources.filter((source) => !isKeysUrl(source)),
    ...chain?.read.map((path) => resolve(path)) ?? [],
    ...isPacked ? [thread, reader] : [dirname(dirname(thread))],
    // Also under `auto`: the command may run on another machine.
    ...hasFronts ? frontSources() : [],
    ...config.number("dataThreads") > 1 ? threadSources : [],
  ];
  const buckets = places.flatMap(({ address }) => address ?? []);
  const { addresses, note } = peersOf(config);
  const words = [
    // The package brings its own Deno.
    isPacked ? Deno.execPath() : "deno",
    "run",
    ...runtimeFlags(main),
    addresses === undefined
      ? "--allow-net"
      : allow("net", [...addresses, ...buckets, ...issuers, ...chain?.net ?? []]),
    allow("read", outermost(read)),
    allow("write", outermost([...written, ...adopted, ...records])),
    // All of ours: a variable that may not be read would be ignored without a word.
    allow("env", [
      "ANKYLO_*",
      ...buckets.length > 0 ? chain?.env ?? bucketVariables : [],
      ...hasProxy(environment) ? proxyVariables : [],
    ]),
    allow("sys", ["statfs", "osUptime", "systemMemoryInfo", "cpus", ...chain?.sys ?? []]),
    ...config.text("tlsCert") === undefined ? [] : ["--allow-ffi"],
    main,
    "serve",
    ...file.flatMap((path) => ["--config", path]),
  ];
  const secrets = config.settings.filter(({ field, source }) =>
    field.isSecret && /^(flag|environment)/.test(source)
  );
  return {
    command: [...words.map(quoted), ...config.settings.flatMap(argumentsOf)].join(" "),
    notes: [
      note,
      ...addresses === undefined
        ? []
        : ["To add a link from this cluster, add the remote cluster's addresses to --allow-net."],
      "To restore from another archive, add its directory to --allow-read, or its " +
      "host to --allow-net and AWS_* to --allow-env.",
      ...buckets.length === 0 ? [] : [
        chain === undefined
          ? "The bucket needs AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY. For a profile or a role, print the command with " +
            "AWS_PROFILE or the variables of the role set; for an EC2 instance role, with AWS_EC2_METADATA_DISABLED=false."
          : "Start the node with the same AWS_* variables. A profile with SSO, credential_source or credential_process " +
            "needs further permissions.",
      ],
      "The node cannot fsync its parent directories. Before the first start: mkdir " +
      `-p -m 700 ${outermost(written).map(quoted).join(" ")} && sync`,
      ...secrets.map(({ field }) =>
        `Secrets are not printed: export ${environmentNameOf(field)} before starting the node.`
      ),
    ],
  };
}

/** Returns the addresses at which a node listens and finds other members; none if they cannot be known. */
function peersOf(config: ServerConfig): { addresses?: string[]; note: string } {
  const { peerListen, peerAdvertise, founders = [], join } = readClusterSetup(config);
  const count = config.number("dataThreads");
  // Other first members are taken to have as many threads.
  const withThreads = (first: string) =>
    Array.from({ length: count }, (_, at) => threadAddress(first, at + 1));
  // Threads call each other as peers do, and a port that the system chooses has no name yet.
  const called = count === 1 ? peerListen : peerAdvertise ?? peerListen.replace(/:0$/, "");
  const own = [config.word("listen"), ...[peerListen, called].flatMap(withThreads)];
  const etcdListen = config.text("etcdListen");
  if (etcdListen !== undefined) own.push(etcdListen);
  if (join === undefined) {
    return {
      addresses: [...own, ...founders.flatMap(({ address }) => withThreads(address))],
      note: "On all nodes, --allow-net must also include the peer address of every member " +
        "that is not in --cluster or advertises a different address.",
    };
  }
  const hosts = [...own, join].map((address) => address.replace(/:\d+$/, ""));
  const unknown = "--join does not name the other members, so --allow-net allows";
  return hosts.every((host) => isLoopback(host.replaceAll(/[[\]]/g, "")))
    ? { addresses: [...hosts], note: `${unknown} all ports of these hosts.` }
    : {
      note: `${unknown} all hosts. To restrict it, list their peer addresses and this ` +
        "node's API and peer addresses.",
    };
}

/** Returns a field as quoted arguments; none if the file or the default says the same in any folder. */
function argumentsOf(setting: Setting): string[] {
  const { field, value, source } = setting;
  if (value === undefined) return [];
  if (field.isSecret) {
    // The shell refuses to start a node that would lack it.
    return source.startsWith("flag") ? [flagOf(field), `"\${${environmentNameOf(field)}:?}"`] : [];
  }
  const given = formatValue(field, value);
  const text = isPath(setting) ? resolve(given) : field.shape === "URL"
    ? given.replaceAll(
      /(?<=(?:^|,)file:)(?!\/)/g,
      () => `//${encodeURI(resolve()).replaceAll(/[?#]/g, encodeURIComponent)}/`,
    )
    : given;
  if (text === given && !/^(flag|environment)/.test(source)) return [];
  return [flagOf(field), quoted(text)];
}

function allow(kind: string, items: readonly string[]): string {
  const wrong = items.find((item) => item.includes(","));
  if (wrong === undefined) return `--allow-${kind}=${[...new Set(items)].join(",")}`;
  const message = `Cannot allow ${JSON.stringify(wrong)}: a Deno permission cannot contain a comma`;
  throw new ConfigError("invalid_config", message);
}

/** Leaves out the paths that lie within another one. */
function outermost(paths: readonly string[]): string[] {
  return paths.filter((path) => !paths.some((other) => path.startsWith(`${other}/`)));
}

function quoted(word: string): string {
  return /^[\w@%+=:,./-]+$/.test(word) ? word : `'${word.replaceAll("'", "'\\''")}'`;
}
