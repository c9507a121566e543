/** Yields the value of each line of JSON in a response. Also ends if the connection breaks. */
export async function* linesOf<Line>({ body }: Response): AsyncGenerator<Line> {
  const reader = body?.getReader(),
    read = () => reader?.read().catch(() => undefined),
    decoder = new TextDecoder();
  try {
    for (let rest = "", next = await read(); next?.done === false; next = await read()) {
      const lines = (rest + decoder.decode(next.value, { stream: true })).split("\n");
      rest = lines.pop() ?? "";
      for (const line of lines) if (line !== "") yield JSON.parse(line);
    }
  } finally {
    await reader?.cancel().catch(() => {});
  }
}
