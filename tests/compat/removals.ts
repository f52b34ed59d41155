/**
 * Finds the public names of the previous release that have disappeared without a word in the changelog.
 *
 * @module
 */

/**
 * Returns the recorded entries that are missing, and whose name is in no code span of the changes. The parts of a
 * missing entry, such as the flags of a command, need no mention of their own.
 */
export function unexplainedRemovals(
  recorded: readonly string[],
  { current, changes }: { readonly current: ReadonlySet<string>; readonly changes: string },
): string[] {
  const missing = recorded.filter((entry) => !current.has(entry));
  const spans = changes.replaceAll(/\{\w+\}/g, "{}").match(/`[^`]+`/g) ?? [];
  return missing.filter((entry) => {
    const name = new RegExp(`(?<![\\w-])${RegExp.escape(nameOf(entry))}(?![\\w/-])`, "i");
    return !spans.some((span) => name.test(span)) &&
      !missing.some((whole) => whole !== entry && isPartOf(entry, whole));
  });
}

/** Returns what a user would search the changelog for. An entry of the Python client has no kind. */
function nameOf(entry: string): string {
  const [kind, ...words] = entry.split(" ");
  if (["error", "metric", "etcd-enum", "etcd-field"].includes(kind)) return words[0];
  if (kind === "etcd-error") return words.slice(1).join(" ");
  if (kind.endsWith("route")) return words[1];
  return entry.replace(/\(\d+\)$/, "").match(/[\w-]+/g)?.at(-1) ?? entry;
}

function isPartOf(entry: string, whole: string): boolean {
  const owner = ownerOf(entry, whole);
  return owner !== undefined && entry.startsWith(owner) && /[ .(=]/.test(entry[owner.length] ?? "");
}

/** Returns how `entry` would begin if it belonged to `whole`. */
function ownerOf(entry: string, whole: string): string | undefined {
  const [kind, ...words] = whole.split(" ");
  if (kind === "export") return `member ${words[1]}`;
  if (kind === "route") return `parameter ${words.join(" ")}`;
  if (kind === "setting") return whole.includes("=") ? undefined : `setting ${words[0]}`;
  if (kind === "command" && entry.startsWith("flag ")) return `flag ${words.join(" ")}`;
  return whole;
}
