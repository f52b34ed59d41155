/**
 * The text of `ankylo help config`.
 *
 * @module
 */
import { Help } from "commander";
import { formatBounds, formatValue } from "../../config/config.ts";
import { type ConfigField, environmentNameOf, flagOf } from "../../config/field.ts";
import { configGroups } from "../../config/fields.ts";
import { helpWidth } from "../support/command_line.ts";

export function configHelp(): string {
  return [
    "Each setting of `ankylo serve` is read from a flag, an environment variable or a field of the\n" +
    "--config file, in that order of precedence.\n",
    ...Object.entries(configGroups)
      .map(([heading, fields]) => `${heading}:\n${fields.map(settingHelp).join("\n")}`),
  ].join("\n");
}

function settingHelp(field: ConfigField): string {
  const indent = "      ";
  const values = field.kind === "text" && field.format === undefined
    ? field.shape
    : formatBounds(field);
  const byDefault = field.default === undefined
    ? ""
    : `default: ${formatValue(field, field.default)}; `;
  const text = `${field.description}\n${byDefault}values: ${values}`;
  const body = new Help().boxWrap(text, helpWidth - indent.length).replaceAll(/^/gm, indent);
  return `  ${flagOf(field)}, ${environmentNameOf(field)}, ${field.name}\n${body}\n`;
}
