/**
 * Connects the settings that the cluster stores to the API layer.
 *
 * @module
 */
import type { Logger } from "../../storage/env/mod.ts";
import { formatValue, type ServerConfig } from "../config/config.ts";
import { apiSettings, storedOptions } from "../config/readers.ts";
import { type StoredFieldName, storedFields } from "../config/stored_fields.ts";
import type { AppConfig } from "../requests/context/context.ts";
import type { Node } from "../node/mod.ts";

/** Returns a copy of the node's own options, in which those of stored settings always have their effective values. */
export function followedConfig(own: AppConfig, { settings }: Pick<Node, "settings">): AppConfig {
  const config = { ...own };
  settings.observe(() => {
    for (const option of storedOptions) {
      const value = settings.override(apiSettings[option] as StoredFieldName);
      Object.assign(config, { [option]: value ?? own[option] });
    }
  });
  return config;
}

/** Logs each explicit setting of this node whenever the cluster begins to override it with another value. */
export function warnOfOverrides(
  { settings }: Pick<Node, "settings">,
  { config, logger }: { readonly config: ServerConfig; readonly logger: Logger },
): void {
  const explicit = storedFields.filter(({ name }) => config.source(name) !== "default");
  const last = new Map<string, unknown>();
  settings.observe(() => {
    for (const field of explicit) {
      const { value, source } = settings.effective(field.name);
      const isNew = value !== last.get(field.name);
      last.set(field.name, value);
      if (!isNew || value === settings.own[field.name]) continue;
      const reason = source === "cluster"
        ? "`ankylo cluster-settings` has stored another value"
        : "another member has a larger value";
      const stored = formatValue(field, value);
      logger.log("warn", "setting_ignored", { setting: field.name, stored, reason });
    }
  });
}
