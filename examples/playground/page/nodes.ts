/** The three nodes with their buttons. A real application has no such thing. */

/** `noteOf` says what the node with a port is to this page. The node for which `isMarked` holds stands out. */
export function showNodes(noteOf: (port: number) => string, isMarked: (port: number) => boolean): void {
  const items = [1, 2, 3].map((number) => {
    const item = document.createElement("li");
    item.innerHTML = '<b></b><small></small><button type="button"></button>';
    const button = item.querySelector("button")!;
    item.querySelector("b")!.textContent = `Node ${number}`;
    button.onmousedown = (event) => event.preventDefault(); // the focus stays where it is
    button.onclick = () => refresh(`/platform/${number}`, "PATCH");
    return item;
  });
  document.querySelector("#nodes")!.append(...items);

  async function refresh(path = "/platform", method = "GET"): Promise<void> {
    const states: [number, string][] = await fetch(path, { method }).then((it) => it.json()).catch(() => []);
    for (const [index, item] of items.entries()) {
      const [port = 0, state = "down"] = states[index] ?? [], isUp = state === "up";
      item.className = state;
      item.ariaCurrent = `${isUp && isMarked(port)}`;
      item.querySelector("small")!.textContent = isUp && noteOf(port) || state;
      item.querySelector("button")!.textContent = state === "down" ? "Start" : "Kill";
    }
  }
  refresh();
  setInterval(refresh, 300);
}
