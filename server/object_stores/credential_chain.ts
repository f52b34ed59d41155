/**
 * The default credential chain of the AWS SDK: profiles, web identity, container and instance roles.
 *
 * The SDK is loaded at startup if a configured bucket needs it, or else by the first request that does. With keys in
 * the environment it is never loaded, so such a node needs none of the permissions named here.
 *
 * @module
 */
import type * as Sdk from "npm:@aws-sdk/credential-provider-node@3.973.9";
import { SystemClock, withTimeLimit } from "../../storage/env/mod.ts";
import { ArchiveError } from "../node/mod.ts";
import { addressOf, awsEndpoint } from "./bucket_location.ts";
import type { ExpiringCredentials } from "./credential_cache.ts";
import { sdkRequestHandler } from "./sdk_request_handler.ts";

/** Deno permissions, by kind. */
export type ChainPermissions = Readonly<Record<"env" | "sys" | "read" | "net", readonly string[]>>;

const env = ["AWS_*", "HOME", "USERPROFILE", "HOMEPATH", "HOMEDRIVE", "_X_AMZN_TRACE_ID"];
const sys = ["osRelease", "homedir", "uid"];
const metadataMsMax = 3_000;
const requestMsMax = 5_000;
const loadMsMax = 30_000;

/** Remarks of the SDK on sources that nobody has configured. */
const unconfigured =
  /^(Unable to find environment|AWS_PROFILE is set|Skipping SSO|Web identity configuration not|Profile \S+ (could not be found|did not contain credential_process)|Could not load credentials from any)/;

/** The refusal of Deno to start a program, which inherits the whole environment. Only one source does that. */
const deniedProgram = /^Requires (env access,|run access)/;
const programAdvice =
  "credential_process needs --allow-env and --allow-run, which the systemd unit and the image " +
  "do not grant: give them access keys or a role";

/** Asks the chain once, without any cache. @throws {ArchiveError} `store_refused`. */
export async function loadFromChain(region: string): Promise<ExpiringCredentials> {
  const { defaultProvider } = await loadSdk();
  // The chain's own error does not say why each source has failed. Its debug log does.
  const reasons = new Set<string>();
  const ignore = (): void => {};
  const debug = (line: unknown): void => {
    const reason = /^@smithy\/property-provider \S+ (.*)/.exec(String(line))?.[1];
    if (reason !== undefined) reasons.add(reason);
    // These two are asked last, and the SDK drops most of their errors.
    if (String(line).endsWith("/fromContainerMetadata")) {
      reasons.add("the container credentials endpoint has returned no credentials");
    } else if (String(line).endsWith("::fromInstanceMetadata")) {
      reasons.add("the instance metadata service has returned no role");
    }
  };
  try {
    const provider = defaultProvider({
      ignoreCache: true,
      timeout: metadataMsMax,
      maxRetries: 0,
      logger: { debug, info: ignore, warn: ignore, error: ignore },
      clientConfig: {
        region,
        requestHandler: sdkRequestHandler(requestMsMax, (reason) => reasons.add(reason)),
      },
    });
    const message = `no response from the provider for ${loadMsMax / 1_000} s`;
    const limit = { limitMs: loadMsMax, failure: () => new Error(message) };
    return await withTimeLimit(provider(), { clock: new SystemClock(), ...limit });
  } catch (error) {
    reasons.add((error instanceof Error ? error.message : String(error)).split("\n")[0]);
    const found = [...reasons].filter((reason) => !unconfigured.test(reason))
      .map((reason) => deniedProgram.test(reason) ? programAdvice : reason.replace(/\.$/, ""))
      .join("; ");
    const message = "Cannot get credentials for the bucket: AWS_ACCESS_KEY_ID is not set, and " +
      `the AWS credential chain has failed: ${found}`;
    throw new ArchiveError("store_refused", message, { cause: error });
  }
}

/**
 * Loads the SDK if one of these archives will need it. Deno never repeats a failed import, so a node that started
 * without the SDK would stay unprotected, whereas a failed start is retried by its supervisor.
 *
 * @throws {ArchiveError} `store_refused`.
 */
export async function preloadChain(urls: readonly string[]): Promise<void> {
  if (!urls.some((url) => url.startsWith("s3:")) || !isChainAllowed()) return;
  if (!Deno.env.get("AWS_ACCESS_KEY_ID") && !Deno.env.get("AWS_SECRET_ACCESS_KEY")) await loadSdk();
}

/** @throws {ArchiveError} `invalid_archive` if the process lacks the permissions to use the chain. */
export function checkChainIsAllowed(): void {
  if (isChainAllowed()) return;
  const message =
    "Cannot open the bucket: AWS_ACCESS_KEY_ID is not set; for a profile or a role, " +
    `add ${env.join()} to --allow-env and ${sys.join()} to --allow-sys`;
  throw new ArchiveError("invalid_archive", message);
}

/**
 * Returns the permissions for the credential sources that the environment selects.
 *
 * @returns Undefined if it has keys, or selects no source.
 */
export function chainPermissions(
  environment: (name: string) => string | undefined,
  regions: readonly string[],
): ChainPermissions | undefined {
  if (regions.length === 0 || environment("AWS_ACCESS_KEY_ID")) return undefined;
  const valuesOf = (...names: string[]): string[] =>
    names.flatMap((name) => environment(name) || []);
  const read = valuesOf("AWS_SHARED_CREDENTIALS_FILE", "AWS_CONFIG_FILE");
  const hasProfile = read.length > 0 || Boolean(environment("AWS_PROFILE"));
  if (hasProfile) read.push(...valuesOf("HOME").map((home) => `${home}/.aws`));
  read.push(...valuesOf("AWS_WEB_IDENTITY_TOKEN_FILE", "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE"));
  const urls = valuesOf("AWS_CONTAINER_CREDENTIALS_FULL_URI", "AWS_EC2_METADATA_SERVICE_ENDPOINT");
  if (environment("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI")) urls.push("http://169.254.170.2");
  if (urls.length === 0 && environment("AWS_EC2_METADATA_DISABLED") === "false") {
    urls.push("http://169.254.169.254");
  }
  if (hasProfile || environment("AWS_WEB_IDENTITY_TOKEN_FILE")) {
    const [custom] = valuesOf("AWS_ENDPOINT_URL_STS", "AWS_ENDPOINT_URL");
    urls.push(...regions.map((region) => custom ?? awsEndpoint("sts", region)));
  }
  if (urls.length === 0) return undefined;
  return { env, sys, read, net: urls.flatMap((url) => URL.parse(url) ?? []).map(addressOf) };
}

function isChainAllowed(): boolean {
  return env.every((name) => {
    const variable = name.replace("*", "PROFILE");
    return Deno.permissions.querySync({ name: "env", variable }).state === "granted";
  });
}

async function loadSdk(): Promise<typeof Sdk> {
  try {
    // The cast defers the download until now.
    return await import("npm:@aws-sdk/credential-provider-node@3.973.9" as string);
  } catch (error) {
    const reason = (error instanceof Error ? error.message : String(error)).split("\n")[0];
    const message =
      `Cannot load the AWS SDK, which a bucket needs without AWS_ACCESS_KEY_ID: ${reason}. ` +
      "This process cannot retry the download: run `sh deploy/cache.sh` in the checkout, then restart it";
    throw new ArchiveError("store_refused", message, { cause: error });
  }
}
