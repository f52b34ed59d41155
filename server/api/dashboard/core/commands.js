/**
 * The shell commands that the pages offer. Each addresses the node that served the page, because the CLI's default
 * URL may belong to another cluster. No command contains the token.
 *
 * @module
 */
import { shellWord } from "./words.js";

/** Returns a CLI command for this cluster. */
export const cliCommand = (words, origin = location.origin) =>
  `ankylo ${words} --url ${shellWord(origin)}`;

/** Returns a command that writes a first key. */
export function curlCommand(hasToken, origin = location.origin) {
  const header = hasToken ? ' -H "Authorization: Bearer $ANKYLO_TOKEN"' : "";
  return `curl -X PUT ${shellWord(`${origin}/v1/kv/greeting`)} -d hello${header}`;
}

const portOf = (address) => Number(/:(\d+)$/.exec(address)?.[1] ?? 0);

/** Returns the command that starts another node. On loopback, it shares this machine with the members. */
export function joinCommand({ node, nodes }) {
  const { peerAddress } = nodes.find(({ name }) => name === node);
  const names = nodes.map(({ name }) => name);
  const name = names.map((_, index) => `node${index + 2}`).find((one) => !names.includes(one)) ??
    "node1";
  const command = `ankylo serve --join ${shellWord(peerAddress)} --name ${name}`;
  if (!/^(127\.|localhost:|\[::1\]:)/.test(peerAddress)) return command;
  const port = 1 + Math.max(...nodes.flatMap((one) => [one.url, one.peerAddress]).map(portOf));
  return `${command} --data-dir ${name} --listen 127.0.0.1:${port}`;
}
