/**
 * The house rules that concern one file at a time, as a plugin of `deno lint`.
 *
 *  - `ankylo/layers`: imports follow the order of the layers and use entry points.
 *  - `ankylo/host-calls`: in deterministic code only adapters call the host.
 *  - `ankylo/file-name`: snake_case, and a name that says something.
 *  - `ankylo/throw-error`: what is thrown is an error.
 *  - `ankylo/floating-promise`: an asynchronous function of the same file, or `fc.assert`, is awaited,
 *    returned or handed on.
 *  - `ankylo/console`: `no-console` is not bypassed through `globalThis`, except in listed files.
 *  - `ankylo/file-url-path`: paths and file URLs are converted by the standard functions, not as text.
 *
 * What needs more than one file is in `source_rules.ts`.
 *
 * @module
 */
import { fileURLToPath } from "node:url";
import { judgeImport, mayCallHost } from "./layers.ts";

const root = fileURLToPath(new URL("../../", import.meta.url)).replaceAll("\\", "/");

/** Globals that a simulation could not replay: time, chance, threads, the outer world. */
const hostNames: ReadonlySet<string> = new Set([
  "Deno",
  "setTimeout",
  "setInterval",
  "setImmediate",
  "fetch",
  "Worker",
  "WebSocket",
  "CompressionStream",
  "DecompressionStream",
  "performance",
  "crypto",
  "globalThis",
]);

/** Members of otherwise harmless globals. */
const hostMembers: ReadonlySet<string> = new Set([
  "Date.now",
  "Math.random",
  "AbortSignal.timeout",
]);

/** Names of Node's modules whose results depend on their arguments only, and come in the same turn. */
const pureNames: Readonly<Record<string, RegExp | undefined>> = {
  "node:async_hooks": /^AsyncLocalStorage$/,
  "node:buffer": /./,
  "node:crypto": /^(createCipheriv|createDecipheriv|createHash|hkdfSync)$/,
  "node:zlib": /^(crc32|constants)$|Sync$/,
};

/** The exceptions to `no-console`, which Deno cannot configure per file, with their reasons. */
const consoleUsers: Readonly<Record<string, string | undefined>> = {
  "client/core/warnings.ts": "a library has no logger, and must print warnings",
};

function relativePath(filename: string): string {
  const path = filename.replaceAll("\\", "/");
  return path.startsWith(root) ? path.slice(root.length) : path;
}

const layers: Deno.lint.Rule = {
  create(context) {
    const path = relativePath(context.filename);
    const judge = (source: Deno.lint.StringLiteral | null) => {
      if (source === null) return;
      const message = judgeImport(path, source.value);
      if (message !== undefined) context.report({ node: source, message });
    };
    return {
      ImportDeclaration: (node) => judge(node.source),
      ExportNamedDeclaration: (node) => judge(asString(node.source)),
      ExportAllDeclaration: (node) => judge(node.source),
      ImportExpression: (node) => judge(asString(node.source)),
    };
  },
};

const hostCalls: Deno.lint.Rule = {
  create(context) {
    if (mayCallHost(relativePath(context.filename))) return {};
    const report = (node: Deno.lint.Node, what: string) =>
      context.report({
        node,
        message: `Cannot use ${what} here: deterministic code reaches the host through an adapter`,
      });
    return {
      Identifier(node) {
        if (hostNames.has(node.name) && isReference(node)) report(node, node.name);
      },
      MemberExpression(node) {
        const name = memberName(node);
        if (name === undefined) return;
        const isQueued = name.startsWith("zlib.") &&
          !pureNames["node:zlib"]?.test(name.slice("zlib.".length));
        if (hostMembers.has(name) || isQueued) report(node, name);
      },
      NewExpression(node) {
        const { callee } = node;
        if (callee.type === "Identifier" && callee.name === "Date" && node.arguments.length === 0) {
          report(node, "new Date()");
        }
      },
      ImportDeclaration(node) {
        const source = node.source.value;
        if (!source.startsWith("node:")) return;
        const pure = pureNames[source];
        if (pure === undefined) return report(node, source);
        for (const specifier of node.specifiers) {
          if (specifier.type !== "ImportSpecifier") continue;
          const name = keyName(specifier.imported) ?? "";
          if (!pure.test(name)) report(specifier, `${source.slice("node:".length)}.${name}`);
        }
      },
    };
  },
};

const fileName: Deno.lint.Rule = {
  create(context) {
    const name = relativePath(context.filename).split("/").at(-1) ?? "";
    return {
      Program(node) {
        if (/^(index|utils?|helpers?|common|misc)\.tsx?$/.test(name)) {
          context.report({ node, message: `Cannot name a file ${name}: it says nothing` });
        } else if (!/^[a-z0-9]+(_[a-z0-9]+)*(\.d)?\.(tsx?|m?js)$/.test(name)) {
          context.report({ node, message: `Cannot name a file ${name}: names are snake_case` });
        }
      },
    };
  },
};

const throwError: Deno.lint.Rule = {
  create(context) {
    return {
      ThrowStatement(node) {
        const thrown = node.argument;
        const isPlain = thrown.type === "ObjectExpression" || thrown.type === "ArrayExpression" ||
          thrown.type === "TemplateLiteral" || thrown.type === "Literal";
        const isOther = thrown.type === "NewExpression" && thrown.callee.type === "Identifier" &&
          !/(Error|Exception)$/.test(thrown.callee.name);
        if (isPlain || isOther) {
          context.report({ node, message: "Cannot throw this: only errors are thrown" });
        }
      },
    };
  },
};

const floatingPromise: Deno.lint.Rule = {
  create(context) {
    // A property test whose promise is dropped ends before it has checked anything.
    const asynchronous = new Set(["fc.assert"]);
    const bareCalls: { name: string; node: Deno.lint.Node }[] = [];
    return {
      FunctionDeclaration(node) {
        if (node.async && node.id !== null) asynchronous.add(node.id.name);
      },
      VariableDeclarator(node) {
        if (node.init?.type === "ArrowFunctionExpression" && node.init.async) {
          if (node.id.type === "Identifier") asynchronous.add(node.id.name);
        }
      },
      MethodDefinition(node) {
        if (node.value.type !== "FunctionExpression" || !node.value.async) return;
        const name = keyName(node.key);
        if (name !== undefined) asynchronous.add(`this.${name}`);
      },
      ExpressionStatement(node) {
        const call = node.expression.type === "UnaryExpression" &&
            node.expression.operator === "void"
          ? node.expression.argument
          : node.expression;
        if (call.type !== "CallExpression") return;
        const name = calleeName(call.callee);
        if (name !== undefined) bareCalls.push({ name, node });
      },
      "Program:exit"() {
        for (const { name, node } of bareCalls) {
          if (!asynchronous.has(name)) continue;
          context.report({
            node,
            message: `Cannot drop the promise of ${name}(): await it, return it or report its end`,
          });
        }
      },
    };
  },
};

const consoleUse: Deno.lint.Rule = {
  create(context) {
    if (consoleUsers[relativePath(context.filename)] !== undefined) return {};
    return {
      MemberExpression(node) {
        if (!/^(globalThis|self|window)\.console$/.test(memberName(node) ?? "")) return;
        context.report({ node, message: "Cannot use the console here: write to a logger" });
      },
    };
  },
};

const fileUrlPath: Deno.lint.Rule = {
  create(context) {
    const fileUrlNames = new Set<string>();
    const isFileUrl = (node: Deno.lint.Node): boolean => {
      if (node.type === "Identifier") return fileUrlNames.has(node.name);
      if (node.type === "NewExpression") return node.arguments.some(isFileUrl);
      return /^(import\.meta\.|Deno\.mainModule|pathToFileURL\()/
        .test(context.sourceCode.getText(node));
    };
    const report = (node: Deno.lint.Node): void =>
      context.report({ node, message: "Cannot use a file URL's pathname: call fileURLToPath()" });
    // Tests spell out the URLs that users type. The other two files convert no native path.
    const mayJoin = /^tests\/|^server\/(config\/file_urls|api\/dashboard\/join_modules)\.ts$/
      .test(relativePath(context.filename));
    const judgeText = (node: Deno.lint.Node, pattern: RegExp): void => {
      if (mayJoin || !pattern.test(context.sourceCode.getText(node))) return;
      const message = "Cannot convert a file URL as text: call pathToFileURL() or fileURLToPath()";
      context.report({ node, message });
    };
    return {
      TemplateLiteral: (node) => judgeText(node, /^`file:\/*\$\{/),
      BinaryExpression: (node) => judgeText(node, /^"file:\/*" \+/),
      CallExpression: (node) =>
        judgeText(
          node,
          /\.(replace\(("file:\/*"|\/\^file:[\\/]*), ""|slice\("file:\/*"\.length)\)$/,
        ),
      VariableDeclarator({ id, init }) {
        if (init === null || !isFileUrl(init)) return;
        if (id.type === "Identifier") fileUrlNames.add(id.name);
        else if (/\bpathname\b/.test(context.sourceCode.getText(id))) report(id);
      },
      MemberExpression(node) {
        if (keyName(node.property) === "pathname" && isFileUrl(node.object)) report(node);
      },
    };
  },
};

/** A bare `name()` or `this.name()`; any other callee belongs to an object we cannot know. */
function calleeName(callee: Deno.lint.Node): string | undefined {
  if (callee.type === "Identifier") return callee.name;
  if (callee.type !== "MemberExpression") return undefined;
  if (callee.object.type !== "ThisExpression") return memberName(callee);
  const name = keyName(callee.property);
  return name === undefined ? undefined : `this.${name}`;
}

function keyName(key: Deno.lint.Node): string | undefined {
  if (key.type === "Identifier") return key.name;
  return key.type === "PrivateIdentifier" ? `#${key.name}` : undefined;
}

function memberName(node: Deno.lint.MemberExpression): string | undefined {
  if (node.object.type !== "Identifier" || node.property.type !== "Identifier") return undefined;
  return `${node.object.name}.${node.property.name}`;
}

/** Tells whether an identifier means the global, and not a property or a declaration of its name. */
function isReference(node: Deno.lint.Identifier): boolean {
  const { parent } = node;
  switch (parent.type) {
    case "MemberExpression":
      return parent.object === node || parent.computed;
    case "Property":
      return parent.value === node && parent.key !== node;
    case "MethodDefinition":
    case "PropertyDefinition":
    case "TSPropertySignature":
    case "TSMethodSignature":
    case "TSEnumMember":
    case "ImportSpecifier":
    case "ExportSpecifier":
      return false;
    default:
      return true;
  }
}

function asString(node: Deno.lint.Node | null): Deno.lint.StringLiteral | null {
  return node?.type === "Literal" && typeof node.value === "string"
    ? node as Deno.lint.StringLiteral
    : null;
}

const plugin: Deno.lint.Plugin = {
  name: "ankylo",
  rules: {
    "layers": layers,
    "host-calls": hostCalls,
    "file-name": fileName,
    "throw-error": throwError,
    "floating-promise": floatingPromise,
    "console": consoleUse,
    "file-url-path": fileUrlPath,
  },
};

export default plugin;
