/**
 * Generates the files of `ankylo cluster --secure`. Each start renews the certificates.
 *
 * @module
 */
import { join } from "node:path";
import { usageError } from "../support/cli_error.ts";
import { generateCluster } from "./generate.ts";
import { readNodes, settingsFile } from "./node_settings.ts";
import { clientFile } from "./steps.ts";

/** The generated files of a local cluster. */
export interface LocalSetup {
  /** The configuration file for each port. */
  readonly configPaths: readonly string[];
  /** The shell script that sets the variables of clients. */
  readonly clientPath: string;
}

/** Generates a node for each API port, in `secure` below the parent of the data directories. */
export async function setUpLocalCluster(
  parent: string,
  ports: readonly number[],
): Promise<LocalSetup> {
  const directory = join(parent, "secure");
  const moved = readNodes(directory).slice(0, ports.length)
    .find(({ api }, index) => api.port !== ports[index]);
  if (moved !== undefined) {
    throw usageError(
      `${moved.name} was set up for port ${moved.api.port}: use the same --base-port, or delete ` +
        `${directory} to get new settings and secrets`,
    );
  }
  const addresses = ports.map((port) => ({ host: "127.0.0.1", port }));
  const { renewed, created } = await generateCluster({ directory, addresses }, Date.now());
  return {
    configPaths: [...renewed, ...created].map((node) => join(node.directory, settingsFile)),
    clientPath: join(directory, clientFile),
  };
}
