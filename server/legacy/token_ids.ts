/**
 * Keeps the token IDs of a cluster that has not recorded its naming key yet (`requests/access/token_naming.ts`).
 *
 * Leases, idempotency records and key history store IDs that were derived from the secret file read as plain UTF-8. For
 * a file in UTF-16, or with CRLF between lines, that text differs from the secret. It matters only until the key is
 * recorded.
 *
 * @module
 */
import type { Credentials } from "../config/credentials.ts";

/** Returns the texts from which the stored IDs were derived. */
export function namingSecretsOf(
  { secretFiles }: Pick<Credentials, "secretFiles">,
): { readonly secret: string; readonly previousSecret?: string } {
  const textOf = (bytes?: Uint8Array): string => new TextDecoder().decode(bytes).trim();
  return {
    secret: textOf(secretFiles?.current),
    previousSecret: secretFiles?.previous && textOf(secretFiles.previous),
  };
}
