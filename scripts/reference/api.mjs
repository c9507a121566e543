/** Makes docs/api.md and the pages in docs/api: each export of each entry point, with its signature and doc comment. */
import { ModifierFlags, SyntaxKind } from "typescript/unstable/ast";
import { anchorOf, table, withLinks } from "./code.mjs";
import { commentOf, isPublic, nodesOf } from "./exports.mjs";
import { optionSections } from "./options.mjs";

/**
 * The objects that applications use most. Each member gets a heading, and must have a doc comment. A row has the page,
 * the heading, the name before each member (null for events), and the types that have the members.
 */
const OBJECTS = [
  ["cluster", "`cluster`", "cluster", ["Cluster", "ClusterManager"]],
  ["cluster", "Events of `cluster.on()`", null, ["ClusterEvents"]],
  ["cluster", "`cluster.channel(name)`", "channel", ["Channel"]],
  ["cluster", "`cluster.user(id)`", "user", ["User"]],
  ["cluster", "`cluster.log(name)`", "log", ["Log"]],
  ["cluster", "The map `cluster.state`", "state", ["ReplicatedMap"]],
  ["client", "`client`", "client", ["FlotillaClient"]],
  ["client", "Events of `client.on()`", null, ["ClientEvents"]],
  ["client", "`client.channel(name)`", "channel", ["ClientChannel"]],
  ["client", "`client.log(name)`", "log", ["ClientLog"]],
].map(([page, heading, prefix, types]) => ({ page, heading, prefix, types }));

/** The kinds of exports, in their order on a page. */
const KINDS = new Map([
  [SyntaxKind.FunctionDeclaration, "function"],
  [SyntaxKind.VariableDeclaration, "const"],
  [SyntaxKind.ClassDeclaration, "class"],
  [SyntaxKind.InterfaceDeclaration, "interface"],
  [SyntaxKind.TypeAliasDeclaration, "type"],
]);

/** Returns the pages by their paths, and adds to `problems` each member of `OBJECTS` that has no doc comment. */
export function apiPages(surface, problems) {
  const reference = new Reference(surface, problems);
  return Object.fromEntries([
    ["docs/api.md", reference.index()],
    ["docs/api/cluster.md", reference.clusterPage()],
    ...surface.modules.map((module) => [`docs/api/${pageOf(module)}.md`, reference.modulePage(module)]),
  ]);
}

class Reference {
  #surface;
  #problems;
  #options;
  /** Where each exported symbol is described, as `{ name, page, heading }`. */
  #places = new Map();
  /** The exported symbol of each declaration. */
  #symbols = new Map();

  constructor(surface, problems) {
    this.#surface = surface;
    this.#problems = problems;
    this.#options = optionSections(surface);
    for (const { page, heading, types: [name] } of OBJECTS) {
      this.#places.set(surface.symbolOf(name), { name, page, heading });
    }
    for (const module of surface.modules) {
      for (const { name, symbol } of sortedExports(module)) {
        const [node] = nodesOf(symbol);
        this.#symbols.set(node, symbol);
        // The main module repeats the client's names, which belong on the client's page.
        const isClients = module.name === "flotilla" &&
          node.getSourceFile().fileName.includes("/src/client/");
        if (this.#places.has(symbol) || isClients) continue;
        this.#places.set(symbol, { name, page: pageOf(module), heading: `${kindOf(symbol)} \`${name}\`` });
      }
    }
  }

  index() {
    const objects = OBJECTS.map((object) => [
      link(object.heading, object, "api/"),
      this.#membersOf(object).map(({ name, heading }) =>
        link(`\`${name}\``, { page: object.page, heading }, "api/")
      ).join(", "),
    ]);
    const modules = this.#surface.modules.map((module) => [
      `[\`${module.name}\`](api/${pageOf(module)}.md)`,
      oneLine(module.comment).split(/(?<=\.) /)[0],
      sortedExports(module).filter(({ symbol }) => !["interface", "type"].includes(kindOf(symbol)))
        .map(({ name, symbol }) => link(`\`${name}\``, this.#places.get(symbol), "api/")).join(", "),
    ]);
    return paragraphs(
      "# API",
      "Each name leads to its signature and its doc comment. [Options](options.md) and\n" +
        "[error codes](troubleshooting.md#error-codes) are on other pages. `Bytes` stands for `Uint8Array<ArrayBuffer>`.",
      "## Objects",
      table(["object", "members"], objects),
      "## Entry points",
      "The page of an entry point also has its types.",
      table(["import from", "purpose", "functions, constants and classes"], modules),
    ) + "\n";
  }

  clusterPage() {
    return paragraphs(
      "# The cluster and its objects",
      `${
        this.#linkTo(this.#surface.symbolOf("createCluster"))
      } returns a \`cluster\`. [API](../api.md) is the index.`,
      ...this.#objectsOn("cluster"),
    ) + "\n";
  }

  modulePage(module) {
    const page = pageOf(module), exports = sortedExports(module);
    const own = exports.filter(({ symbol }) => this.#places.get(symbol).page === page);
    const others = exports.filter((each) => !own.includes(each));
    const links = (some) => some.map(({ symbol }) => this.#linkTo(symbol)).join(", ");
    const isObject = ({ name }) => OBJECTS.some((each) => each.page === page && each.types[0] === name);
    return paragraphs(
      `# \`${module.name}\``,
      markdownOf(module.comment),
      `[API](../api.md) is the index. On this page: ${links(own)}.`,
      others.length > 0 && `Also exported, and described on other pages: ${links(others)}.`,
      ...this.#objectsOn(page),
      "## Exports",
      ...own.filter((each) => !isObject(each)).map(({ symbol }) => this.#export(symbol)),
    ) + "\n";
  }

  #membersOf({ prefix, types }) {
    return types.flatMap((type) => this.#surface.membersOf(this.#surface.symbolOf(type)))
      .map((member) => ({ name: nameOf(member), nodes: nodesOf(member) }))
      .filter(({ name }, index, all) => all.findIndex((each) => each.name === name) === index)
      .map(({ name, nodes }) => {
        const heading = prefix
          ? `\`${prefix}${name.startsWith("[") ? "" : "."}${name}\``
          : `event \`${name}\``;
        return { name, nodes, heading };
      });
  }

  #objectsOn(page) {
    return OBJECTS.filter((object) => object.page === page).flatMap((object) => [
      `## ${object.heading}`,
      `Type: \`${object.types[0]}\`. ${
        markdownOf(commentOf(nodesOf(this.#surface.symbolOf(object.types[0]))[0]))
      }`
        .trim(),
      ...this.#membersOf(object).map(({ name, nodes, heading }) => {
        if (!name.startsWith("[Symbol.") && nodes.every((node) => commentOf(node) === "")) {
          this.#problems.push(`${name} of ${object.types[0]} has no doc comment`);
        }
        return paragraphs(`### ${heading}`, ...nodes.map((node) => this.#block(node)), this.#typesIn(nodes));
      }),
    ]);
  }

  #export(symbol) {
    const nodes = nodesOf(symbol);
    const { own, inherited, options } = this.#sortedMembers(symbol);
    return paragraphs(
      `### ${this.#places.get(symbol).heading}`,
      ...nodes.map((node) => this.#block(node)),
      ...[...Map.groupBy(options, (node) => this.#options.sectionOf(symbol, node))].flatMap((
        [section, some],
      ) => [
        `[Options](../options.md#${anchorOf(section)}) has the meanings and defaults of these:`,
        code(some.map((node) => this.#surface.signatureOf(node).replace(/^readonly /, "")).join("\n")),
      ]),
      own.map((node) => this.#item(node)).join("\n"),
      ...[...inherited].map(([owner, names]) =>
        `From ${this.#linkTo(owner)}: ${names.map((name) => `\`${name}\``).join(", ")}.`
      ),
      this.#typesIn([...nodes, ...options, ...own], symbol),
    );
  }

  /** Sorts the members of an export by where they are described: here, at another export, or in docs/options.md. */
  #sortedMembers(symbol) {
    const [declaration] = nodesOf(symbol), inherited = new Map(), options = [];
    if (declaration.members === undefined) return { own: [], inherited, options };
    const own = [...declaration.members].filter((node) =>
      isPublic(node) && (node.name === undefined || node.modifierFlags & ModifierFlags.Static)
    );
    const contracts = this.#contractsOf(declaration);
    for (const member of this.#surface.membersOf(symbol)) {
      const nodes = nodesOf(member), name = nameOf(member);
      const contract = commentOf(nodes[0]) === "" ? contracts.get(name) : undefined;
      const owner = contract ?? this.#symbols.get(nodes[0].parent) ?? symbol;
      const isOption = this.#options.sectionOf(symbol, nodes[0]) !== undefined;
      if (isOption && (owner === symbol || this.#options.lists(symbol))) options.push(...nodes);
      else if (owner === symbol) own.push(...nodes);
      else inherited.set(owner, [...inherited.get(owner) ?? [], name]);
    }
    return { own, inherited, options };
  }

  /** Maps the name of each member that a class implements to the exported interface that describes it. */
  #contractsOf({ heritageClauses = [] }) {
    const contracts = [...heritageClauses].filter(({ token }) => token === SyntaxKind.ImplementsKeyword)
      .flatMap(({ types }) =>
        [...types].map((type) => this.#surface.typeNamed(type.expression.getText(), type))
      )
      .filter((symbol) => this.#places.has(symbol));
    return new Map(
      contracts.flatMap((symbol) =>
        this.#surface.membersOf(symbol).map((member) => [nameOf(member), symbol])
      ),
    );
  }

  #block(node) {
    return paragraphs(code(this.#surface.signatureOf(node)), this.#comment(node));
  }

  /** Returns a doc comment, in which a reference such as `ClusterRouter.request()` links to that type. */
  #comment(node) {
    return markdownOf(commentOf(node)).replace(/`([A-Z]\w+)\.\w+(\(\))?`/g, (text, type) => {
      const places = [...this.#places.values()].filter(({ name }) => name === type);
      return places.length === 1 ? link(text, places[0]) : text;
    });
  }

  #item(node) {
    const signature = oneLine(this.#surface.signatureOf(node).replace(/\/\*[^]*?\*\//g, ""))
      .replace(/^readonly /, "").replaceAll("( ", "(").replaceAll(", )", ")");
    const quoted = signature.includes("`") ? `\`\` ${signature} \`\`` : `\`${signature}\``;
    const comment = this.#comment(node).replace(/\n(?=.)/g, "\n  ");
    return `- ${quoted}${comment && `: ${comment}`}`;
  }

  /** Returns a line with links to the exported types that the signatures name, because code blocks cannot have links. */
  #typesIn(nodes, except) {
    const symbols = nodes.flatMap((node) =>
      (this.#surface.signatureOf(node).match(/\b[A-Z]\w+/g) ?? []).map((name) =>
        this.#surface.typeNamed(name, node)
      )
    );
    const known = [...new Set(symbols)].filter((symbol) => symbol !== except && this.#places.has(symbol));
    return known.length > 0 && `Types: ${known.map((symbol) => this.#linkTo(symbol)).join(", ")}`;
  }

  #linkTo(symbol) {
    const place = this.#places.get(symbol);
    return link(`\`${place.name}\``, place);
  }
}

function sortedExports({ exports }) {
  const rank = ({ symbol }) => [...KINDS.values()].indexOf(kindOf(symbol).replace("type", "interface"));
  return exports.toSorted((a, b) => rank(a) - rank(b) || byName(a, b));
}

function kindOf(symbol) {
  const kind = KINDS.get(nodesOf(symbol)[0].kind);
  if (kind === undefined) throw new Error(`cannot describe the export ${symbol.name}: add its kind to KINDS`);
  return kind;
}

/** Turns the tags of a doc comment into text. */
function markdownOf(comment) {
  return withLinks(comment, "../")
    .replace(/\s*@module\b/, "")
    .replace(/\s*^@example *(.*)\n/gm, (_, title) => `\n\n${title && `${title}:\n\n`}`)
    .replace(/\s*^@(throws|returns) /gm, (_, tag) => `\n\n${tag[0].toUpperCase()}${tag.slice(1)} `)
    .replace(/\s*^@param (\w+) /gm, "\n\n`$1`: ")
    .replace(/^```ts$/gm, "```typescript").trim();
}

/** Blocks marked `ts` must compile on their own (scripts/docs_types.ts), which a signature does not. */
const code = (text) => `\`\`\`typescript\n${text}\n\`\`\``;
const link = (text, { page, heading }, folder = "") => `[${text}](${folder}${page}.md#${anchorOf(heading)})`;
const pageOf = ({ name }) => name.replace("flotilla/", "").replace(/\W/g, "-");
const nameOf = (member) => nodesOf(member)[0].name.getText();
const byName = (a, b) => a.name.localeCompare(b.name, "en");
const oneLine = (text) => text.replace(/\s+/g, " ");
const paragraphs = (...texts) => texts.filter(Boolean).join("\n\n");
