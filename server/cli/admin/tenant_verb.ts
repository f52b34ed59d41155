/**
 * `ankylo tenant`: removes a tenant, and erases its data.
 *
 * @module
 */
import type { Command } from "commander";
import type { Remnant } from "../../api/routes/tenants/erasure.ts";
import type { CliIo } from "../cli_io.ts";
import { CliError, exitCodes } from "../support/cli_error.ts";
import { runJob } from "../support/job_follower.ts";
import { confirmDeletion, requireYesInScript, yesHelp } from "../support/confirmation.ts";
import {
  keyBytes,
  prefixBase64Help,
  prefixPath,
  prefixShown,
  withQuery,
} from "../support/key_argument.ts";
import { counted, printJson, shellWord, visible } from "../support/output.ts";
import { countRange } from "../support/range_reads.ts";
import type { RemovedTenant, Tenant } from "../support/responses.ts";
import {
  clientOf,
  type KeyVerbOptions,
  withExamples,
  withServer,
} from "../support/verb_options.ts";

interface RemoveOptions extends KeyVerbOptions {
  readonly erase?: boolean;
  readonly yes?: boolean;
}

type Removed = RemovedTenant & { readonly remnants?: readonly Remnant[] };

const route = "/v1/admin/tenant";

export function defineTenant(command: Command, io: CliIo): void {
  withExamples(command, ["tenant remove t/acme/"]);
  const remove = command
    .command("remove")
    .description("remove the keys, jobs, tokens, leases and rules of a tenant")
    .argument("<prefix>", "the tenant's prefix, which ends with / or :")
    .option(
      "--erase",
      "also erase its history from all nodes; exits with 3 and lists what still keeps its data, if anything does",
    )
    .option("--key-base64", prefixBase64Help)
    .option("-y, --yes", yesHelp);
  withServer(remove, ["tenant remove t/acme/ --yes", "tenant remove t/acme/ --erase"]);
  remove.action((prefix: string, options: RemoveOptions) => runRemove(io, prefix, options));
  const erase = command
    .command("erase")
    .description(
      "erase what an earlier removal has dropped; a later tenant of that name keeps its data",
    )
    .argument("<prefix>", "the tenant's prefix")
    .argument("<versionstamp>", "the versionstamp that tenant remove has printed")
    .option("--key-base64", prefixBase64Help)
    .option("-y, --yes", yesHelp);
  withServer(erase, ["tenant erase t/acme/ 0006639c0fbcbcb80000 --yes"]);
  erase.action((prefix: string, removal: string, options: RemoveOptions) =>
    runErase(io, { prefix, removal }, options)
  );
}

async function runErase(
  io: CliIo,
  { prefix, removal }: { readonly prefix: string; readonly removal: string },
  options: RemoveOptions,
): Promise<void> {
  const client = clientOf(io, options);
  const query = { prefix: keyBytes(prefix, options.keyBase64 === true), removal };
  requireYesInScript(io, options, "a tenant's history");
  if (options.yes !== true) {
    confirmDeletion(io, `the history of ${visible(prefix)} before its removal`, "Erasure");
  }
  const path = withQuery(`${route}/erase-removed`, query);
  const erased = await runJob<Required<Pick<Removed, "remnants">>>(io, client, {
    path,
    name: "erasure",
  });
  if (options.output === "json") await printJson(io, erased);
  else await io.write(erasureText(erased.remnants));
  checkErased(erased.remnants, "");
}

async function runRemove(io: CliIo, prefix: string, options: RemoveOptions): Promise<void> {
  const client = clientOf(io, options);
  const path = prefixPath(route, prefix, options);
  requireYesInScript(io, options, "a tenant");
  if (options.yes !== true) {
    const tenant = await client.json<Tenant>(path);
    const range = { prefix: keyBytes(prefix, options.keyBase64 === true) };
    const { count } = await countRange(io, client, range);
    io.writeError(partsText(tenant, "will be "));
    const name = visible(prefixShown(tenant));
    const history = options.erase === true ? " and all history" : "";
    confirmDeletion(io, `the tenant ${name} with ${counted(count, "key")}${history}`, "Removal");
  }
  const removed: Removed = options.erase === true
    ? await runJob<Removed>(io, client, {
      path: prefixPath(`${route}/erase`, prefix, options),
      name: "erasure",
    })
    : await client.json<RemovedTenant>(path, { method: "DELETE" });
  const { remnants } = removed;
  if (options.output === "json") await printJson(io, removed);
  else await io.write(removalText(removed) + (remnants ? erasureText(remnants) : ""));
  warnOfAccess(io, removed);
  // A node that has missed the revocation may have accepted later writes, so that removal is repeated whole.
  const next =
    `; to continue, run: ankylo tenant erase ${shellWord(prefix)} ${removed.versionstamp}` +
    (options.keyBase64 === true ? " --key-base64" : "");
  checkErased(remnants ?? [], removed.missingNodes.length === 0 ? next : "");
}

function checkErased(remnants: readonly Remnant[], advice: string): void {
  if (remnants.length === 0) return;
  const kinds = [...new Set(remnants.map(({ kind }) => kind))].join(", ");
  const message = `The tenant is removed, but some of its data remains: ${kinds}${advice}`;
  throw new CliError("erasure_incomplete", message, { exitCode: exitCodes.incomplete });
}

function erasureText(remnants: readonly Remnant[]): string {
  if (remnants.length === 0) return "erased from all nodes\n";
  return remnants.map(({ kind, names, reason }) =>
    `remains: ${kind} (${visible(names.join(", "))}): ${reason}\n`
  ).join("");
}

function partsText({ tokens, rules }: Pick<Tenant, "tokens" | "rules">, tense = ""): string {
  return [
    ...tokens.map(({ name }) => `token ${name} ${tense}revoked\n`),
    ...rules.map(({ kind, fields, ...rule }) => {
      const subject = `${prefixShown(rule)}${fields === undefined ? "" : ` (${fields})`}`;
      return `${ruleNames[kind]} on ${visible(subject)} ${tense}removed\n`;
    }),
  ].join("");
}

const ruleNames: Readonly<Record<Tenant["rules"][number]["kind"], string>> = {
  index: "index",
  quota: "quota",
  retention: "retention rule",
  partition: "partitioning rule",
  conflictPolicy: "conflict policy",
};

function removalText(removed: RemovedTenant): string {
  const { leaseCount, versionstamp } = removed;
  return partsText(removed) + (leaseCount > 0 ? `${counted(leaseCount, "lease")} revoked\n` : "") +
    `dropped ${visible(prefixShown(removed))} at ${versionstamp}\n`;
}

function warnOfAccess(
  io: CliIo,
  { sharedTokens, sharedTokenCount, missingNodes }: RemovedTenant,
): void {
  if (sharedTokenCount > 0) {
    const names = sharedTokens.map(({ name }) => name);
    const otherCount = sharedTokenCount - names.length;
    if (otherCount > 0) names.push(`${otherCount} that this token does not administer`);
    io.writeError(
      "warning: these tokens have other permissions too, and keep their access to the prefix: " +
        `${names.join(", ")}\n`,
    );
  }
  if (missingNodes.length === 0) return;
  io.writeError(
    `warning: ${missingNodes.join(", ")} did not confirm the revocation; if such a node is ` +
      "running, repeat the command once it is reachable\n",
  );
}
