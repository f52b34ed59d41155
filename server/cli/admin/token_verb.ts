/**
 * `ankylo token`: makes, lists, rotates, limits and revokes access tokens, and tells whose token one has.
 *
 * A secret is the only thing on stdout, so that a script can take it.
 *
 * @module
 */
import { type Command, Option } from "commander";
import { CliError, usageError } from "../support/cli_error.ts";
import type { CliIo } from "../cli_io.ts";
import { keyBytes, prefixShown } from "../support/key_argument.ts";
import { printJson, printTable } from "../support/output.ts";
import type { ServerCalls } from "../support/server_calls.ts";
import {
  clientOf,
  duration,
  type ServerVerbOptions,
  wholeNumber,
  withExamples,
  withServer,
} from "../support/verb_options.ts";
import type { Token } from "../support/responses.ts";
import { listTokens } from "../support/token_list.ts";
import { type Segment, segment } from "../support/api_paths.ts";

const route = "/v1/admin/tokens";
const levels = {
  read: "read access",
  write: "read and write access",
  admin: "read, write and token management access",
} as const;

type RotateOptions = ServerVerbOptions & { readonly keepOld: string; readonly ttl?: string };

type CreateOptions = ServerVerbOptions & Partial<Record<keyof typeof levels, string[]>> & {
  readonly create?: string[];
  readonly all?: keyof typeof levels;
  readonly partial?: boolean;
  readonly ttl?: string;
  readonly requestsPerSecond?: number;
  readonly keyBase64?: boolean;
  readonly idempotencyKey?: string;
};

interface LimitOptions extends ServerVerbOptions {
  readonly requestsPerSecond?: number;
  readonly remove?: boolean;
}

interface RevokeOptions extends ServerVerbOptions {
  readonly cascade?: boolean;
  readonly keepDescendants?: boolean;
}

export function defineToken(command: Command, io: CliIo): void {
  withExamples(command, ["token", "token create shop --write shop/", "token revoke shop"]);
  const verb = (name: string, description: string, ...examples: string[]) => {
    const added = command.command(name, { isDefault: name === "list" }).description(description);
    return withServer(added, examples);
  };
  verb("list", "list the API-issued tokens that your token can manage", "token list")
    .action(async (options: ServerVerbOptions) => {
      const answer = await listTokens(clientOf(io, options));
      if (options.output === "json") return await printJson(io, answer);
      await printTokens(io, answer.tokens);
    });
  verb("whoami", "show your token's identity and permissions", "token whoami")
    .action(async (options: ServerVerbOptions) => {
      const answer = await clientOf(io, options).json<Token>("/v1/token");
      await (options.output === "json" ? printJson(io, answer) : printTokens(io, [answer]));
    });

  const example = "token create shop --write shop/ --read prices/ --ttl 30d";
  const create = verb(
    "create",
    "create a token and print its secret. The secret cannot be shown again",
    example,
    "token create signup --create t/",
  )
    .argument("<name>", "name of the token");
  for (const [level, may] of Object.entries(levels)) {
    const help = `grant ${may} under this prefix, which ends with / or :; may be repeated`;
    create.option(`--${level} <prefix>`, help, (one, all: string[] = []) => [...all, one]);
  }
  create
    .option(
      "--create <prefix>",
      "let a sign-up service issue the first token of each new tenant under this prefix",
      (one, all: string[] = []) => [...all, one],
    )
    .addOption(
      new Option("--all <level>", "grant this access to all keys").choices(Object.keys(levels)),
    )
    .option("--partial", "allow prefixes that end within a name, and so match longer names too")
    .option(
      "--ttl <duration>",
      "time until it expires, from 1m to 3650d (default: never)",
      duration,
    )
    .option("--requests-per-second <count>", "rate limit, enforced per node", wholeNumber(1))
    .option("--key-base64", "the prefixes are base64-encoded")
    .option(
      "--idempotency-key <text>",
      "unique request ID: repeat it to get a secret after a lost response",
    )
    .action((name: string, options: CreateOptions) => runCreate(io, name, options));

  verb(
    "rotate",
    "replace a token's secret and print the new one",
    "token rotate shop --keep-old 1h",
  )
    .argument("<token-name>", "name or id of the token")
    .option(
      "--keep-old <duration>",
      "how long the old secret remains valid, up to 7d",
      duration,
      "0s",
    )
    .option("--ttl <duration>", "extend the token, so that it expires this long from now", duration)
    .action(async (named: string, options: RotateOptions) => {
      const client = clientOf(io, options);
      const request = {
        method: "POST",
        json: { keepOld: options.keepOld, ttl: options.ttl },
      } as const;
      const answer = await client.json(`${await pathOf(client, named)}/rotate`, request);
      await printSecret(io, answer, options);
    });
  verb(
    "limit",
    "set, change or remove a token's rate limit, without interrupting its clients",
    "token limit shop --requests-per-second 100",
    "token limit shop --remove",
  )
    .argument("<token-name>", "name or id of the token")
    .option(
      "--requests-per-second <count>",
      "operations per second on each node; a scan counts one for every 1,000 entries",
      wholeNumber(1),
    )
    .addOption(new Option("--remove", "remove the limit").conflicts("requestsPerSecond"))
    .action((named: string, options: LimitOptions) => runLimit(io, named, options));
  verb(
    "revoke",
    "revoke a token, even an expired one, and close its open streams",
    "token revoke shop --cascade",
  )
    .argument("<token-name>", "name or id of the token")
    .option("--cascade", "also revoke the tokens that it created, recursively")
    .addOption(
      new Option("--keep-descendants", "keep the tokens that it created valid").conflicts(
        "cascade",
      ),
    )
    .action(async (named: string, options: RevokeOptions) => {
      const client = clientOf(io, options);
      const query = options.cascade ? "?made=true" : options.keepDescendants ? "?made=false" : "";
      const answer = await client.json(
        `${await pathOf(client, named, { withExpired: true })}${query}`,
        {
          method: "DELETE",
        },
      );
      if (options.output === "json") return await printJson(io, answer);
      await io.write(`revoked ${(answer.revoked as readonly string[]).join(", ")}\n`);
    });
}

async function runCreate(io: CliIo, name: string, options: CreateOptions): Promise<void> {
  const { all, partial } = options;
  const rights: object[] = (["read", "write", "admin", "create"] as const).flatMap((can) =>
    (options[can] ?? []).map((prefix) =>
      options.keyBase64 === true
        ? { prefixBase64: keyBytes(prefix, true).toBase64(), can, partial }
        : { prefix, can, partial }
    )
  );
  if (partial && rights.length === 0) {
    throw usageError("--partial needs --read, --write or --admin");
  }
  if (all !== undefined) rights.push({ all: true, can: all });
  if (rights.length === 0) {
    throw usageError(
      "A token needs at least one permission: specify --read, --write, --admin or --all",
    );
  }
  const json = { name, rights, ttl: options.ttl, requestsPerSecond: options.requestsPerSecond };
  const headers = { "idempotency-key": options.idempotencyKey ?? crypto.randomUUID() };
  const request = { method: "POST", json, headers, needsResponse: true } as const;
  await printSecret(io, await clientOf(io, options).json(route, request), options);
}

async function runLimit(io: CliIo, named: string, options: LimitOptions): Promise<void> {
  const { requestsPerSecond, remove } = options;
  if (requestsPerSecond === undefined && remove !== true) {
    throw usageError("Specify --requests-per-second or --remove");
  }
  const client = clientOf(io, options);
  const path = `${await pathOf(client, named)}/limit` as const;
  const token = remove === true
    ? await client.json<Token>(path, { method: "DELETE" })
    : await client.json<Token>(path, { method: "PUT", json: { requestsPerSecond } });
  if (options.output === "json") return await printJson(io, token);
  const own = remove === true
    ? "has no rate limit of its own"
    : `is limited to ${requestsPerSecond} operations per second on each node`;
  const shared = token.issuerRequestsPerSecond === undefined
    ? ""
    : `; it shares an issuer's limit of ${token.issuerRequestsPerSecond}`;
  await io.write(`${token.name} ${own}${shared}\n`);
}

/** Returns the path of a token. An id counts before a name, which its maker has chosen, and a valid token before an expired one. */
async function pathOf(
  client: ServerCalls,
  named: string,
  { withExpired = false } = {},
): Promise<`${typeof route}/${Segment}`> {
  // Whoever has found a token that leaked has all of it at hand.
  const asked = /^ank_([0-9a-f]+)_[0-9a-f]{64}$/.exec(named)?.[1] ?? named;
  // A longer text is no name, and may be a mistyped secret, which must not get into a URL.
  const only = asked.length <= 64 ? asked : undefined;
  const { tokens: valid, ended = [] } = await listTokens(client, { withEnded: withExpired, only });
  const tokens = [...valid, ...ended.filter(({ revocable }) => revocable).reverse()];
  const token = tokens.find(({ id }) => id === asked) ?? tokens.find(({ name }) => name === asked);
  if (token !== undefined) return `${route}/${segment(token.id)}`;
  throw new CliError("not_found", `Cannot find the token ${asked}: see ankylo token list`);
}

async function printSecret(
  io: CliIo,
  answer: Readonly<Record<string, unknown>>,
  { output }: ServerVerbOptions,
): Promise<void> {
  if (output === "json") return await printJson(io, answer);
  await io.write(`${answer.token}\n`);
  const end = answer.expiresAt === null ? "never expires" : `expires at ${answer.expiresAt}`;
  io.writeError(`token ${answer.id} ${end}; its secret will not be shown again\n`);
}

async function printTokens(io: CliIo, tokens: readonly Token[]): Promise<void> {
  const names = new Map(tokens.map(({ id, name }) => [id, name]));
  const minute = (time: string | null | undefined) => time ? `${time.slice(0, 16)}Z` : undefined;
  await printTable(
    io,
    ["id", "name", "permissions", "expires", "requests/s", "created by", "last used"],
    tokens.map(({ id, name, rights, createdBy = "", ...rest }) => [
      id,
      name,
      rights.map((right) =>
        `${right.can} ${prefixShown(right) || "all keys"}${right.partial ? " (partial name)" : ""}`
      ).join(", "),
      minute(rest.expiresAt) ?? "never",
      String(rest.requestsPerSecond ?? ""),
      names.get(createdBy) ?? createdBy,
      minute(rest.lastUsedAt) ?? "",
    ]),
  );
}
