/**
 * Collects the values that a node reports to its cluster, as the scopes in `config/fields.ts` declare.
 *
 * @module
 */
import type { ServerConfig } from "../config/config.ts";
import type { OwnSettings } from "../node/mod.ts";

/** Returns the node's own values of the settings that the cluster can store. */
export function storedSettingsOf({ settings }: ServerConfig): OwnSettings {
  return Object.fromEntries(settings.flatMap(({ field, value, source }) => {
    const hasOpinion = value !== undefined && !(field.isBackupPolicy && source === "default");
    return field.scope === "stored" && hasOpinion ? [[field.name, value]] : [];
  }));
}
