/**
 * Collects the values that a node reports to its cluster, as the scopes in `config/fields.ts` declare, and checks
 * them against the last reports in its data directory.
 *
 * @module
 */
import { ignoring, type NamedKey, noKeyId } from "../../storage/env/mod.ts";
import { StorageError } from "../../storage/mod.ts";
import { Fingerprints } from "../requests/access/fingerprints.ts";
import { whyRestartRefused } from "../requests/access/member_admission.ts";
import { RootTokens } from "../requests/access/root_tokens.ts";
import { ConfigError, refuse, type ServerConfig } from "../config/config.ts";
import { equalFields } from "../config/equal_settings.ts";
import { type ConfigField, flagOf } from "../config/field.ts";
import { type JwtIssuer, jwtRulesDigest } from "../config/jwt_issuers.ts";
import { readKeyFile } from "../config/key_file.ts";
import { memoryLimitOf } from "../config/memory_settings.ts";
import type { SettingName } from "../config/settings.ts";
import { withoutSecrets } from "../config/values.ts";
import { storedMetaState } from "../node/lifecycle.ts";
import type { OwnSettings, OwnSettingsSource, OwnValue } from "../node/mod.ts";
import type { ConfiguredArchive } from "./archives.ts";
import type { Host } from "./host.ts";
import { type AssembleOptions, isMainThread } from "./options.ts";

/** What a node tells its cluster about its configuration. */
export interface OwnConfiguration {
  readonly rootTokens: RootTokens;
  readonly settings: OwnSettingsSource;
}

interface ReportInputs {
  readonly host: Host;
  readonly archives: readonly ConfiguredArchive[];
  readonly jwtIssuers: readonly JwtIssuer[];
}

/** @throws {ConfigError} if the node has lost a protection that other members have. */
export function openOwnConfiguration(
  options: AssembleOptions,
  inputs: ReportInputs,
): OwnConfiguration {
  const { config, credentials } = options;
  const reinstatedIds = config.text("reinstateToken")?.split(",");
  const rootTokens = new RootTokens(credentials.tokens, reinstatedIds);
  const values: OwnSettings = {
    ...storedSettingsOf(config),
    ...equalSettingsOf(options, inputs),
    allowWeaker: weakenedNames(config),
    ...reinstatedIds && { reinstateToken: reinstatedIds },
  };
  // The main thread reports for the process.
  if (!isMainThread(options)) return { rootTokens, settings: () => values };
  const secrets = secretsOf(options, inputs);
  const fingerprints = new Fingerprints();
  const settings: OwnSettingsSource = (key) => ({
    ...values,
    ...Object.fromEntries(
      secrets.map(([name, list]) => [name, list.map((secret) => fingerprints.of(secret, key))]),
    ),
    accessTokenFile: rootTokens.entries(key),
  });
  // Opening the directory reports damage and missing keys.
  const state = ignoring(StorageError, () => storedMetaState(inputs.host));
  const node = { name: config.word("name"), settings: settings() };
  const refusal = state && whyRestartRefused(node, state);
  if (refusal !== undefined) throw new ConfigError("invalid_config", `Cannot start: ${refusal}`);
  return { rootTokens, settings };
}

/** Returns the node's own values of the settings that the cluster can store, and the memory that they must fit. */
export function storedSettingsOf(config: ServerConfig): OwnSettings {
  const memoryLimit = memoryLimitOf(config);
  const values = Object.fromEntries(config.settings.flatMap(({ field, value, source }) => {
    const hasOpinion = value !== undefined && !(field.isBackupPolicy && source === "default");
    return field.scope === "stored" && hasOpinion ? [[field.name, value]] : [];
  }));
  return { ...values, ...Number.isFinite(memoryLimit) && { memoryLimit } };
}

/** Returns the values of the settings that must be equal, except for secrets. An unset one is `false`. */
function equalSettingsOf(
  { config }: AssembleOptions,
  { archives, jwtIssuers }: ReportInputs,
): OwnSettings {
  const tlsMode = config.text("peerTlsMode") === "optional" ? "optional" : "required";
  const follow = config.text("follow");
  const normalized: Partial<Record<string, OwnValue>> = {
    archive: archives.map(({ target }) => target).sort(),
    jwtIssuersFile: jwtIssuers.length > 0 && jwtRulesDigest(jwtIssuers),
    // A member that joins a standby does not need it.
    follow: follow && withoutSecrets(follow).replace(/\/$/, ""),
    peerTlsMode: config.text("peerTlsCert") === undefined ? undefined : tlsMode,
  } satisfies Partial<Record<SettingName, unknown>>;
  const hasEtcdPort = config.text("etcdListen") !== undefined;
  return Object.fromEntries(config.settings.flatMap(({ field, value }) => {
    const isCompared = field.scope === "equal" && field.secret === undefined &&
      (field.appliesTo !== "etcd" || hasEtcdPort);
    // Paths differ between machines.
    const plain = field.shape === "FILE" ? value !== undefined : value ?? false;
    const reported = field.name in normalized ? normalized[field.name] : plain;
    return isCompared && reported !== undefined ? [[field.name, reported]] : [];
  }));
}

/** Returns the secrets that are read once, the current one of each setting first. */
function secretsOf(
  { config, credentials: { clusterSecret, previousClusterSecret } }: AssembleOptions,
  { host, archives }: ReportInputs,
): readonly (readonly [SettingName, readonly string[]])[] {
  const textsOf = (keys: readonly NamedKey[]): string[] =>
    keys.map(({ id, bytes }) => `${id}:${bytes.toHex()}`);
  const dataKeys = host.disk.keys?.list() ?? [];
  const secrets: [SettingName, string[]][] = [
    ["clusterSecretFile", [clusterSecret, previousClusterSecret?.secret ?? ""].filter(Boolean)],
    ["encryptionKeyFile", textsOf(dataKeys)],
  ];
  if (archives.length === 0 && config.text("follow") === undefined) return secrets;
  const path = config.text("archiveKeyFile");
  const ownKeys = path === undefined || path === noKeyId
    ? []
    : readKeyFile(path, { mayLackIds: true });
  // An archive identifies a key by its bytes alone.
  const archiveKeys = (path === undefined ? dataKeys : ownKeys).map(({ bytes }) => bytes.toHex());
  return [...secrets, ["archiveKeyFile", archiveKeys]];
}

/** Returns the names of the settings in `--allow-weaker`. @throws {ConfigError} */
function weakenedNames(config: ServerConfig): readonly string[] {
  const wordOf = (field: ConfigField): string => flagOf(field).slice(2);
  const fields = equalFields.filter(({ protection }) => protection !== undefined);
  return (config.text("allowWeaker")?.split(",") ?? []).map((word) => {
    const field = fields.find((one) => wordOf(one) === word || one.name === word);
    if (field !== undefined) return field.name;
    throw refuse(config, "allowWeaker", `expected any of ${fields.map(wordOf).join(", ")}`);
  });
}
