/** Makes the page of methods, properties and events from the doc comments of the public types. */
import { table } from "./code.mjs";
import { partsOf, withPublicTypes } from "./options.mjs";

const SECTIONS = {
  Cluster: "`cluster`",
  ClusterEvents: "Events of `cluster.on()`",
  Channel: "`cluster.channel(name)`",
  User: "`cluster.user(id)`",
  Log: "`cluster.log(name)`",
  ReplicatedMap: "`cluster.state`",
  FlotillaClient: "`client`",
  ClientEvents: "Events of `client.on()`",
  ClientChannel: "`client.channel(name)`",
};

export function apiPage() {
  const sections = withPublicTypes((propertiesOf, checker) =>
    Object.entries(SECTIONS).map(([type, heading]) => {
      const rows = propertiesOf(type).filter(({ name }) => /^[a-z]/.test(name)).map((property) => {
        const [call] = checker.getSignaturesOfType(checker.getTypeOfSymbol(property), 0);
        const parameters = call === undefined
          ? ""
          : `(${call.getParameters().map(({ name }) => name).join(", ")})`;
        return [
          `\`${property.name}${parameters}\``,
          partsOf(property.getDocumentationComment(checker)).meaning,
        ];
      });
      return `## ${heading}\n\n${table(["name", "meaning"], rows)}`;
    })
  );
  return `# API

This page has the first sentence of each doc comment; your editor shows the rest, and the types. The
[options](options.md) have a page of their own.

${sections.join("\n\n")}
`;
}
