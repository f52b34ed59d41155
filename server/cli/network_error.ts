/**
 * Replaces the runtime's long descriptions of connection failures with a cause and a next step.
 *
 * @module
 */

const causes: readonly (readonly [RegExp, string])[] = [
  [/connection refused|actively refused/i, "connection refused; start the server, or check --url"],
  [/dns error|failed to lookup/i, "host not found; check --url"],
  [/no route to host|network is unreachable/i, "no route to the host; check --url"],
];

/** Shortens a message of the form `Cannot reach URL: …`. An unknown cause is kept. */
export function unreachableText(message: string): string {
  const [, lead, reason] = /^(Cannot reach \S+: )(.*)$/s.exec(message) ?? [];
  if (lead === undefined) return message;
  // The URL contains the user's key, which must not be mistaken for a cause.
  const detail = reason.replace(/^.*?error sending request.*? for .*?https?:\S+( \(\S+\))?: /s, "");
  return lead + (causes.find(([pattern]) => pattern.test(detail))?.[1] ?? detail);
}
