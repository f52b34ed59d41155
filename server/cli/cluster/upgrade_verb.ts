/**
 * `ankylo upgrade`: shows the progress of a rolling upgrade, and finalizes it.
 *
 * @module
 */
import type { Command } from "commander";
import type { CliIo } from "../cli_io.ts";
import { printJson, printTable, visible } from "../support/output.ts";
import type { Upgrade } from "../support/responses.ts";
import {
  clientOf,
  type ServerVerbOptions,
  withExamples,
  withServer,
} from "../support/verb_options.ts";

type UpgradeOptions = ServerVerbOptions & { readonly ignoreStandbys?: true };

export function defineUpgrade(command: Command, io: CliIo): void {
  withExamples(command, ["upgrade", "upgrade finalize"]);
  const status = command
    .command("status", { isDefault: true })
    .description("show each member's version, whether a downgrade is possible, and the next step");
  withServer(status, ["upgrade status"]);
  status.action((options: UpgradeOptions) => run(io, options, "status"));

  const finalize = command
    .command("finalize")
    .description("enable the new release's peer protocol without a restart. This cannot be undone")
    .option("--ignore-standbys", "skip the check of standbys; an older one may stop following");
  withServer(finalize, ["upgrade finalize"]);
  finalize.action((options: UpgradeOptions) => run(io, options, "finalize"));
}

async function run(io: CliIo, options: UpgradeOptions, verb: "status" | "finalize"): Promise<void> {
  const client = clientOf(io, options);
  const json = { ignoreStandbys: options.ignoreStandbys };
  const response = verb === "status"
    ? client.json<Upgrade>("/v1/admin/upgrade")
    : client.json<Upgrade>("/v1/admin/upgrade/finalize", { method: "POST", json });
  await (options.output === "json" ? printJson : printUpgrade)(io, await response);
}

async function printUpgrade(io: CliIo, upgrade: Upgrade): Promise<void> {
  const { state, members, standbys, downgradeProtocol, nextStep, blockers } = upgrade;
  const rows = members.map(({ name, version, protocol, protocolMax }) =>
    [name, version, protocol, protocolMax].map((cell) => String(cell ?? ""))
  );
  await printTable(io, ["name", "version", "protocol", "supports"], rows);
  const downgrade = downgradeProtocol !== null
    ? `possible, to the release with peer protocol ${downgradeProtocol}`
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
