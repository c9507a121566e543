/** The content of a new document, in the form that Tiptap has in Yjs. */
import { XmlElement, XmlText } from "yjs";

function element(name: string, ...children: (XmlElement | string)[]): XmlElement {
  const made = new XmlElement(name);
  made.insert(0, children.map((child) => typeof child === "string" ? new XmlText(child) : child));
  return made;
}

export const template = (): XmlElement[] => [
  element("heading", "Ship’s log"),
  element("paragraph", "Three servers share this page, and any of them may go down. Try it:"),
  element(
    "orderedList",
    ...[
      "Open this address in a second window, and type in both.",
      "Kill your node, and keep typing. The page moves to another one.",
      "Wait for “Saved”, kill all three, and start them again. It is all still here.",
    ].map((text) => element("listItem", element("paragraph", text))),
  ),
  element("paragraph", "Begin a line with # for a heading, - for a list, or > for a quote."),
];
