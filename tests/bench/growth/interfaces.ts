/**
 * The columns of the growth benchmark.
 *
 * @module
 */

/** The column title of each interface. `node` is work that no client does, such as a restart. */
export const interfaces = {
  http: "HTTP",
  typescript: "TypeScript",
  python: "Python",
  cli: "CLI",
  etcd: "etcd",
  kv: "Deno KV",
  memory: "`memory()`",
  node: "Node",
} as const;

export type Interface = keyof typeof interfaces;
