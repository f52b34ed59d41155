/**
 * Issues the certificates of a cluster. Keys and certificates are passed as PEM text.
 *
 * Strict verifiers, such as Python 3.13, require the key identifiers, and the CA's key usage.
 *
 * @module
 */
import {
  createPrivateKey,
  createPublicKey,
  generateKeyPairSync,
  type KeyObject,
  randomBytes,
} from "node:crypto";
import { isIP } from "node:net";
import type * as X509 from "npm:@peculiar/x509@3.2.0";
import { ignoring } from "../../../storage/env/mod.ts";
import { canonicalHost } from "./addresses.ts";

/** A certificate authority. */
export interface Authority {
  readonly certificate: string;
  readonly key: string;
}

/** The node for which a certificate is issued. */
export interface Subject {
  readonly name: string;
  readonly key: string;
  /** Host names and IP addresses. */
  readonly hosts: readonly string[];
}

const algorithm = { name: "ECDSA", namedCurve: "P-256", hash: "SHA-256" };
const dayMs = 86_400_000;
const authorityLifetimeMs = 3_650 * dayMs;
const nodeLifetimeMs = 365 * dayMs;
/** The clock of the issuing machine may be ahead of the nodes' clocks. */
const backdateMs = dayMs;

/** Returns a new private key. */
export function createKey(): string {
  const { privateKey } = generateKeyPairSync("ec", { namedCurve: algorithm.namedCurve });
  return String(privateKey.export({ type: "pkcs8", format: "pem" }));
}

/** Parses a private key of the kind that {@linkcode createKey} returns. */
export function parseKey(text: string): KeyObject | undefined {
  const key = ignoring(Error, () => createPrivateKey(text));
  return key?.asymmetricKeyDetails?.namedCurve === "prime256v1" ? key : undefined;
}

/** Returns the self-signed certificate of a new CA. */
export async function issueAuthorityCertificate(key: string, nowMs: number): Promise<string> {
  const x509 = await loadLibrary();
  const publicKey = publicKeyOf(key);
  // Verifiers look issuers up by name, and a client may trust several clusters.
  const name = `CN=Ankylo CA ${randomBytes(4).toString("hex")}`;
  const certificate = await x509.X509CertificateGenerator.create({
    subject: name,
    issuer: name,
    notBefore: new Date(nowMs - backdateMs),
    notAfter: new Date(nowMs + authorityLifetimeMs),
    publicKey,
    signingKey: await signingKeyOf(key),
    signingAlgorithm: algorithm,
    extensions: [
      new x509.BasicConstraintsExtension(true, 0, true),
      new x509.KeyUsagesExtension(x509.KeyUsageFlags.keyCertSign, true),
      await x509.SubjectKeyIdentifierExtension.create(publicKey),
    ],
  });
  return `${certificate.toString("pem")}\n`;
}

/** Returns a certificate for a node's API and for both ends of its peer connections. */
export async function issueNodeCertificate(
  { name, key, hosts }: Subject,
  { authority, nowMs }: { readonly authority: Authority; readonly nowMs: number },
): Promise<string> {
  const x509 = await loadLibrary();
  const issuer = new x509.X509Certificate(authority.certificate);
  const publicKey = publicKeyOf(key);
  const { serverAuth, clientAuth } = x509.ExtendedKeyUsage;
  const certificate = await x509.X509CertificateGenerator.create({
    subject: [{ CN: [name] }],
    issuer: issuer.subjectName,
    notBefore: new Date(nowMs - backdateMs),
    notAfter: new Date(Math.min(nowMs + nodeLifetimeMs, issuer.notAfter.getTime())),
    publicKey,
    signingKey: await signingKeyOf(authority.key),
    signingAlgorithm: algorithm,
    extensions: [
      new x509.BasicConstraintsExtension(false, undefined, true),
      new x509.KeyUsagesExtension(x509.KeyUsageFlags.digitalSignature, true),
      new x509.ExtendedKeyUsageExtension([serverAuth, clientAuth]),
      new x509.SubjectAlternativeNameExtension(
        [...new Set(hosts)].map((value): X509.JsonGeneralName => ({
          type: isIP(value) ? "ip" : "dns",
          value,
        })),
      ),
      await x509.SubjectKeyIdentifierExtension.create(publicKey),
      await x509.AuthorityKeyIdentifierExtension.create(issuer.publicKey),
    ],
  });
  return `${certificate.toString("pem")}\n`;
}

/** Returns the host names and IP addresses for which a certificate is valid. */
export async function certifiedHosts(certificate: string): Promise<string[]> {
  const x509 = await loadLibrary();
  const names = new x509.X509Certificate(certificate)
    .getExtension(x509.SubjectAlternativeNameExtension)?.names.items ?? [];
  return names.filter(({ type }) => type === "dns" || type === "ip")
    .map(({ value }) => canonicalHost(value) ?? value);
}

async function loadLibrary(): Promise<typeof X509> {
  // The library requires this polyfill while it loads.
  await import("npm:reflect-metadata@0.2.2" as string);
  return await import("npm:@peculiar/x509@3.2.0" as string);
}

function publicKeyOf(key: string): Uint8Array<ArrayBuffer> {
  return new Uint8Array(createPublicKey(key).export({ type: "spki", format: "der" }));
}

function signingKeyOf(key: string): Promise<CryptoKey> {
  const bytes = new Uint8Array(createPrivateKey(key).export({ type: "pkcs8", format: "der" }));
  return crypto.subtle.importKey("pkcs8", bytes, algorithm, false, ["sign"]);
}
