/**
 * The CA of a generated cluster: `ca.pem`, and the directory `ca` with its key and the certificates that it has issued.
 *
 * @module
 */
import { existsSync, readdirSync } from "node:fs";
import { join } from "node:path";
import { certificatesIn, whyInvalidAt } from "../../config/certificate_chain.ts";
import { CliError } from "../support/cli_error.ts";
import { type Authority, createKey, issueAuthorityCertificate, parseKey } from "./certificates.ts";
import { readPem, unusable, writeDirectory, writeFile } from "./files.ts";

/** Returns the path of the CA's private key. */
export function authorityKeyPath(directory: string): string {
  return join(directory, "ca", "ca.key");
}

/** Creates the CA, or completes that of an interrupted run. */
export async function createAuthority(directory: string, nowMs: number): Promise<void> {
  const path = join(directory, "ca.pem");
  if (existsSync(path)) return;
  if (!existsSync(authorityKeyPath(directory))) {
    writeDirectory(join(directory, "ca"), { "ca.key": createKey() });
  }
  writeFile(path, await issueAuthorityCertificate(readKey(directory), nowMs));
}

/** Installs the CA of another cluster, so that clients need only one. It completes an interrupted run. */
export function adoptAuthority(directory: string, { key, certificate }: Authority): void {
  Deno.mkdirSync(join(directory, "ca"), { recursive: true, mode: 0o700 });
  writeFile(authorityKeyPath(directory), key);
  writeFile(join(directory, "ca.pem"), certificate);
}

/** Reads the CA. @throws {CliError} `ca_key_missing` or `invalid_setup`. */
export function readAuthority(directory: string, nowMs: number): Authority {
  const key = readKey(directory);
  const parsed = parseKey(key);
  const path = join(directory, "ca.pem");
  const certificate = certificatesIn(readPem(path) ?? "")
    .find((one) => parsed !== undefined && one.checkPrivateKey(parsed));
  if (certificate === undefined) {
    throw unusable(
      path,
      `it is missing or does not match ${authorityKeyPath(directory)}; every node has a copy`,
    );
  }
  const invalid = whyInvalidAt(certificate, nowMs);
  if (invalid !== undefined) {
    throw unusable(path, `the CA ${invalid}; check this machine's clock, or replace the CA`);
  }
  return { key, certificate: certificate.toString() };
}

/** Records a certificate, so that the node's name is not reused after its directory is deleted. */
export function recordIssued(
  directory: string,
  { name, certificate }: { readonly name: string; readonly certificate: string },
): void {
  writeFile(join(directory, "ca", `${name}.pem`), certificate);
}

/** Returns the names of all nodes that ever got a certificate. */
export function issuedNames(directory: string): string[] {
  const path = join(directory, "ca");
  const names = existsSync(path) ? readdirSync(path) : [];
  return names.flatMap((name) => /^(.+)\.pem$/.exec(name)?.[1] ?? []);
}

function readKey(directory: string): string {
  const path = authorityKeyPath(directory);
  const key = readPem(path);
  if (key === undefined) {
    throw new CliError(
      "ca_key_missing",
      `Cannot sign certificates without ${path}: put the file back, or create a separate ` +
        "cluster in another directory",
    );
  }
  if (parseKey(key) === undefined) throw unusable(path, "expected an unencrypted P-256 key as PEM");
  return key;
}
