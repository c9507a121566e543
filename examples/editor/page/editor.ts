/** An ordinary Tiptap page with Hocuspocus's provider. It needs nothing of Flotilla. */
import { HocuspocusProvider, HocuspocusProviderWebsocket } from "@hocuspocus/provider";
import { Editor } from "@tiptap/core";
import { Collaboration } from "@tiptap/extension-collaboration";
import { CollaborationCaret } from "@tiptap/extension-collaboration-caret";
import { StarterKit } from "@tiptap/starter-kit";
import { showNodes } from "../../playground/page/nodes.ts";

const NAMES = [
  "Albatross",
  "Dolphin",
  "Heron",
  "Narwhal",
  "Orca",
  "Otter",
  "Pelican",
  "Puffin",
  "Seal",
  "Tern",
];
const COLORS = ["#c2410c", "#15803d", "#0e7490", "#4f46e5", "#a21caf", "#be123c", "#a16207"];
const pick = (items: string[]): string => items[Math.floor(Math.random() * items.length)]!;
const user = { name: pick(NAMES), color: pick(COLORS) };

// By default, the pauses between attempts to connect grow to 30 s.
const socket = new HocuspocusProviderWebsocket({ url: `ws://${location.host}/collab`, maxDelay: 2_000 });
const provider = new HocuspocusProvider({ websocketProvider: socket, name: "logbook" });
provider.attach();

const editor = new Editor({
  element: document.querySelector("#editor"),
  editorProps: { attributes: { "aria-label": "Document" } },
  extensions: [
    // Collaboration has an undo that spares the edits of others. Each page would add its own trailing paragraph.
    StarterKit.configure({ undoRedo: false, trailingNode: false }),
    Collaboration.configure({ document: provider.document }),
    CollaborationCaret.configure({ provider, user }),
  ],
});

// A node confirms an edit only when the cluster has stored it, so "Saved" survives that node's crash.
const sign = document.querySelector<HTMLElement>("#sign")!;
function showSign(): void {
  const isSaved = provider.synced && !provider.hasUnsyncedChanges;
  const state = socket.status !== "connected" ? "offline" : isSaved ? "saved" : "saving";
  sign.className = state;
  sign.textContent = { offline: "Connecting …", saving: "Saving …", saved: "Saved" }[state];
}
for (const event of ["status", "synced", "unsyncedChanges"]) provider.on(event, showSign);
addEventListener("beforeunload", (event) => provider.hasUnsyncedChanges && event.preventDefault());

const name = document.querySelector<HTMLInputElement>("#name")!;
name.value = user.name;
name.style.borderColor = user.color;
name.oninput = () => editor.commands.updateUser({ ...user, name: name.value.trim() || user.name });

provider.on("awarenessChange", () => {
  const others = [...provider.awareness!.getStates()].filter(([id]) => id !== provider.document.clientID);
  document.querySelector("#people")!.replaceChildren(...others.map(([, { user }]) => {
    const item = document.createElement("li");
    item.textContent = user?.name;
    item.style.backgroundColor = user?.color;
    return item;
  }));
});

let ownPort: number | undefined;
provider.on("stateless", ({ payload }: { payload: string }) => ownPort = Number(payload));
provider.on("disconnect", () => ownPort = undefined);
showNodes((port) => port === ownPort ? "your node" : "", (port) => port === ownPort);
