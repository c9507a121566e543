/** The three nodes with their buttons. A real editor has no such thing. */
import type { HocuspocusProvider } from "@hocuspocus/provider";

export function showNodes(provider: HocuspocusProvider): void {
  const template = document.querySelector<HTMLTemplateElement>("#node")!.content.firstElementChild!;
  let ownPort: number | undefined;
  provider.on("stateless", ({ payload }: { payload: string }) => ownPort = Number(payload));
  provider.on("disconnect", () => ownPort = undefined);

  const items = [1, 2, 3].map((number) => {
    const item = template.cloneNode(true) as HTMLElement, button = item.querySelector("button")!;
    item.querySelector("b")!.textContent = `Node ${number}`;
    button.onmousedown = (event) => event.preventDefault(); // the cursor stays in the text
    button.onclick = () => refresh(`/platform/${number}`, "PATCH");
    return item;
  });
  document.querySelector("#nodes")!.append(...items);

  async function refresh(path = "/platform", method = "GET"): Promise<void> {
    const states: [number, string][] = await fetch(path, { method }).then((it) => it.json()).catch(() => []);
    for (const [index, item] of items.entries()) {
      const [port, state = "down"] = states[index] ?? [], isOwn = state === "up" && port === ownPort;
      item.className = state;
      item.ariaCurrent = `${isOwn}`;
      item.querySelector("small")!.textContent = isOwn ? "your node" : state;
      item.querySelector("button")!.textContent = state === "down" ? "Start" : "Kill";
    }
  }
  refresh();
  setInterval(refresh, 300);
}
