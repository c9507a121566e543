import { type ReactElement, useState } from "react";

export async function tokenFor(name: string): Promise<string> {
  const response = await fetch(`/sign-in?${new URLSearchParams({ name })}`, { method: "POST" });
  if (response.ok) return await response.text();
  throw response.status === 400 ? new Error(await response.text()) : new TypeError("The network has failed.");
}

/** One line of input. The text comes back if `onSubmit` fails. */
export function Composer(
  props: { label: string; action: string; onSubmit(text: string): Promise<unknown> },
): ReactElement {
  const [text, setText] = useState(""), [problem, setProblem] = useState("");
  const submit = (): void => {
    if (text.trim() === "") return;
    setText("");
    props.onSubmit(text.trim()).then(() => setProblem(""), ({ message }: Error) => {
      setProblem(message);
      setText((newer) => `${text} ${newer}`.trim());
    });
  };
  return (
    <form onSubmit={(event) => (event.preventDefault(), submit())}>
      {problem && <div role="alert">{problem}</div>}
      <input
        aria-label={props.label}
        placeholder={props.label}
        value={text}
        onChange={({ target }) => setText(target.value)}
      />
      <button type="submit">{props.action}</button>
    </form>
  );
}
