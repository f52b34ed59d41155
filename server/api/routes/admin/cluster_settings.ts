/**
 * `POST /v1/admin/cluster/settings`: reads a change of the cluster settings, and prepares it for the meta group.
 *
 * The fields of the stored settings follow from `config/fields.ts`, and take the values of a configuration file.
 *
 * @module
 */
import { describe, hintOf, parseValue } from "../../../config/config.ts";
import { type StoredField, storedFields } from "../../../config/stored_fields.ts";
import type { MainExchange } from "../../../requests/exchange/exchange.ts";
import {
  type AdminCommand,
  changeRecordOf,
  leaderLayouts,
  type OperatorSettings,
  withSettingsChange,
} from "../../../node/mod.ts";
import { RequestError } from "../../../formats/errors.ts";
import {
  boolean,
  duration,
  type Field,
  integer,
  unreadable,
  type ValuesOf,
  word,
} from "../../../formats/fields.ts";
import { described, listSchema } from "../../../formats/schemas.ts";
import type { TypeOf } from "../../../formats/schema_types.ts";
import { discardedHistory, discardedSchema, settingWarnings, whyUnfit } from "./setting_effects.ts";
import { clusterOnlySettings, settingChanges, settingChangeSchema } from "./setting_values.ts";

type SetCommand = Extract<AdminCommand, { kind: "set" }>;

/** A change that is ready to be proposed, with what its response says about it. */
export interface PreparedChange {
  readonly command: SetCommand;
  /** Set if it must not be proposed. */
  readonly whyUnfit?: string;
  readonly warnings: readonly string[];
  readonly report: {
    readonly changes?: readonly TypeOf<typeof settingChangeSchema>[];
    readonly discarded?: TypeOf<typeof discardedSchema>;
  };
}

const replaceAfterMsMin = 5_000;
const amount = integer(0, Number.MAX_SAFE_INTEGER);

/** The name of each setting in the meta state, by its name in requests. */
const stateNames = new Map<unknown, keyof OperatorSettings>([
  ...Object.entries(clusterOnlySettings)
    .map(([name, { field }]) => [field, name as keyof OperatorSettings] as const),
  ...storedFields.map(({ name }) => [name, name] as const),
]);

const resetNames: Field<readonly (keyof OperatorSettings)[]> = {
  rule: `a list of some of ${[...stateNames.keys()].join(", ")}`,
  schema: { ...listSchema({ type: "string", enum: [...stateNames.keys()] }), minItems: 1 },
  parse: (given) =>
    Array.isArray(given) && given.length > 0 && given.every((name) => stateNames.has(name))
      ? [...new Set(given.flatMap((name) => stateNames.get(name) ?? []))]
      : undefined,
};

/** The fields of the request. */
export const settingsFields = {
  autoReplaceAfter: duration(),
  splitSizeBytes: amount,
  splitWritesPerSecond: amount,
  leaderLayout: word(...leaderLayouts),
  acceptLayout: boolean,
  ...Object.fromEntries(storedFields.map((field) => [field.name, requestField(field)])),
  reset: resetNames,
  dryRun: boolean,
};

/** The fields that a change of settings adds to the response. */
export const settingsResultProperties = {
  "changes?": described(listSchema(settingChangeSchema), "Settings with their old and new values"),
  "discarded?": described(discardedSchema, "The history that a shorter retention discards"),
} as const;

/** Returns the command for a request. @throws {RequestError} `invalid_request`. */
export function settingsCommand(
  { autoReplaceAfter: autoReplaceAfterMs, acceptLayout, reset, dryRun, ...others }: ValuesOf<
    typeof settingsFields
  >,
): SetCommand {
  if (autoReplaceAfterMs && autoReplaceAfterMs < replaceAfterMsMin) {
    const message =
      "autoReplaceAfter must be at least 5s, so that a restart does not trigger a replacement";
    throw new RequestError("invalid_request", message);
  }
  const given = Object.entries({ autoReplaceAfterMs, ...others })
    .filter(([, value]) => value !== undefined);
  const settings: OperatorSettings = Object.fromEntries(given);
  if (reset?.some((name) => name in settings)) {
    throw unreadable({ field: "reset" }, "it names a setting that the request also sets");
  }
  if (given.length === 0 && reset === undefined && acceptLayout !== true) {
    const names = [...stateNames.keys()].join(", ");
    const message = `No setting given: specify ${names}, acceptLayout or reset`;
    throw new RequestError("invalid_request", message);
  }
  return {
    kind: "set",
    settings,
    ...reset && { reset },
    ...acceptLayout && { acceptsLayout: true },
    ...dryRun && { isDry: true },
  };
}

/** Adds the author and the values that apply without stored ones, and works out the effects. @throws {ShardError} */
export async function prepareChange(
  { context, caller, deadlineMs }: Pick<MainExchange, "context" | "caller" | "deadlineMs">,
  given: SetCommand,
): Promise<PreparedChange> {
  const { settings } = context.node;
  await context.cluster.refreshAccess({ deadlineMs });
  const names: readonly string[] = [...Object.keys(given.settings), ...given.reset ?? []];
  const unstored = storedFields.filter(({ name }) => names.includes(name))
    .map(({ name }) => [name, settings.effective(name, {}).value]);
  const command: SetCommand = {
    ...given,
    author: caller.made ? `${caller.made.name} (${caller.id})` : caller.id,
    ...unstored.length > 0 && { unstored: Object.fromEntries(unstored) },
  };
  const after = withSettingsChange(settings.stored, command);
  const proposal = { context, settings, names, after };
  const changes = settingChanges({ ...command, ...changeRecordOf(settings.stored, command) });
  const discarded = await discardedHistory(proposal);
  return {
    command,
    whyUnfit: whyUnfit(proposal),
    warnings: settingWarnings(proposal),
    report: { ...changes.length > 0 && { changes }, ...discarded && { discarded } },
  };
}

function requestField(field: StoredField): Field {
  const [minimum, maximum] = field.bounds ?? [];
  const schemas: Partial<Record<StoredField["kind"], Field["schema"]>> = {
    switch: { type: "boolean" },
    integer: { type: "integer", minimum, maximum },
    size: { type: ["integer", "string"] },
  };
  return {
    rule: describe(field),
    schema: { ...schemas[field.kind] ?? { type: "string" }, description: field.description },
    hintOf: (text) => text === "" ? "" : hintOf(field, text),
    parse: (given) => parseValue(field, given),
  };
}
