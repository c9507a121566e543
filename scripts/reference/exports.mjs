/** Asks the TypeScript compiler what the package exports, and reads signatures and doc comments from its syntax tree. */
import { ModifierFlags, SyntaxKind } from "typescript/unstable/ast";
import { API, SymbolFlags } from "typescript/unstable/sync";
import manifest from "../../deno.json" with { type: "json" };
import { root } from "../install.mjs";

/** The flag of `typeToString()` that keeps it from shortening long types. */
const NO_TRUNCATION = 1;

/**
 * Calls `use` with the package's public surface, which is valid only during the call. The entry points are those of
 * deno.json; test/house/packages.test.ts checks that package.json has the same.
 */
export function withExports(use) {
  const api = new API({ cwd: root });
  try {
    const [project] = api.updateSnapshot({ openProject: `${root}/tsconfig.json` }).getProjects();
    return use(new Surface(project));
  } finally {
    api.close();
  }
}

class Surface {
  #checker;

  constructor({ checker, program }) {
    this.#checker = checker;
    /** Each entry point, as `{ name, comment, exports: [{ name, symbol }] }`. */
    this.modules = Object.entries(manifest.exports).map(([subpath, path]) => {
      const file = program.getSourceFile(`${root}/${path.slice(2)}`);
      const exports = checker.getExportsOfModule(checker.getSymbolAtLocation(file)).map((exported) => {
        const symbol = this.#original(exported);
        return { name: exported.name, symbol };
      });
      const comment = unstarred(/\/\*\*[^]*?\*\//.exec(file.text)[0]);
      return { name: `flotilla${subpath.slice(1)}`, comment, exports };
    });
  }

  /** Returns the symbol of an export. If several entry points have the name, the first one counts. */
  symbolOf(name) {
    const found = this.modules.flatMap(({ exports }) => exports).find((each) => each.name === name);
    if (found === undefined) throw new Error(`the package does not export ${name}`);
    return found.symbol;
  }

  isValue(symbol) {
    return (symbol.flags & SymbolFlags.Value) !== 0;
  }

  /** Returns the symbol of the type that `name` means at the place of `node`, if any. */
  typeNamed(name, node) {
    const symbol = this.#checker.resolveName(name, SymbolFlags.Type | SymbolFlags.Alias, node);
    return symbol && this.#original(symbol);
  }

  /** Returns the public members of an interface or class, also inherited ones, but none that are not Flotilla's. */
  membersOf(symbol) {
    return this.#checker.getPropertiesOfType(this.#checker.getDeclaredTypeOfSymbol(symbol))
      .filter(({ declarations }) => declarations.some(({ path }) => !path.includes("/node_modules/")))
      .filter((member) => nodesOf(member).every(isPublic));
  }

  /** Returns a declaration as the source has it, without its body, its members or its value. */
  signatureOf(node) {
    const { text } = node.getSourceFile();
    const isVariable = node.kind === SyntaxKind.VariableDeclaration;
    const isInferred = (isVariable || node.initializer) &&
      (!node.type || /^typeof /.test(node.type.getText()));
    const hasMembers = [SyntaxKind.InterfaceDeclaration, SyntaxKind.ClassDeclaration].includes(node.kind);
    const end = hasMembers ? node.members.pos : (node.body ?? node.initializer)?.pos ?? node.end;
    const written = isInferred
      ? `${text.slice(node.getStart(), node.name.end)}: ${this.#typeOf(node)}`
      : text.slice(node.getStart(), end).replace(/\s*[;,={]$/, "");
    const indent = /^ */.exec(text.slice(text.lastIndexOf("\n", node.getStart()) + 1))[0];
    return (isVariable ? "const " : "") +
      written.replace(/^(export )?(async )?/, "").replaceAll(`\n${indent}`, "\n").trimEnd();
  }

  #typeOf(node) {
    return this.#checker.typeToString(this.#checker.getTypeAtLocation(node), undefined, NO_TRUNCATION);
  }

  #original(symbol) {
    return symbol.flags & SymbolFlags.Alias ? this.#checker.getAliasedSymbol(symbol) : symbol;
  }
}

/** Returns the declarations of a symbol. Of an overloaded function, these are the overloads. */
export function nodesOf(symbol) {
  const nodes = symbol.declarations.map((handle) => handle.resolve());
  const overloads = nodes.filter(({ body }) => body === undefined);
  return overloads.length > 0 ? overloads : nodes;
}

export function isPublic({ name, modifierFlags, jsDoc }) {
  if (jsDoc?.at(-1)?.getText().includes("@internal")) return false;
  return name?.kind !== SyntaxKind.PrivateIdentifier &&
    !(modifierFlags & (ModifierFlags.Private | ModifierFlags.Protected));
}

/** Returns the doc comment of a declaration with its tags, or "". */
export function commentOf(node) {
  const commented = node.kind === SyntaxKind.VariableDeclaration ? node.parent.parent : node;
  const last = commented.jsDoc?.at(-1);
  const text = last ? unstarred(node.getSourceFile().text.slice(last.pos, last.end)) : "";
  // The comment of a file is not that of its first declaration.
  return text.includes("@module") ? "" : text;
}

function unstarred(comment) {
  return comment.slice(comment.indexOf("/**") + 3, -2).replace(/^ *\* ?/gm, "").trim();
}
