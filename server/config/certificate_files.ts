/**
 * Polls the certificate files, so that a renewal needs no signal, and logs certificates that expire.
 *
 * It compares contents, which works however a file is replaced: in place, by a rename, or by swapping a symbolic link
 * as Kubernetes does. Files are reloaded once two successive polls agree, so a write in progress is not reported.
 *
 * @module
 */
import { type Clock, type Logger, PeriodicTask } from "../../storage/env/mod.ts";
import {
  type CertificateHealth,
  CertificateLog,
  type CertificatePart,
  certificateParts,
} from "./certificate_health.ts";
import type { ServerConfig } from "./config.ts";
import type { SettingName } from "./settings.ts";

const pollMs = 1_000;
const settingsOf: Readonly<Record<CertificatePart, readonly SettingName[]>> = {
  tls: ["tlsCert", "tlsKey", "etcdClientCa"],
  peerTls: ["peerTlsCert", "peerTlsKey", "peerTlsCa"],
};

/** Dependencies of {@linkcode followCertificateFiles}. */
export interface CertificateFileParts {
  readonly clock: Clock;
  readonly logger: Logger;
  readonly closing: AbortSignal;
  readonly health: CertificateHealth;
  /** Reloads the files of a part. Never rejects. */
  reload(part: CertificatePart): Promise<void>;
}

/** Polls until the server stops. */
export function followCertificateFiles(config: ServerConfig, parts: CertificateFileParts): void {
  const { clock, logger, closing, health, reload } = parts;
  const followed = certificateParts.flatMap((part) => {
    const paths = settingsOf[part].flatMap((name) => config.text(name) ?? []);
    return paths.length === 0 ? [] : [{ part, paths, seen: "", tried: "" }];
  });
  if (followed.length === 0 && Object.keys(health.endTimes()).length === 0) return;
  const log = new CertificateLog(logger);
  const poll = async (): Promise<void> => {
    for (const files of followed) {
      const contents = contentsOf(files.paths);
      const isSettled = contents === files.seen;
      files.seen = contents ?? "";
      // A rejected certificate may only have been early.
      if (!isSettled || (contents === files.tried && !health.rejections.has(files.part))) continue;
      files.tried = contents;
      await reload(files.part);
    }
    const nowMs = clock.wallMicros() / 1_000;
    for (const problem of health.problems(nowMs)) log.note(problem, nowMs);
  };
  new PeriodicTask({
    clock,
    periodMs: pollMs,
    run: poll,
    signal: closing,
    continuesAfterError: true,
  }).startNow();
}

/** Returns the contents or errors of files; undefined if one is a pipe or device, which can be read only once. */
function contentsOf(paths: readonly string[]): string | undefined {
  const texts = paths.map((path) => {
    try {
      const { isFile, isDirectory } = Deno.statSync(path);
      return isFile || isDirectory ? Deno.readFileSync(path).toBase64() : undefined;
    } catch (error) {
      return String(error);
    }
  });
  return texts.includes(undefined) ? undefined : texts.join("\n");
}
