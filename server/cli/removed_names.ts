/**
 * Names the successor of a command or flag that no longer exists.
 *
 * @module
 */
import { flagOf } from "../config/field.ts";
import { removalText, removedSettings } from "../config/removed_settings.ts";

/** By the top-level command that had the flag, or "" for a top-level command. */
const successors: readonly (readonly [command: string, name: string, successor: string])[] = [
  ["", "promote", "promote-learner for a learner, or promote-standby for a standby"],
  ["", "failover", "force-election to change the leader, or promote-standby for a standby"],
  ["token", "--made", "--cascade instead"],
  ["backup", "--drop-past", "--drop-timeline instead"],
];

/** Returns a replacement for commander's message, if that is about a removed name. */
export function removalAdvice(command: string, message: string): string | undefined {
  const [, kind, given] = /^unknown (command|option) '([^'=]+)/.exec(message) ?? [];
  const setting = removedSettings.find((removed) => flagOf(removed) === given);
  if (command === "serve" && setting !== undefined) return removalText(setting, flagOf);
  const owner = kind === "command" && given === command ? "" : command;
  const row = successors.find(([parent, name]) => parent === owner && name === given);
  return row && `${given} was removed; use ${row[2]}`;
}
