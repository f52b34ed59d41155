/** Tokens and configurations for tests of archives. @module */
import type { MadeToken } from "../../../sharding/cluster/state/made_token.ts";
import type { Configuration } from "../../../sharding/cluster/state/imported_configuration.ts";

/** Returns a token whose name is one hex digit. */
export function tokenOf(name: string, digest = `${name}1`): MadeToken {
  const id = name.repeat(16);
  const rights = [{ prefix: "", can: "write" }] as const;
  return { id, name, digest, rights, makers: ["root"], tenant: id, createdAtMicros: 0 };
}

/** Returns a configuration whose quota and setting are both `size`. */
export function configurationOf(size: number, ...tokens: MadeToken[]): Configuration {
  const quotas = [{ prefix: "user/", sizeBytesMax: size }];
  return { settings: { autoReplaceAfterMs: 0, splitSizeBytes: size }, quotas, tokens };
}

export function digestsOf({ tokens }: { readonly tokens: Iterable<MadeToken> }): string[] {
  return [...tokens].map(({ digest }) => digest).sort();
}
