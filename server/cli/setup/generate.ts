/**
 * Writes the directory of a secure cluster, for `ankylo gen cluster` and `ankylo cluster --secure`.
 *
 * Of a node's existing files, only its certificate is ever replaced. All nodes are checked before the first is written.
 *
 * @module
 */
import { Buffer } from "node:buffer";
import { randomBytes } from "node:crypto";
import { existsSync, readdirSync } from "node:fs";
import { basename, dirname, join } from "node:path";
import { certificatesIn, chainOf } from "../../config/certificate_chain.ts";
import { isPath } from "../../config/config.ts";
import { parseTokens } from "../../config/credentials.ts";
import { isSetting } from "../../config/settings.ts";
import { readTextFile } from "../../config/text_file.ts";
import { shellWord } from "../support/output.ts";
import { apiUrl } from "./addresses.ts";
import { adoptAuthority, createAuthority, readAuthority, recordIssued } from "./authority.ts";
import {
  type Authority,
  certifiedHosts,
  createKey,
  issueNodeCertificate,
  parseKey,
} from "./certificates.ts";
import { type Files, readPem, unusable, writeDirectory, writeFile } from "./files.ts";
import { type GivenSettings, nothingGiven } from "./given_settings.ts";
import {
  environmentFile,
  type NodeSetup,
  type Settings,
  settingsFile,
  sharedSettings,
  standbySettings,
} from "./node_settings.ts";
import { planSetup, type SetupPlan, type SetupRequest } from "./plan.ts";
import { clientFile, installationText, serviceDirectory, stepsFile } from "./steps.ts";

interface Issuer {
  readonly authority: Authority;
  readonly nowMs: number;
  readonly sharedHosts: readonly string[];
}

interface CertifiedNode {
  readonly node: NodeSetup;
  readonly key: string;
  readonly certificate: string;
}

const lockFile = ".ankylo-lock";

/** Creates the nodes at new addresses, and renews the certificates of those at known ones. */
export async function generateCluster(request: SetupRequest, nowMs: number): Promise<SetupPlan> {
  const { directory, sharedHosts = [], given = nothingGiven } = request;
  // Invalid arguments must not leave a directory behind.
  if (planSetup(request).existing.length === 0) prepareDirectory(directory);
  using lock = Deno.openSync(join(directory, lockFile), { create: true, write: true, mode: 0o600 });
  await lock.lock(true);
  const plan = planSetup(request);
  const { existing, renewed, created } = plan;
  if (existing.length === 0) {
    writeFile(join(directory, ".gitignore"), "*\n");
    if (plan.primary === undefined) await createAuthority(directory, nowMs);
    else adoptAuthority(directory, readAuthority(dirname(plan.primary[0].directory), nowMs));
  }
  const issuer = { authority: readAuthority(directory, nowMs), nowMs, sharedHosts };
  const shared = created.length === 0 ? {} : withGiven(baseFiles(plan, issuer), given);
  const certified: CertifiedNode[] = [];
  for (const node of renewed) certified.push(await certify(node, issuer));
  for (const node of created) {
    certified.push(await certify(node, issuer, { template: existing.at(0) }));
  }
  const existingToken = existing.length === 0 ? undefined : rootToken(existing[0]);
  for (const { node, key, certificate } of certified) {
    if (created.includes(node)) {
      writeDirectory(node.directory, {
        ...shared,
        [settingsFile]: `${JSON.stringify(node.settings, null, 2)}\n`,
        "node.key": key,
        "node.pem": certificate,
      });
    } else {
      const keyPath = join(node.directory, "node.key");
      if (!existsSync(keyPath)) writeFile(keyPath, key);
      writeFile(join(node.directory, "node.pem"), certificate);
    }
    recordIssued(directory, { name: node.name, certificate });
  }
  const token = existing.length === 0 ? rootToken(created[0]) : existingToken;
  writeFile(join(directory, clientFile), clientVariables(plan, token));
  writeFile(join(directory, stepsFile), installationText(plan));
  return plan;
}

/** Creates the directory of a new cluster. It must not have files of another program. */
function prepareDirectory(directory: string): void {
  Deno.mkdirSync(directory, { recursive: true, mode: 0o700 });
  const names = readdirSync(directory).filter((name) => name !== "lost+found");
  if (names.length > 0 && !names.includes(lockFile)) {
    throw unusable(directory, "a new cluster needs a new or empty directory");
  }
}

/** Returns the files of a new node, apart from its settings, its certificate and what the options add. */
function baseFiles({ existing, primary }: SetupPlan, { authority }: Issuer): Files {
  if (existing.length > 0) return inheritedFiles(existing, sharedSettings(existing[0]), authority);
  return {
    ...newFiles(authority),
    ...primary && inheritedFiles(primary, standbySettings(primary[0]), authority),
  };
}

function withGiven(base: Files, { files, variables }: GivenSettings): Files {
  if (variables.length === 0) return { ...base, ...files };
  // The last assignment of a variable counts.
  const lines = [Buffer.from(base[environmentFile]).toString().trimEnd(), ...variables];
  return { ...base, ...files, [environmentFile]: `${lines.join("\n")}\n` };
}

function newFiles(authority: Authority): Files {
  return {
    "ca.pem": authority.certificate,
    "tokens": `admin:${randomBytes(32).toString("hex")}\n`,
    "secret": `${randomBytes(32).toString("hex")}\n`,
    [environmentFile]: `ANKYLO_CONFIG=${serviceDirectory}/${settingsFile}\n`,
  };
}

/** Returns the files of the first node that some of its settings name, and its variables. */
function inheritedFiles(
  [first, ...others]: readonly NodeSetup[],
  settings: Settings,
  authority: Authority,
): Files {
  checkTrust(first, authority);
  const paths = first.config.settings
    .filter((setting) => isPath(setting) && setting.field.name in settings)
    .filter(({ field, value }) =>
      !isSetting(field, "previousClusterSecretFile") || existsSync(String(value))
    )
    .map(({ value }) => String(value))
    .filter((path) => path.startsWith(`${first.directory}/`));
  const files: Record<string, Uint8Array> = {};
  for (const path of [...paths, join(first.directory, environmentFile)]) {
    if (!existsSync(path)) throw unusable(path, "it is missing; copy it back from the node");
    if (dirname(path) !== first.directory) {
      throw unusable(path, `move it to ${first.directory}, because only those files are installed`);
    }
    files[basename(path)] = Deno.readFileSync(path);
  }
  for (const path of paths) {
    const differing = others.map(({ directory }) => join(directory, basename(path)))
      .find((copy) => existsSync(copy) && readPem(copy) !== readPem(path));
    if (differing !== undefined) {
      throw unusable(path, `it differs from ${differing}; put the current file in both places`);
    }
  }
  return files;
}

/** Refuses a CA that a node does not trust, such as that of another cluster. */
function checkTrust({ config }: NodeSetup, authority: Authority): void {
  const path = config.word("peerTlsCa");
  const trusted = readPem(path);
  if (trusted === undefined || chainOf(authority.certificate, trusted).authority) return;
  throw unusable(path, "it lacks the CA that signs new certificates, so peers would reject them");
}

/**
 * Issues a certificate for a node's key, or for a new key if it has none.
 *
 * @param options.template The node whose additional hosts are kept.
 */
async function certify(
  node: NodeSetup,
  issuer: Issuer,
  { template = node }: { readonly template?: NodeSetup } = {},
): Promise<CertifiedNode> {
  const { name, directory, config } = node;
  const [keyPath, path] = ["node.key", "node.pem"].map((file) => join(directory, file));
  if (
    ![config.word("tlsCert"), config.word("peerTlsCert")].some((one) =>
      basename(one) === "node.pem"
    )
  ) {
    throw unusable(join(directory, settingsFile), "neither tlsCert nor peerTlsCert names node.pem");
  }
  checkTrust(node, issuer.authority);
  const key = readPem(keyPath) ?? createKey();
  if (parseKey(key) === undefined) {
    throw unusable(keyPath, "expected an unencrypted P-256 key as PEM; delete it to get a new key");
  }
  const previous = certificateOf(node);
  if (previous !== undefined && !chainOf(previous, issuer.authority.certificate).authority) {
    throw unusable(path, "another CA has issued it; delete it to get a new certificate");
  }
  const hosts = [...node.hosts, ...issuer.sharedHosts, ...await additionalHosts(template)];
  // For health checks on the node's machine, and for SSH tunnels.
  hosts.push("localhost", "127.0.0.1");
  return { node, key, certificate: await issueNodeCertificate({ name, key, hosts }, issuer) };
}

/** Returns the hosts that are in a node's certificate, but not in its settings. */
async function additionalHosts(node: NodeSetup): Promise<string[]> {
  const certificate = certificateOf(node);
  if (certificate === undefined) return [];
  return (await certifiedHosts(certificate)).filter((host) => !node.hosts.includes(host));
}

function certificateOf({ directory }: NodeSetup): string | undefined {
  return certificatesIn(readPem(join(directory, "node.pem")) ?? "").at(0)?.toString();
}

/** Returns a node's first root token, unless its settings name a file that is not on this machine. */
function rootToken({ config }: NodeSetup): string | undefined {
  const path = config.word("accessTokenFile");
  if (!existsSync(path)) return config.text("accessToken");
  return parseTokens(readTextFile(path), path)[0].token;
}

function clientVariables({ directory, existing, created }: SetupPlan, token?: string): string {
  const path = join(directory, clientFile);
  // Without a token file, the earlier line may be the only copy on this machine.
  const earlier = existsSync(path) ? readTextFile(path).match(/^export ANKYLO_TOKEN=.*/m) : null;
  const urls = [...existing, ...created].map(({ api }) => apiUrl(api));
  return [
    "# Do not edit: `ankylo gen cluster` rewrites this file from the nodes' directories.",
    `export ANKYLO_URL=${shellWord(urls.join(","))}`,
    `export ANKYLO_TLS_CA=${shellWord(join(directory, "ca.pem"))}`,
    ...token === undefined ? earlier ?? [] : [`export ANKYLO_TOKEN=${shellWord(token)}`],
    "",
  ].join("\n");
}
