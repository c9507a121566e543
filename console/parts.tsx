/** What several views use. */
import { type ComponentChildren, createContext, type JSX } from "preact";
import { useContext, useEffect, useRef, useState } from "preact/hooks";
import type { Overview } from "../src/node/observe/contract.ts";
import { bytesText } from "../src/node/observe/rates.ts";
import { ask, type Loaded, part, usePolled } from "./api.ts";

export const Right = createContext<Overview["right"]>("read");

export const ROWS_MAX = 200;
const TEXT_MAX = 2_000;
/** A search may make every node scan its names, so it waits for a pause in the typing. */
const TYPING_MS = 250;

export const count = (value: number | undefined): string =>
  value === undefined ? "–" : Math.round(value).toLocaleString("en");
export const timeText = (time: number | undefined): string =>
  time ? new Date(time).toLocaleTimeString([], { hour12: false }) : "";
export const dateText = (time: number | undefined): string =>
  time
    ? new Date(time).toLocaleString([], { dateStyle: "medium", timeStyle: "medium", hourCycle: "h23" })
    : "–";

export function Title({ kind, name }: { kind: string; name: string }): JSX.Element {
  return (
    <h2 class="title">
      <small>{kind}</small> <bdi>{name}</bdi>
    </h2>
  );
}

export function Link({ to, name }: { to: string; name: string | null | undefined }): JSX.Element {
  return name
    ? (
      <a href={`#${to}/${part(name)}`}>
        <bdi>{name}</bdi>
      </a>
    )
    : <span class="faint">–</span>;
}

export function Content({ text, base64 }: { text?: string; base64?: string }): JSX.Element {
  if (text === undefined) {
    return <span class="faint">{bytesText(Math.floor((base64?.length ?? 0) * 3 / 4))}, binary</span>;
  }
  return (
    <code>
      <bdi>{text.slice(0, TEXT_MAX)}</bdi>
      {text.length > TEXT_MAX && " …"}
    </code>
  );
}

export function Card({ title, children }: { title: string; children: ComponentChildren }): JSX.Element {
  return (
    <section aria-label={title}>
      <h2>{title}</h2>
      {children}
    </section>
  );
}

export function Figures({ of: figures }: { of: Record<string, string> }): JSX.Element {
  return (
    <dl class="figures">
      {Object.entries(figures).map(([name, value]) => (
        <div key={name}>
          <dt>{name}</dt>
          <dd>{value}</dd>
        </div>
      ))}
    </dl>
  );
}

/** `missing` takes the place of the error 404, where that is nothing to worry about. */
export function Problem(
  { of: { error }, missing }: { of: Loaded<unknown>; missing?: string },
): JSX.Element | null {
  if (missing !== undefined && error?.status === 404) return <p role="status" class="faint">{missing}</p>;
  return error ? <p role="alert">{error.message}</p> : null;
}

/** Says that a list has only the first `shown` of its `total` items. */
export function Cut({ shown, total = 0 }: { shown: number; total?: number }): JSX.Element | null {
  return total > shown
    ? <span class="faint">The first {count(shown)} of {count(total)} are listed.</span>
    : null;
}

/** `total` is the length of the list of which `rows` are the beginning. */
export function Table(
  { head, rows, empty, total }: {
    head: string[];
    rows: ComponentChildren[][] | undefined;
    empty: string;
    total?: number;
  },
): JSX.Element {
  const box = useRef<HTMLDivElement>(null), [below, setBelow] = useState(0);
  // Phones and macOS hide their scroll bars.
  const measure = (): void => {
    const end = box.current?.getBoundingClientRect().bottom ?? 0,
      all = box.current?.querySelectorAll("tbody tr") ?? [];
    setBelow([...all].filter((row) => row.getBoundingClientRect().bottom > end + 2).length);
  };
  useEffect(() => {
    const observer = new ResizeObserver(measure);
    if (box.current) observer.observe(box.current);
    return () => observer.disconnect();
  }, [rows]);
  if (!rows?.length) return <p class="faint">{rows ? empty : "…"}</p>;
  return (
    <>
      <div class="list">
        <div class="scroll" tabIndex={0} ref={box} onScroll={measure}>
          <table>
            <thead>
              <tr>{head.map((each) => <th key={each}>{each}</th>)}</tr>
            </thead>
            <tbody>
              {rows.map((row, at) => (
                <tr key={at}>{row.map((cell, at) => <td key={at} data-head={head[at]}>{cell}</td>)}</tr>
              ))}
            </tbody>
          </table>
        </div>
        {below > 0 && <small class="below">↓ {count(below)} more</small>}
      </div>
      <Cut shown={rows.length} total={total} />
    </>
  );
}

/** A list that the API gives in pages, with a search by prefix. */
export function Listing<Page extends { next: string | null }>(
  props: {
    path: string;
    query?: Record<string, string>;
    pauseMs?: number;
    search: string;
    head: string[];
    rows(page: Page): ComponentChildren[][];
    warning?(page: Page): string | false;
    more?(prefix: string): ComponentChildren;
    /** What a search says if it has found nothing. */
    noMatch?: string;
    /** What else a search finds. */
    related?(prefix: string): ComponentChildren;
  },
): JSX.Element {
  const [prefix, setPrefix] = useState(""), [afters, setAfters] = useState([""]);
  const loaded = usePolled<Page>(
    `${props.path}?${new URLSearchParams({
      ...props.query,
      prefix,
      after: afters.at(-1) ?? "",
      limit: "50",
    })}`,
    props.pauseMs ?? 3_000,
  );
  const next = loaded.answer?.next, typing = useRef<ReturnType<typeof setTimeout> | undefined>(undefined);
  const warning = loaded.answer && props.warning?.(loaded.answer);
  const search = (text: string): void => {
    clearTimeout(typing.current);
    typing.current = setTimeout(() => (setPrefix(text), setAfters([""])), TYPING_MS);
  };
  return (
    <>
      <div class="row">
        <input
          type="search"
          aria-label={props.search}
          placeholder={props.search}
          onInput={({ currentTarget }) => search(currentTarget.value.trim())}
        />
        {props.more?.(prefix)}
      </div>
      <Problem of={loaded} />
      {warning && <p role="status" class="warning">{warning}</p>}
      <Table
        head={props.head}
        rows={loaded.answer && props.rows(loaded.answer)}
        empty={prefix ? props.noMatch ?? "No name begins like this." : "There are none."}
      />
      {(next || afters.length > 1) && (
        <div class="row">
          <button type="button" disabled={afters.length === 1} onClick={() => setAfters(afters.slice(0, -1))}>
            Previous
          </button>
          <button type="button" disabled={!next} onClick={() => setAfters([...afters, next ?? ""])}>
            Next
          </button>
        </div>
      )}
      {prefix && props.related?.(prefix)}
    </>
  );
}

/** Returns a function that starts a request, unless the one before is still on its way. */
function useOneAtATime(): (request: () => unknown) => Promise<void> {
  const isBusy = useRef(false);
  return async (request) => {
    if (isBusy.current) return;
    isBusy.current = true;
    try {
      await request();
    } finally {
      isBusy.current = false;
    }
  };
}

/** A button for a request that changes something. With `harm`, it asks first. */
export function Action<Answer>(
  props: {
    label: string;
    path: string;
    method: string;
    body?: string;
    harm?: string;
    isReversible?: boolean;
    onDone?(answer: Answer): void;
  },
): JSX.Element {
  const [problem, setProblem] = useState("");
  const run = async (): Promise<void> => {
    try {
      const answer = await ask<Answer>(props.path, props.method, props.body);
      setProblem("");
      props.onDone?.(answer);
    } catch (thrown) {
      setProblem((thrown as Error).message);
    }
  };
  return (
    <>
      <Button label={props.label} harm={props.harm} isReversible={props.isReversible} run={run} />
      {problem && <p role="alert">{problem}</p>}
    </>
  );
}

/** A button that needs the right `all`. With `harm`, it asks first, and is red unless it `isReversible`. */
export function Button(
  props: { label: string; harm?: string; isReversible?: boolean; run(): unknown },
): JSX.Element {
  const dialog = useRef<HTMLDialogElement>(null), isAllowed = useContext(Right) === "all";
  // A table may put another row here while the dialog is open. The answer is about the one that was clicked.
  const [asked, setAsked] = useState<typeof props>();
  const inTurn = useOneAtATime();
  const click = ({ detail: clicks }: MouseEvent): void => {
    // A fast answer arrives between the two clicks of a double click.
    if (clicks > 1) return;
    if (props.harm === undefined) return void inTurn(props.run);
    setAsked(props);
    dialog.current?.showModal();
  };
  const agree = ({ detail: clicks }: MouseEvent): void => {
    // The dialog may have opened under a double click.
    if (clicks > 1) return;
    dialog.current?.close();
    void asked?.run();
  };
  return (
    <>
      <button
        type="button"
        class={props.harm && !props.isReversible ? "harm" : undefined}
        disabled={!isAllowed}
        title={isAllowed ? undefined : "This token may only read."}
        onClick={click}
      >
        {props.label}
      </button>
      <dialog ref={dialog} aria-label={props.label}>
        <p>{asked?.harm}</p>
        <div class="row">
          <button type="button" onClick={() => dialog.current?.close()}>Cancel</button>
          <button type="button" class="harm" onClick={agree}>
            {props.label}
          </button>
        </div>
      </dialog>
    </>
  );
}

/** A line of text that is posted to `path`. With `harm`, it asks first. */
export function Sender({ label, path, harm }: { label: string; path: string; harm?: string }): JSX.Element {
  const [text, setText] = useState(""),
    [result, setResult] = useState(""),
    isAllowed = useContext(Right) === "all";
  const inTurn = useOneAtATime();
  const submit = (event: Event): void => {
    event.preventDefault();
    void inTurn(send);
  };
  const send = async (): Promise<void> => {
    if (harm !== undefined && !confirm(harm)) return;
    await ask<{ outcome?: string; connections?: number; unknown?: number; offset?: string }>(
      path,
      "POST",
      text,
    )
      .then(
        ({ outcome, connections, unknown, offset }) => {
          setResult(
            outcome ??
              (offset
                ? "kept in the history"
                : `${connections} reached${
                  unknown ? "; it may still reach clients on nodes that have not confirmed" : ""
                }`),
          );
          setText("");
        },
        ({ message }) => setResult(message),
      );
  };
  return (
    <form class="row" onSubmit={submit}>
      <input
        aria-label="Text"
        placeholder={isAllowed ? "Text" : "This token may only read."}
        required
        disabled={!isAllowed}
        value={text}
        onInput={({ currentTarget }) => setText(currentTarget.value)}
      />
      <button type="submit" disabled={!isAllowed || text === ""}>{label}</button>
      <output>{result}</output>
    </form>
  );
}
