/**
 * `ankylo upgrade`: shows the progress of a rolling upgrade, and finalizes it.
 *
 * @module
 */
import type { Command } from "commander";
import type { CliIo } from "../cli_io.ts";
import { CliError } from "../support/cli_error.ts";
import { printJson, printTable, visible } from "../support/output.ts";
import type { Upgrade } from "../support/responses.ts";
import {
  clientOf,
  type ServerVerbOptions,
  withExamples,
  withServer,
} from "../support/verb_options.ts";

export function defineUpgrade(command: Command, io: CliIo): void {
  withExamples(command.helpCommand(false), ["upgrade", "upgrade finalize"]);
  const status = command
    .command("status", { isDefault: true })
    .description("show each member's version, whether a downgrade is possible, and the next step");
  withServer(status, ["upgrade status"]);
  status.action(async (options: ServerVerbOptions) => {
    const upgrade = await clientOf(io, options).json<Upgrade>("/v1/admin/upgrade")
      .catch(explainOlderNode);
    await (options.output === "json" ? printJson : printUpgrade)(io, upgrade);
  });

  const finalize = command
    .command("finalize")
    .description("enable the new release's peer protocol without a restart. This cannot be undone")
    .option("--ignore-standbys", "skip the check of standbys; an older one may stop following");
  withServer(finalize, ["upgrade finalize"]);
  finalize.action(async (options: ServerVerbOptions & { readonly ignoreStandbys?: true }) => {
    const request = { method: "POST", json: { ignoreStandbys: options.ignoreStandbys } } as const;
    const upgrade = await clientOf(io, options).json<Upgrade>("/v1/admin/upgrade/finalize", request)
      .catch(explainOlderNode);
    await (options.output === "json" ? printJson : printUpgrade)(io, upgrade);
  });
}

function explainOlderNode(cause: unknown): never {
  if (!(cause instanceof CliError) || cause.code !== "not_found") throw cause;
  const message =
    "This node runs a release before 0.5.0. Restart each node on the new release, with " +
    "--peer-protocol set to the protocol that ankylo members shows. Until then, give --url an upgraded node";
  throw new CliError("older_version", message, { cause });
}

async function printUpgrade(io: CliIo, upgrade: Upgrade): Promise<void> {
  const { state, members, standbys, downgradeProtocol, nextStep, blockers } = upgrade;
  const rows = members.map(({ name, version, protocol, protocolMax }) =>
    [name, version, protocol, protocolMax].map((cell) => String(cell ?? ""))
  );
  await printTable(io, ["name", "version", "protocol", "supports"], rows);
  const downgrade = downgradeProtocol !== null
    ? `possible, to the release with peer protocol ${downgradeProtocol}`
    : state === "blocked"
    ? "not known to be possible"
    : "not possible";
  const lines = [
    ...standbys.map(({ clusterId, protocol, registeredAt }) =>
      `standby ${clusterId}: protocol ${protocol ?? "17 or older"}, as of ${registeredAt}`
    ),
    `upgrade to peer protocol ${upgrade.targetProtocol}: ${state}`,
    `downgrade: ${downgrade}`,
    `next step: ${nextStep}`,
    ...blockers.slice(1).map((blocker) => `then: ${blocker}`),
  ];
  await io.write(`${lines.map(visible).join("\n")}\n`);
}
