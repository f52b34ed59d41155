/**
 * The settings that no longer exist. Using one is an error, because its default would silently take its place.
 *
 * @module
 */
import { ConfigError } from "./config_error.ts";
import { environmentNameOf } from "./field.ts";
import type { SettingName } from "./settings.ts";

/** A setting that no longer exists. */
export interface RemovedSetting {
  readonly name: string;
  readonly successor: SettingName;
  /** Completes "use SUCCESSOR" if the successor has another meaning. */
  readonly purpose?: string;
  /** Set if clients read its environment variable. A node ignores that variable. */
  readonly isClientVariable?: true;
}

export const removedSettings: readonly RemovedSetting[] = [
  { name: "fronts", successor: "httpWorkers" },
  { name: "linkAway", successor: "linkRetention" },
  {
    name: "tlsCa",
    successor: "peerTlsCa",
    purpose: "to verify peers, or delete it, since it had no effect",
    isClientVariable: true,
  },
  {
    name: "tlsClientCa",
    successor: "accessTokenFile",
    purpose: "to authenticate clients, since the HTTP API does not verify their certificates",
  },
];

/** Says what to use instead. `spell` turns a name into its flag or variable. */
export function removalText(
  { name, successor, purpose }: RemovedSetting,
  spell: (field: { readonly name: string }) => string = (field) => field.name,
): string {
  return `${spell({ name })} was removed; use ${spell({ name: successor })} ${
    purpose ?? "instead"
  }`;
}

/** @throws {ConfigError} if the variable of a removed setting has a value. */
export function refuseRemovedVariables(environment: (name: string) => string | undefined): void {
  for (const removed of removedSettings) {
    if (removed.isClientVariable || !environment(environmentNameOf(removed))) continue;
    throw new ConfigError("invalid_config", removalText(removed, environmentNameOf));
  }
}
