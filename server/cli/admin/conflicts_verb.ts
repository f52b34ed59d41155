/**
 * `ankylo conflicts`: lists writes that have lost to those of linked clusters, decides about them, and sets policies.
 *
 * @module
 */
import type { Command } from "commander";
import { conflictCountMax } from "../../formats/limits.ts";
import { usageError } from "../support/cli_error.ts";
import type { CliIo } from "../cli_io.ts";
import { shownKey, shownValue } from "../support/entry_text.ts";
import {
  allKeysHelp,
  keyBytes,
  type KeyFormOptions,
  prefixBase64Help,
  prefixShown,
  queryOf,
  ruleSelection,
  withQuery,
} from "../support/key_argument.ts";
import { printJson, printTable, writerText } from "../support/output.ts";
import type { ApiCall, ServerCalls } from "../support/server_calls.ts";
import {
  clientOf,
  keepDuration,
  rangeClientOf,
  type ServerVerbOptions,
  wholeNumber,
  withExamples,
  withServer,
} from "../support/verb_options.ts";
import type { ConflictPage, Policies } from "../support/responses.ts";
import { segment } from "../support/api_paths.ts";
import { excludes } from "../support/argument_checks.ts";
import { confirmDeletion, yesHelp } from "../support/confirmation.ts";

interface ConflictOptions extends ServerVerbOptions, KeyFormOptions {
  readonly limit?: number;
  readonly ifMatch?: string;
  readonly prefix?: string;
  readonly keep?: string;
  readonly force?: boolean;
  readonly all?: boolean;
  readonly yes?: boolean;
}

type Conflict = ConflictPage["conflicts"][number];
type Effect = Conflict["shown"] | NonNullable<Conflict["taken"]>;

const route = "/v1/conflicts";
const limitDefault = 100;
/** Conflicts that are dismissed at once. */
const dismissedCountMax = 64;
const ifMatchHelp = "apply only if the key's current versionstamp matches";

export function defineConflicts(command: Command, io: CliIo): void {
  withExamples(command, ["conflicts shop/", "conflicts take ID", "conflicts policy shop/ merge"]);
  const list = command
    .command("list", { isDefault: true })
    .description(
      "list conflicts with their winning (shown) and losing (lost) writes, and what `take` " +
        "would store if that differs (taken)",
    )
    .argument("[prefix]", "only keys with this prefix; '' for all keys")
    .option("--key-base64", prefixBase64Help)
    .option("-l, --limit <n>", "maximum number of conflicts", wholeNumber(1), limitDefault);
  withServer(list, ["conflicts", "conflicts shop/ --output json"]);
  list.action((prefix: string | undefined, options: ConflictOptions) =>
    runList(io, { ...options, prefix })
  );

  const take = command
    .command("take")
    .description("resolve a conflict in favor of the losing write")
    .argument("<id>", "conflict ID, as shown by `conflicts list`")
    .option("--if-match <versionstamp>", ifMatchHelp);
  withServer(take, ["conflicts take ID"]);
  take.action((id: string, options: ConflictOptions) =>
    runDecide(io, { id, take: "lost" }, options)
  );

  const dismiss = command
    .command("dismiss")
    .description("resolve a conflict by keeping the current value")
    .argument("[id]", "conflict ID, as shown by `conflicts list`")
    .option("--prefix <prefix>", "dismiss all conflicts under this prefix")
    .option("--all", "dismiss the conflicts of all keys")
    .option("-y, --yes", yesHelp)
    .option("--key-base64", prefixBase64Help)
    .option("--if-match <versionstamp>", ifMatchHelp);
  withServer(dismiss, ["conflicts dismiss ID", "conflicts dismiss --prefix cache/ --yes"]);
  for (const range of ["--prefix", "--all"]) excludes(dismiss, range, ["--if-match"]);
  dismiss.action((id: string | undefined, options: ConflictOptions) => {
    if ([id, options.prefix, options.all].filter((given) => given !== undefined).length !== 1) {
      throw usageError("Specify exactly one of a conflict ID, --prefix and --all");
    }
    if (id !== undefined) return runDecide(io, { id, take: "shown" }, options);
    if (options.yes !== true) confirmDeletion(io, "the losing writes of these conflicts");
    return runDismissAll(io, options);
  });

  const policy = command
    .command("policy")
    .description(
      "show or set conflict resolution policies. A policy applies to all linked clusters",
    )
    .argument(
      "[prefix]",
      "key prefix; the longest matching prefix applies; '' with --all for all keys",
    )
    .argument(
      "[policy]",
      "last (last write wins), merge (merge JSON by field), both (keep the losing " +
        "write until resolved), home=CLUSTER (only that cluster accepts writes), or none to " +
        "remove the policy",
    )
    .option("--key-base64", prefixBase64Help)
    .option("--all", allKeysHelp)
    .option("--keep <duration>", "how long to retain losing writes (default 30d)", keepDuration)
    .option("--force", "reassign a prefix whose home cluster is permanently lost");
  withServer(policy, [
    "conflicts policy",
    "conflicts policy customer/ merge --keep 90d",
    "conflicts policy stock/ home=west",
  ]);
  policy.action((prefix: string | undefined, wish: string | undefined, options: ConflictOptions) =>
    runPolicy(io, wish, { ...options, prefix })
  );
}

function prefixOf({ prefix = "", keyBase64 }: ConflictOptions): Uint8Array | undefined {
  return prefix === "" ? undefined : keyBytes(prefix, keyBase64 === true);
}

async function pageOf(
  client: ServerCalls,
  options: ConflictOptions,
  { limit, cursor }: { readonly limit: number; readonly cursor: string | undefined },
): Promise<ConflictPage> {
  const query = queryOf({ prefix: prefixOf(options), limit: String(limit), cursor });
  const page = await client.json<ConflictPage>(`${route}${query}`);
  if (options.keyFormat !== "tuple") return page;
  // This byte continues the last part of a tuple; see `tupleEnd`.
  const at = prefixOf(options)?.length ?? 0;
  return {
    ...page,
    conflicts: page.conflicts.filter(({ keyBase64 = "" }) => atob(keyBase64)[at] !== "\xff"),
  };
}

async function runList(io: CliIo, options: ConflictOptions): Promise<void> {
  const client = rangeClientOf(io, options);
  const { limit: total = limitDefault } = options;
  const conflicts: Conflict[] = [];
  let cursor: string | null | undefined;
  while (cursor !== null && conflicts.length < total) {
    const limit = Math.min(total - conflicts.length, conflictCountMax);
    const page: ConflictPage = await pageOf(client, options, { limit, cursor });
    conflicts.push(...page.conflicts);
    cursor = page.cursor;
  }
  if (options.output === "json") return await printJson(io, { conflicts, cursor });
  if (conflicts.length === 0) return await io.write("no conflicts\n");
  const hasExpiry = conflicts.some(({ shown, lost, taken }) =>
    shown.expiresAt ?? lost.expiresAt ?? taken?.expiresAt
  );
  const cellsOf = (side: Effect) => {
    // No other command shows a merged document before it is stored, so it is not shortened.
    const value = side.op === "set"
      ? shownValue(side, "time" in side ? {} : { lengthMax: Infinity })
      : `(${`${side.op} ${shownValue(side)}`.trim()})`;
    const expiry = hasExpiry ? [side.expiresAt ?? ""] : [];
    return [value, ...expiry, ..."time" in side ? [writerText(side), side.time] : ["", ""]];
  };
  await printTable(
    io,
    ["key", "side", "value", ...hasExpiry ? ["expires"] : [], "by", "time", "id"],
    conflicts.flatMap(({ id, key, keyBase64, shown, lost, taken }) => [
      [shownKey({ key, keyBase64 }), "shown", ...cellsOf(shown), ""],
      ["", "lost", ...cellsOf(lost), id],
      ...taken === undefined ? [] : [["", "taken", ...cellsOf(taken), ""]],
    ]),
  );
  if (cursor !== null) io.writeError("more results are available: raise --limit\n");
}

async function runDecide(
  io: CliIo,
  { id, take }: { readonly id: string; readonly take: "lost" | "shown" },
  options: ConflictOptions,
): Promise<void> {
  const answer = await clientOf(io, options).json(`${route}/${segment(id)}`, {
    method: "POST",
    headers: options.ifMatch === undefined ? {} : { "if-match": `"${options.ifMatch}"` },
    json: { take },
  });
  if (options.output === "json") return await printJson(io, answer);
  await io.write(take === "lost" ? `taken: ${answer.versionstamp}\n` : "dismissed\n");
}

async function runDismissAll(io: CliIo, options: ConflictOptions): Promise<void> {
  const client = clientOf(io, options).retryOverload(io);
  // Somebody else may have decided meanwhile.
  const request = { method: "POST", json: { take: "shown" }, accepted: [404] } as const;
  let dismissed = 0;
  let cursor: string | null | undefined;
  while (cursor !== null) {
    const page: ConflictPage = await pageOf(client, options, { limit: dismissedCountMax, cursor });
    const answers = await Promise.allSettled(
      page.conflicts.map(({ id }) => client.json(`${route}/${segment(id)}`, request)),
    );
    for (const answer of answers) {
      if (answer.status === "rejected") throw answer.reason;
      if (answer.value.code === undefined) dismissed++;
    }
    cursor = page.cursor;
  }
  if (options.output === "json") return await printJson(io, { dismissed });
  await io.write(`dismissed ${dismissed}\n`);
}

async function runPolicy(
  io: CliIo,
  wish: string | undefined,
  options: ConflictOptions,
): Promise<void> {
  const { keep, force, output } = options;
  const [, kind, home] = /^(last|merge|both|none)$|^home=(.+)$/.exec(wish ?? "") ?? [];
  if ((kind ?? home) === undefined && (wish ?? keep ?? force ?? options.all) !== undefined) {
    throw usageError("Invalid policy: expected last, merge, both, home=CLUSTER or none");
  }
  if (kind === "none" && keep !== undefined) {
    throw usageError("The policy none cannot be combined with --keep");
  }
  const path = withQuery("/v1/admin/conflicts", {
    ...wish === undefined
      ? { prefix: prefixOf(options) }
      : ruleSelection(options.prefix ?? "", options),
    force: force ? "true" : undefined,
  });
  const call: ApiCall = wish === undefined
    ? [path]
    : kind === "none"
    ? [path, { method: "DELETE" }]
    : [path, { method: "PUT", json: { policy: kind ?? "home", home, keep } }];
  const answer = await clientOf(io, options).json<Policies>(...call);
  if (output === "json") return await printJson(io, answer);
  if (wish !== undefined) return await io.write(kind === "none" ? "removed\n" : "set\n");
  const rows = answer.policies.map((one) => [
    prefixShown(one) || "all keys",
    one.home === undefined ? one.policy : `home=${one.home}`,
    one.policy === "both" ? "until resolved" : one.keep,
  ]);
  await printTable(io, ["keys", "policy", "losing writes kept"], rows);
}
