/**
 * `ankylo cluster-settings`: shows and changes the settings that the cluster stores.
 *
 * The options for node settings follow from `config/fields.ts`, and are named like the flags of `serve`.
 *
 * @module
 */
import { type Command, InvalidArgumentError, Option } from "commander";
import { describe, hintOf, parseValue } from "../../config/config.ts";
import { flagOf } from "../../config/field.ts";
import {
  type StoredField,
  type StoredFieldName,
  storedFields,
} from "../../config/stored_fields.ts";
import { leaderLayouts } from "../../node/definitions.ts";
import { durationText } from "../../formats/times.ts";
import type { CliIo } from "../cli_io.ts";
import { usageError } from "../support/cli_error.ts";
import { printJson, printTable, sizeText, visible } from "../support/output.ts";
import type { ClusterDone, ClusterStatus } from "../support/responses.ts";
import {
  clientOf,
  duration,
  type ServerVerbOptions,
  size,
  wholeNumber,
  withServer,
} from "../support/verb_options.ts";

interface SettingsOptions extends ServerVerbOptions, Partial<Record<StoredFieldName, string>> {
  readonly autoReplaceAfter?: string;
  readonly splitSize?: number;
  readonly splitWrites?: number;
  readonly leaderLayout?: string;
  readonly acceptLayout?: boolean;
  readonly reset?: readonly string[];
  readonly dryRun?: boolean;
}

/** The field of the request for each option. */
const fieldsByFlag: ReadonlyMap<string, string> = new Map([
  ["--auto-replace-after", "autoReplaceAfter"],
  ["--split-size", "splitSizeBytes"],
  ["--split-writes", "splitWritesPerSecond"],
  ["--leader-layout", "leaderLayout"],
  ...storedFields.map((field) => [flagOf(field), field.name] as const),
]);

export function defineClusterSettings(settings: Command, io: CliIo): void {
  settings
    .option(
      "--auto-replace-after <duration>",
      "replace a data node with a learner or the other nodes after it is down this " +
        "long; 0s disables",
      duration,
    )
    .option(
      "--split-size <size>",
      "split a shard automatically at this size; 0 disables (default: 2 to 32 GiB for placed " +
        "shards, growing with the replicas per node)",
      size,
    )
    .option(
      "--split-writes <n>",
      "split a shard automatically at this many writes per second; 0 disables",
      wholeNumber(0, Number.MAX_SAFE_INTEGER),
    )
    .addOption(
      new Option(
        "--leader-layout <layout>",
        "lead all shards from one node, spread their leaders, or choose by load",
      ).choices(leaderLayouts),
    )
    .option(
      "--accept-layout",
      "accept the current members, replication factor and failure points as intended; `status` then reports only further losses",
    );
  for (const field of storedFields) {
    const flags = `${flagOf(field)} <${field.shape.toLowerCase()}>`;
    settings.option(flags, field.description, (text) => checkedValue(field, text));
  }
  settings
    .option(
      "--reset <names>",
      "remove the stored values of these comma-separated settings, so that flags and defaults apply",
      resetFields,
    )
    .option("--dry-run", "only show what would change, and what would be discarded");
  withServer(settings, [
    "cluster-settings",
    "cluster-settings --retention 7d --value-size-max 4MiB",
    "cluster-settings --retention 1h --dry-run",
    "cluster-settings --reset retention",
    "cluster-settings --auto-replace-after 5m",
    "cluster-settings --split-size 2GiB --split-writes 20000",
    "cluster-settings --leader-layout spread",
    "cluster-settings --accept-layout",
  ]);
  settings.action((options: SettingsOptions) => {
    const body = {
      autoReplaceAfter: options.autoReplaceAfter,
      splitSizeBytes: options.splitSize,
      splitWritesPerSecond: options.splitWrites,
      leaderLayout: options.leaderLayout,
      acceptLayout: options.acceptLayout,
      ...Object.fromEntries(storedFields.map(({ name }) => [name, options[name]])),
      reset: options.reset,
    };
    if (Object.values(body).some((value) => value !== undefined)) return change(io, options, body);
    if (options.dryRun) throw usageError("--dry-run needs a setting to change, or --reset");
    return show(io, options);
  });
}

function checkedValue(field: StoredField, text: string): string {
  if (parseValue(field, text) !== undefined) return text;
  throw new InvalidArgumentError(`Use ${describe(field)}${text && hintOf(field, text)}`);
}

function resetFields(text: string, earlier: readonly string[] = []): readonly string[] {
  const fields = text.split(",").map((given) => {
    const name = given.trim().replace(/^--/, "");
    const field = fieldsByFlag.get(flagOf({ name })) ??
      fieldsByFlag.values().find((one) => one === name);
    if (field !== undefined) return field;
    const names = [...fieldsByFlag.keys()].map((flag) => flag.slice(2));
    throw new InvalidArgumentError(`Use some of ${names.join(", ")}`);
  });
  return [...earlier, ...fields];
}

async function change(io: CliIo, options: SettingsOptions, body: object): Promise<void> {
  const { dryRun } = options;
  const result = await clientOf(io, options).json<ClusterDone>("/v1/admin/cluster/settings", {
    method: "POST",
    json: { ...body, dryRun },
  });
  for (const warning of result.warnings ?? []) io.writeError(`warning: ${visible(warning)}\n`);
  if (options.output === "json") return await printJson(io, result);
  const lines = (result.changes ?? []).map(({ name, from, to }) => {
    const [flag = name] = fieldsByFlag.entries().find(([, field]) => field === name) ?? [];
    return `${dryRun ? "would change" : "changed"} ${flag} from ${from} to ${to}`;
  });
  if (result.discarded !== undefined) {
    const { from, to, sizeBytes } = result.discarded;
    const space = sizeBytes > 0 ? `, about ${sizeText(sizeBytes)} on this node` : "";
    lines.push(
      `${dryRun ? "would discard" : "discards"} the history from ${from} to ${to}${space}; ` +
        "current values and prefixes with a retention rule are not affected",
    );
  }
  lines.push(dryRun ? "nothing was changed" : "done");
  await io.write(lines.map((line) => `${visible(line)}\n`).join(""));
}

async function show(io: CliIo, options: ServerVerbOptions): Promise<void> {
  const { settings } = await clientOf(io, options).json<ClusterStatus>("/v1/cluster");
  if (options.output === "json") return await printJson(io, settings);
  const { autoReplaceAfterMs, splitWritesPerSecond, leaderLayout, expectedLayout } = settings;
  const shown = (value: number, text: (value: number) => string): string =>
    value > 0 ? text(value) : "never";
  const origin = (isDefault: boolean): string => isDefault ? "default" : "stored in the cluster";
  const { splitSizeBytes, splitSizeIsDefault } = settings;
  const splitSize = shown(splitSizeBytes, sizeText) +
    (splitSizeIsDefault ? " (default for this cluster's size)" : "");
  await printTable(
    io,
    ["name", "value", "source"],
    [
      [
        "--auto-replace-after",
        shown(autoReplaceAfterMs, durationText),
        origin(!autoReplaceAfterMs),
      ],
      ["--split-size", splitSize, origin(splitSizeIsDefault)],
      ["--split-writes", shown(splitWritesPerSecond, String), origin(!splitWritesPerSecond)],
      ["--leader-layout", String(leaderLayout), origin(leaderLayout === "auto")],
      ...expectedLayout ? [["expected layout", layoutText(expectedLayout), origin(false)]] : [],
      ...(settings.values ?? []).map((one) => [flagOf(one), one.text, one.origin]),
    ],
  );
}

function layoutText(
  { voters, replicas, acceptedFailurePoints }: NonNullable<
    ClusterStatus["settings"]["expectedLayout"]
  >,
): string {
  const accepted = acceptedFailurePoints.map((point) => `; depends on ${point}`).join("");
  return `voters ${voters}, replicas ${replicas}${accepted}`;
}
