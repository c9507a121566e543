import { type ReactElement, useState } from "react";

/** One line of input. The text comes back if `onSubmit` rejects. */
export function Composer(
  props: { label: string; action: string; onSubmit(text: string): unknown; onTyping?(): void },
): ReactElement {
  const [text, setText] = useState(""), [problem, setProblem] = useState("");
  const submit = async (): Promise<void> => {
    if (text.trim() === "") return;
    setText("");
    setProblem("");
    try {
      await props.onSubmit(text.trim());
    } catch (error) {
      setProblem((error as Error).message);
      setText((newer) => newer || text);
    }
  };
  return (
    <form onSubmit={(event) => (event.preventDefault(), submit())}>
      {problem && <div role="alert">{problem}</div>}
      <input
        aria-label={props.label}
        placeholder={props.label}
        value={text}
        onChange={({ target }) => (setText(target.value), props.onTyping?.())}
      />
      <button type="submit">{props.action}</button>
    </form>
  );
}
