/**
 * The URL parameters that request server-side encryption. They do not change which archive a URL means, and a
 * successor must not drop them unnoticed.
 *
 * @module
 */

/** In a complete URL, they are never the first parameter. */
const parameterPattern = /&sse(?:_kms_key_id)?=[^&]*/g;

/** Returns the encryption parameters of a complete URL, each with a leading "&", or "". */
export function encryptionQuery(url: string): string {
  return url.match(parameterPattern)?.join("") ?? "";
}

/** Returns a complete URL without those parameters. */
export function withoutEncryption(url: string): string {
  return url.replaceAll(parameterPattern, "");
}

/** Warns if the primary requests encryption, and a bucket's URL on its successor does not. */
export function encryptionWarnings(url: string, primaryQuery = ""): string[] {
  if (primaryQuery === "" || !url.startsWith("s3:") || encryptionQuery(url) !== "") return [];
  return [
    `unlike the primary, the standby requests no server-side encryption for ${
      url.split("?")[0]
    }: ` +
    `add ${primaryQuery.slice(1)} to the URL in its --archive`,
  ];
}
