/**
 * Lets a Deno program use the client with no permission other than `--allow-net`, and without prompts.
 *
 * @module
 */

type Permission = { name: "env"; variable: string } | { name: "read"; path: string } | {
  name: "sys";
  kind: "ca";
};
type Runtime = { Deno?: { permissions: { querySync?(wanted: Permission): { state: string } } } };

/** Settings for debugging, which undici reads when it loads and when it first connects. */
const undiciVariables: readonly string[] = [
  "UNDICI_NO_WASM_SIMD",
  "UNDICI_USE_MILO",
  "JEST_WORKER_ID",
];

/** Returns false if using a permission would fail or prompt. */
export function isGranted(permission: Permission): boolean {
  const state = (globalThis as Runtime).Deno?.permissions.querySync?.(permission).state;
  return state === undefined || state === "granted";
}

/** Makes those of undici's variables that the program may not read appear unset, instead of throwing. */
export function hideForbiddenVariables(): void {
  const hidden: readonly unknown[] = undiciVariables
    .filter((variable) => !isGranted({ name: "env", variable }));
  if (hidden.length === 0) return;
  const { env } = process;
  // The real object cannot be the target: a proxy inspects its target's property after each read.
  process.env = new Proxy(
    {},
    {
      get: (_, name) => hidden.includes(name) ? undefined : Reflect.get(env, name),
      set: (_, name, value) => Reflect.set(env, name, value),
      has: (_, name) => Reflect.has(env, name),
      ownKeys: () => Reflect.ownKeys(env),
      deleteProperty: (_, name) => Reflect.deleteProperty(env, name),
      defineProperty: (_, name, property) => Reflect.defineProperty(env, name, property),
      getOwnPropertyDescriptor: (_, name) => Reflect.getOwnPropertyDescriptor(env, name),
    },
  );
}
