/**
 * The IAM policies of the manual, and the credentials of nodes that run in the test's process.
 *
 * @module
 */
import type { Duty } from "../../storage/mod.ts";

/** The headings of the policies in `docs/reference/s3.md`. */
export const policyNames = ["Writer", "Follower", "Reader", "Version reader"] as const;

/** One of {@linkcode policyNames}. */
export type PolicyName = typeof policyNames[number];

/** What a cluster can do with each policy. */
export const dutiesOfPolicies: ReadonlyMap<PolicyName, readonly Duty[]> = new Map([
  ["Writer", ["follow", "register", "fence", "archive"]],
  ["Follower", ["follow", "register", "fence"]],
  ["Reader", ["follow"]],
]);

/** Returns the JSON text of a policy, with the placeholders `BUCKET` and `PREFIX`. */
export function policyText(name: PolicyName): string {
  const page = Deno.readTextFileSync(new URL("../../docs/reference/s3.md", import.meta.url));
  return page.split(`### ${name}\n`)[1].split(/```(?:json)?/)[1];
}

/** Sets variables in the environment of this process, until the result is disposed of. */
export function exportCredentials(environment: Readonly<Record<string, string>>): Disposable {
  const cleanup = new DisposableStack();
  for (const [name, value] of Object.entries(environment)) {
    cleanup.adopt(
      Deno.env.get(name),
      (old) => old === undefined ? Deno.env.delete(name) : Deno.env.set(name, old),
    );
    Deno.env.set(name, value);
  }
  return cleanup;
}
